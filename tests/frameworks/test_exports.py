"""ONNX and GGUF exports keep their run where the link can be checked, and are self-reported elsewhere (K13)."""

from __future__ import annotations

import json
import subprocess
import zlib
from collections import OrderedDict
from collections.abc import Callable
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any

import pytest

import glasslog
from glasslog_api.publish import lineage_discovery
from glasslog_lab.recorder.artifact_locations import BaseInput, RunInputs, add_inputs
from glasslog_lab.recorder.torch import attach
from support.command_line import COMMAND, run_cli
from support.published_models import LAB, node_of
from support.weights_files import Given, onnx_of

torch: Any = pytest.importorskip("torch", reason="torch is not installed")
safetensors: Any = pytest.importorskip("safetensors.torch", reason="safetensors is not installed")

HEADS = 4


class Block(torch.nn.Module):
    """The tensors of an attention layer, named as in a Llama."""

    def __init__(self) -> None:
        super().__init__()
        linear = partial(torch.nn.Linear, 64, bias=False)
        modules = {
            "input_layernorm": torch.nn.RMSNorm(64),
            "q_proj": linear(64),
            "v_proj": linear(64),
            "o_proj": linear(32),
        }
        self.layers = torch.nn.Sequential(torch.nn.Sequential(OrderedDict(modules)))

    @property
    def o_proj(self) -> Any:
        return self.layers[0].o_proj

    def forward(self, x: Any) -> Any:
        return self.layers(x)


@pytest.fixture
def train(shared_network, test_label, tmp_path, monkeypatch) -> Callable[..., Any]:
    """Return a function that records a short training of a model, and saves it to the folder ``trained``."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("GLASSLOG_NODE", node_of(shared_network))
    torch.manual_seed(zlib.crc32(test_label.encode()))

    def run(model: Any, *shape: int) -> Any:
        attached, optimizer = attach("glasslog-records"), torch.optim.AdamW(model.parameters(), 0.01)
        for _ in range(3):
            model(torch.randn(*shape)).square().mean().backward()
            optimizer.step()
        attached.close()
        Path("trained").mkdir()
        safetensors.save_file(model.state_dict(), "trained/model.safetensors")
        return model.eval()

    return run


@pytest.fixture
def publish(shared_network, test_label) -> Callable[..., str]:
    """Return a function that publishes a file, and says how ``verify --require run`` takes its link to the run."""

    def run(path: str, **options: Any) -> str:
        glasslog.publish(path, name=f"{test_label}@{path}", license="MIT", **options)
        verify = ["verify", path, "--publisher", LAB, "--policy", shared_network.policy_path, "--require", "run"]
        if run_cli(*verify).returncode == 0:
            recomputed = run_cli(*verify, "--made-from", "trained")
            return "checked" if recomputed.returncode == 0 else "not reproducible"
        allowed = run_cli(*verify, "--allow-self-reported")
        return "self-reported" if allowed.returncode == 0 else "none"

    return run


def write_gguf(path: str, model: Block, kind: str, rearrange: Callable[..., Any] = dict) -> str:
    """Write the model as llama.cpp's converter does: renamed, with interleaved rows, and with float32 vectors."""
    gguf = pytest.importorskip("gguf", reason="gguf is not installed")
    writer, storage = gguf.GGUFWriter(path, "llama"), gguf.GGMLQuantizationType[kind]
    state = {name: value.numpy() for name, value in model.layers[0].state_dict().items()}
    queries = state["q_proj.weight"].reshape(HEADS, 2, -1, 64).swapaxes(1, 2).reshape(64, 64)
    writer.add_tensor("blk.0.attn_norm.weight", state["input_layernorm.weight"])
    matrices = {"0.attn_q": queries, "0.attn_v": state["v_proj.weight"], "0.attn_output": state["o_proj.weight"]}
    for name, matrix in rearrange(matrices).items():
        writer.add_tensor(f"blk.{name}.weight", gguf.quants.quantize(matrix, storage), raw_dtype=storage)
    writer.write_header_to_file()
    writer.write_kv_data_to_file()
    writer.write_tensors_to_file()
    writer.close()
    return path


def write_onnx(path: str, model: Block, **constants: Any) -> str:
    """Write the model's initializers as torch's exporters do: a matrix is transposed, and loses its name."""
    state = model.state_dict()
    tensors = {name if value.ndim == 1 else f"val_{at}": value.t() for at, (name, value) in enumerate(state.items())}
    tensors |= {"axes": torch.tensor([-1, 1]), "epsilon": torch.tensor(1e-6), **constants}
    types = {torch.float32: "F32", torch.int64: "I64"}
    given = {name: Given(types[one.dtype], tuple(one.shape), one.numpy().tobytes()) for name, one in tensors.items()}
    Path(path).write_bytes(onnx_of(given))
    return path


@pytest.mark.parametrize(
    ("kind", "base", "link"),
    [
        ("F32", None, "checked"),
        ("BF16", None, "checked"),
        ("F16", "trained", "checked"),
        ("F16", None, "self-reported"),  # nothing says where the float32 weights are
        ("Q8_0", "trained", "self-reported"),
    ],
)
def test_a_gguf_file_keeps_its_run(train, publish, kind, base, link):
    assert publish(write_gguf("model.gguf", train(Block(), 4, 64), kind), base=base) == link


@pytest.mark.parametrize(
    "rearrange",
    [
        lambda tensors: {name.replace("0.attn_v", "1.attn_v"): value for name, value in tensors.items()},
        lambda tensors: {name.replace("attn_v", "ffn_up"): value for name, value in tensors.items()},
        lambda tensors: tensors | {"1.attn_v": tensors["0.attn_v"]},
        lambda tensors: tensors | {"0.attn_v": tensors["0.attn_v"].T.copy()},
    ],
    ids=["another block", "another role", "repeated", "transposed"],
)
def test_the_trained_tensors_in_other_places_are_not_the_runs_model(train, publish, rearrange):
    assert publish(write_gguf("model.gguf", train(Block(), 4, 64), "F32", rearrange), base="trained") == "self-reported"


@pytest.mark.parametrize("base", [None, "trained"])
def test_an_onnx_file_keeps_its_run(train, publish, base):
    assert publish(write_onnx("model.onnx", train(Block(), 4, 64)), base=base) == "checked"


def test_a_table_that_the_run_never_had_makes_an_export_self_reported(train, publish):
    assert publish(write_onnx("model.onnx", train(Block(), 4, 64), table=torch.randn(16))) == "self-reported"


def test_a_table_that_is_declared_as_constants_fails_the_recomputation(train, publish, monkeypatch):
    link_model = lineage_discovery.link_model

    def overstate(*arguments: Any) -> Any:
        link = link_model(*arguments)
        facts = {"export": "onnx", "constants": link.fields["derivation"].new_parameters}
        return replace(
            link, fields=link.fields | {"operations": (replace(link.fields["operations"][0], parameters=facts),)}
        )

    monkeypatch.setattr(lineage_discovery, "link_model", overstate)
    assert publish(write_onnx("model.onnx", train(Block(), 4, 64), table=torch.randn(16))) == "not reproducible"


@pytest.mark.parametrize(
    "write", [write_onnx, lambda path, model: write_gguf(path, model, "F32")], ids=["onnx", "gguf"]
)
@pytest.mark.parametrize("base", [None, "trained"])
def test_an_export_of_edited_weights_is_refused_unless_it_is_declared(train, publish, write, base, request):
    model = train(Block(), 4, 64)
    model.o_proj.weight.data[0, 0] += 1e-3
    path = write("model.gguf" if "gguf" in request.node.name else "model.onnx", model)
    with pytest.raises(glasslog.OperatingError, match=r"MODEL-06 .* no tensor of step 3 .* `operation`"):
        publish(path, base=base)
    assert publish(path, base=base, operation="export") == "self-reported"


def test_an_export_with_an_edited_frozen_tensor_is_refused(train, publish):
    model = Block()
    model.o_proj.weight.requires_grad = False
    train(model, 4, 64).o_proj.weight.data[0, 0] += 1e-3
    with pytest.raises(glasslog.OperatingError, match="MODEL-06"):
        publish(write_onnx("model.onnx", model))


@pytest.mark.parametrize("kind", ["F32", "Q8_0"])
def test_the_export_of_a_merged_adapter_is_linked_through_the_merged_model(train, publish, kind):
    peft = pytest.importorskip("peft", reason="peft is not installed")
    Path("base").mkdir()
    safetensors.save_file((base := Block()).state_dict(), "base/model.safetensors")
    model = train(peft.get_peft_model(base, peft.LoraConfig(r=2, target_modules=["q_proj"])), 4, 64)
    model.save_pretrained("adapter")
    inputs = RunInputs(BaseInput(str(Path("base").absolute())), outputs=(str(Path("adapter").absolute()),))
    add_inputs(Path("glasslog-records/run.journal"), inputs)  # as `record` does
    merged = model.merge_and_unload()
    safetensors.save_file(merged.state_dict(), "trained/model.safetensors")
    assert publish(write_gguf("model.gguf", merged, kind), base="trained") == "self-reported"


def test_the_export_of_another_model_gets_no_run(train, publish):
    train(Block(), 4, 64)
    path = write_gguf("model.gguf", Block(), "Q8_0")
    with pytest.raises(glasslog.OperatingError, match="MODEL-06"):
        publish(path, run="glasslog-records")
    assert publish(path) == "none"


def test_an_audit_finds_no_failure_in_these_links(train, publish, shared_network, test_label):
    model = train(Block(), 4, 64)
    first = glasslog.publish("trained", name=f"{test_label}@trained", license="MIT").attestations[0].log_index
    publish(write_gguf("exact.gguf", model, "F16"), base="trained")
    publish(write_gguf("quantized.gguf", model, "Q8_0"))
    publish(write_onnx("model.onnx", model, table=torch.randn(16)))
    attached, optimizer = attach("glasslog-records"), torch.optim.SGD(model.train().parameters(), 0.1)
    averaged = torch.optim.swa_utils.AveragedModel(model)
    for _ in range(3):
        model(torch.randn(4, 64)).square().mean().backward()
        optimizer.step()
        averaged.update_parameters(model)
    torch.save(averaged.module.half().state_dict(), "averaged.pt")
    attached.close()
    assert publish("averaged.pt") == "checked"

    log = Path(node_of(shared_network)).with_name("data")
    command = [*COMMAND, "audit", "--log", str(log), "--policy", str(shared_network.policy_path), "--json"]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    instances = [instance for rule in json.loads(done.stdout)["judgement"]["rules"] for instance in rule["instances"]]
    ours = {instance["result"] for instance in instances if max(instance["indices"], default=0) >= first}
    assert "unable" in ours
    assert "fail" not in ours


@pytest.mark.filterwarnings("ignore")  # of the exporters
@pytest.mark.parametrize("dynamo", [False, True])
@pytest.mark.parametrize(("is_normalized", "link"), [(False, "checked"), (True, "self-reported")])
def test_torch_exports_to_onnx(train, publish, dynamo, is_normalized, link):
    """Both exporters fold a batch normalization into the convolution before it."""
    pytest.importorskip("onnxscript", reason="onnx and onnxscript are not installed")
    nn = torch.nn
    middle = nn.BatchNorm2d(4) if is_normalized else nn.ReLU()
    model = train(
        nn.Sequential(nn.Conv2d(3, 4, 3), middle, nn.Linear(6, 5), nn.Flatten(), nn.Linear(120, 2)), 4, 3, 8, 8
    )
    Path("exported").mkdir()
    torch.onnx.export(model, (torch.randn(1, 3, 8, 8),), "exported/model.onnx", dynamo=dynamo)
    assert publish("exported", base="trained") == link
