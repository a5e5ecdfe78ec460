"""Publish real models on a testnet, fetch them with the tools that users have, and verify each copy.

    PYTHONPATH=tests .venv/frameworks/bin/python -m system.published.honest_downloads FOLDER [--only ROUTE]

It prints each command and verdict, and exits with 1 unless every copy verifies. FOLDER must be new, and gets about
2 GB. PATH needs ``hf``, ``git-lfs``, ``dvc``, SeaweedFS's ``weed``, and llama.cpp's ``llama-quantize`` and
``llama-simple``. A release with several variants of its weights is served by a local stand-in for the Hub.
"""

from __future__ import annotations

import argparse
import json
import os
import shlex
import shutil
import subprocess
import sys
from collections.abc import Callable
from contextlib import chdir, contextmanager
from importlib import import_module
from pathlib import Path
from typing import Any

from huggingface_hub import snapshot_download

from support.command_line import run_command
from support.hub_server import serve_hub
from support.running_testnet import run_testnet, wait_for_replicas
from support.s3_server import serve_s3

ENCODER = "sentence-transformers/all-MiniLM-L6-v2"
CHAT = "HuggingFaceTB/SmolLM2-135M-Instruct"
PUBLISH = "--license Apache-2.0 --no-run --no-fingerprint --node net/lab-1.example/config.toml"
TRUST = "--publisher lab-1.example --policy net/policy"
LOG = "--log net/institute-fr.example/data"
GIT = "git -c user.name=Test -c user.email=test@example.com"
LOAD = (
    "import sys, transformers; "
    "[each.from_pretrained(sys.argv[1], cache_dir=sys.argv[2]) "
    "for each in (transformers.AutoModel, transformers.AutoTokenizer)]"
)
LAYER_NAMES = {
    "input_layernorm": "attn_norm",
    "self_attn.q_proj": "attn_q",
    "self_attn.k_proj": "attn_k",
    "self_attn.v_proj": "attn_v",
    "self_attn.o_proj": "attn_output",
    "post_attention_layernorm": "ffn_norm",
    "mlp.gate_proj": "ffn_gate",
    "mlp.up_proj": "ffn_up",
    "mlp.down_proj": "ffn_down",
}


class RouteError(Exception):
    """A command of a route failed, or its result was wrong."""


def tell(text: str) -> None:
    sys.stdout.write(text + "\n")
    sys.stdout.flush()


def require(condition: bool, failure: str) -> None:
    if not condition:
        raise RouteError(failure)


def glasslog(line: str, *, succeeds: bool | None = True) -> None:
    """Print a command and its output. With ``succeeds=None`` it is only shown, for the advice in its refusal."""
    tell(f"\n$ glasslog {line}")
    status, out, err = run_command(line)
    tell(f"{err}{out}(exit status {status})")
    require(succeeds in (None, status == 0), f"`glasslog {line}` exited with {status}")


def tool(line: str, folder: str = ".") -> str:
    """Print and run another program's command, and return its standard output."""
    tell(f"\n{'' if folder == '.' else folder}$ {line}")
    words = [sys.executable if word == "python" else word for word in shlex.split(line)]
    done = subprocess.run(words, cwd=folder, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)
    require(done.returncode == 0, f"`{line}` exited with {done.returncode}: {done.stderr[-500:]}")
    return done.stdout


def show_files(folder: Path) -> None:
    names = sorted(path.relative_to(folder).as_posix() for path in folder.rglob("*") if path.is_file())
    tell("files: " + " ".join(name for name in names if not name.startswith(".")))


def publish_encoder() -> None:
    shutil.copytree(snapshot_download(ENCODER), "encoder")
    glasslog(f"publish encoder --name encoder@1 {PUBLISH}")


def publish_variants() -> None:
    """Publish the encoder beside a pickle of the same tensors and an fp16 variant, as many repositories have them."""
    torch: Any = import_module("torch")
    files: Any = import_module("safetensors.torch")
    shutil.copytree("encoder", "variants", ignore=shutil.ignore_patterns("glasslog.proof"))
    tensors = files.load_file("variants/model.safetensors")
    torch.save(tensors, "variants/pytorch_model.bin")
    halves = {name: tensor.half() if tensor.is_floating_point() else tensor for name, tensor in tensors.items()}
    files.save_file(halves, "variants/model.fp16.safetensors", {"format": "pt"})
    glasslog(f"publish variants --name encoder-variants@1 {PUBLISH}")


def write_gguf(source: Path, target: Path) -> None:
    """Convert SmolLM2 to a 16-bit GGUF file, as llama.cpp's converter does."""
    gguf: Any = import_module("gguf")
    config = json.loads((source / "config.json").read_text())
    writer = gguf.GGUFWriter(target, "llama")
    writer.add_block_count(config["num_hidden_layers"])
    writer.add_context_length(config["max_position_embeddings"])
    writer.add_embedding_length(config["hidden_size"])
    writer.add_feed_forward_length(config["intermediate_size"])
    writer.add_head_count(config["num_attention_heads"])
    writer.add_head_count_kv(config["num_key_value_heads"])
    writer.add_layer_norm_rms_eps(config["rms_norm_eps"])
    writer.add_rope_freq_base(config["rope_theta"])
    vocabulary = json.loads((source / "vocab.json").read_text())
    writer.add_tokenizer_model("gpt2")
    writer.add_tokenizer_pre("smollm")
    writer.add_token_list(sorted(vocabulary, key=vocabulary.get))
    gguf.SpecialVocab(source, load_merges=True).add_to_gguf(writer)
    names = {"model.embed_tokens.weight": "token_embd.weight", "model.norm.weight": "output_norm.weight"}
    for layer in range(config["num_hidden_layers"]):
        names |= {f"model.layers.{layer}.{old}.weight": f"blk.{layer}.{new}.weight" for old, new in LAYER_NAMES.items()}
    head_size = config["hidden_size"] // config["num_attention_heads"]
    for name, stored in import_module("safetensors.torch").load_file(source / "model.safetensors").items():
        tensor = stored.half() if stored.ndim == 2 else stored.float()
        if "q_proj" in name or "k_proj" in name:  # llama.cpp interleaves the halves of each rotary head
            tensor = tensor.reshape(-1, 2, head_size // 2, stored.shape[1]).swapaxes(1, 2).reshape(stored.shape)
        writer.add_tensor(names[name], tensor.numpy())
    writer.write_header_to_file()
    writer.write_kv_data_to_file()
    writer.write_tensors_to_file()
    writer.close()


def publish_quantizations() -> None:
    Path("quantized").mkdir()
    source = snapshot_download(CHAT, allow_patterns=["*.json", "merges.txt", "model.safetensors"])
    write_gguf(Path(source), Path("quantized/chat-F16.gguf"))
    for kind in ("Q8_0", "Q4_0"):
        tool(f"llama-quantize chat-F16.gguf chat-{kind}.gguf {kind} 1", "quantized")
    Path("quantized/README.md").write_text(f"# Quantizations of {CHAT}\n")
    glasslog(f"publish quantized --name chat-gguf@1 {PUBLISH}")


def verify_from_pretrained() -> None:
    """Verify what transformers downloads. It leaves out the files that only sentence-transformers reads."""
    tool(f'python -c "{LOAD}" {ENCODER} cache')
    (snapshot,) = Path("cache").glob("models--*/snapshots/*")
    show_files(snapshot)
    glasslog(f"verify {snapshot} {TRUST} {LOG}", succeeds=False)
    glasslog(f"verify {snapshot} --partial {TRUST} {LOG}", succeeds=None)
    others = ("modules.json", "1_Pooling/*", "*sentence*.json")
    allowed = " ".join(f"--allow-missing '{pattern}'" for pattern in others)
    glasslog(f"verify {snapshot} --partial {allowed} {TRUST} {LOG}")


def publish_chat() -> None:
    glasslog(f"publish hf://{CHAT} --name chat@1 --proof chat.proof {PUBLISH}")


def verify_from_pretrained_chat() -> None:
    """Verify what transformers downloads of a model that it alone reads, which needs no ``--allow-missing``."""
    tool(f'python -c "{LOAD.replace("AutoModel", "AutoModelForCausalLM")}" {CHAT} chat-cache')
    (snapshot,) = Path("chat-cache").glob("models--*/snapshots/*")
    show_files(snapshot)
    glasslog(f"verify {snapshot} --partial --proof chat.proof {TRUST}")


def verify_included() -> None:
    tool(f"hf download {ENCODER} --include '*.json' --include '*.txt' --include '*.safetensors' --local-dir included")
    show_files(Path("included"))
    glasslog(f"verify included --partial {TRUST} {LOG}")
    glasslog(f"verify included --partial --proof encoder/glasslog.proof {TRUST}")


def verify_hub_variant() -> None:
    glasslog(f"verify hf://{ENCODER} --partial {TRUST} {LOG}")
    with contextmanager(serve_hub)(Path("stand-in-cache").resolve()) as hub:
        hub.push("lab/variants", Path("variants"))
        glasslog(f"verify hf://lab/variants --partial {TRUST}")
        tell("downloaded: " + " ".join(sorted(hub.downloads)))
        weights = [name for name in hub.downloads if name.endswith((".safetensors", ".bin"))]
        require(weights == ["model.safetensors"], f"verify downloaded {weights}")
        tool("hf download lab/variants --exclude '*.bin' --exclude '*fp16*' --local-dir one-variant")
        show_files(Path("one-variant"))
        glasslog(f"verify one-variant --partial {TRUST}")


def verify_git_lfs() -> None:
    remote = Path("remote.git").resolve().as_uri()
    shutil.copytree("encoder", "pushed")
    tool("git init --bare --initial-branch main remote.git")
    for line in ("init --initial-branch main", "lfs track '*.safetensors'", "add .", "commit -m Release"):
        tool(f"{GIT} {line}", "pushed")
    tool(f"git push {remote} main", "pushed")
    tool(f"env GIT_LFS_SKIP_SMUDGE=1 git clone {remote} pointers")
    glasslog(f"verify pointers {TRUST}", succeeds=False)
    tool(f"git -c core.autocrlf=true clone {remote} crlf")
    glasslog(f"verify crlf {TRUST}", succeeds=None)
    tool(f"git clone {remote} clone")
    tell(tool("git lfs ls-files", "clone").rstrip())
    glasslog(f"verify clone {TRUST}")


def verify_dvc() -> None:
    shutil.copytree("encoder", "project/model")
    for line in ("git init", "dvc init", "dvc config cache.type symlink", "dvc add model"):
        tool(line, "project")
    require(Path("project/model/model.safetensors").is_symlink(), "DVC made no links")
    glasslog(f"verify project/model {TRUST}", succeeds=False)
    glasslog(f"verify project/model --follow-links {TRUST}")


def verify_s3() -> None:
    Path("s3").mkdir()
    with contextmanager(serve_s3)(Path("s3").resolve()) as server:
        url = server.upload(Path("encoder"), "encoder")
        glasslog(f"verify {url} {TRUST}")
        server.delete(f"{url}/README.md")
        tell(f"\ndeleted {url}/README.md")
        glasslog(f"verify {url} --partial {TRUST}")


def verify_gguf() -> None:
    Path("single").mkdir()
    shutil.copy("quantized/chat-Q8_0.gguf", "single")
    glasslog(f"verify single/chat-Q8_0.gguf {TRUST} {LOG}")
    shutil.copy("quantized/glasslog.proof", "single")
    glasslog(f"verify single/chat-Q8_0.gguf {TRUST}")
    glasslog(f"verify single --partial {TRUST}")
    glasslog(f"model lineage single/chat-Q8_0.gguf --policy net/policy {LOG}")
    text = tool("llama-simple -m single/chat-Q8_0.gguf -n 4 'The capital of France is'")
    tell(text.strip())
    require("Paris" in text, "llama.cpp did not name the capital")


Action = Callable[[], None]

# Each route has the releases that it needs, and its own steps.
ROUTES: dict[str, tuple[tuple[Action, ...], Action]] = {
    "from-pretrained": ((publish_chat,), verify_from_pretrained_chat),
    "from-pretrained-encoder": ((publish_encoder,), verify_from_pretrained),
    "include": ((publish_encoder,), verify_included),
    "git-lfs": ((publish_encoder,), verify_git_lfs),
    "dvc": ((publish_encoder,), verify_dvc),
    "s3": ((publish_encoder,), verify_s3),
    "hub": ((publish_encoder, publish_variants), verify_hub_variant),
    "gguf": ((publish_quantizations,), verify_gguf),
}


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("folder", type=Path, help="a new folder to work in")
    parser.add_argument("--only", action="append", choices=ROUTES, help="a route to run; repeatable")
    given = parser.parse_args()
    folder, routes = given.folder.resolve(), given.only or list(ROUTES)
    folder.mkdir(parents=True)
    # Neither the user's contexts nor their Git configuration are read or changed.
    os.environ.update(
        XDG_CONFIG_HOME=str(folder / "configuration"),
        GIT_CONFIG_GLOBAL=str(folder / "gitconfig"),
        DVC_NO_ANALYTICS="1",
        DVC_TEST="1",  # no check for updates
        DVC_SITE_CACHE_DIR=str(folder / "dvc-site"),
        HF_HUB_DISABLE_PROGRESS_BARS="1",
    )
    failures = {}
    with chdir(folder):
        tool("git lfs install --skip-repo")
        with run_testnet(folder / "net", beacon=False) as network:
            for publish in dict.fromkeys(publish for route in routes for publish in ROUTES[route][0]):
                try:
                    publish()
                except RouteError as error:
                    failures |= {route: str(error) for route in routes if publish in ROUTES[route][0]}
            wait_for_replicas(network)
        for route in [route for route in routes if route not in failures]:
            tell(f"\n== {route}")
            try:
                ROUTES[route][1]()
            except RouteError as error:
                failures[route] = str(error)
    tell("")
    for route in routes:
        tell(f"MISSED {route}: {failures[route]}" if route in failures else f"ok     {route}")
    return 1 if failures else 0


if __name__ == "__main__":
    sys.exit(main())
