"""Make the samples of 0.8.0, and those of 0.6.0 and 0.7.0 that its tests made at run time.

Run it in a clone of 0.8.0 after `deploy/run frameworks --collect-only`, with `packing.py` beside it:

    export PYTHONPATH=$PWD/tests:$PWD/deploy
    .venv/bin/python make_0_8.py FOLDER NAME...
    .venv/frameworks/bin/python make_0_8.py FOLDER watermark reading_3 step_rule_1 step_rule_2

Each NAME is a function below, which writes one sample into `FOLDER/COMMIT/`. The keys protect nothing.
"""

import json
import lzma
import os
import shlex
import shutil
import subprocess
import sys
import tempfile
from contextlib import chdir, contextmanager
from functools import partial
from hashlib import sha256
from pathlib import Path
from types import SimpleNamespace

from packing import write_sample
from surface.outputs_0_4 import PUBLISH, describe_verdict
from vectors.released.make_0_7 import ANONYMISING_HOOK

import glasslog
from glasslog.encoding.statement import encode_statement
from glasslog_store import Store
from glasslog_trials.testnet import load_testnet, new_testnet
from node.operations.test_online_change_processes import make_released_command
from node.submission.test_rejection_processes import cut_off, reconfigure, submit
from support.command_line import COMMAND
from support.consortium import Consortium, make_statement
from support.paths import ROOT, TESTS
from support.published_models import save_model
from support.running_testnet import run_testnet, wait_until_idle
from support.waiting import wait_until

RELEASE_0_6, RELEASE_0_7, RELEASE_0_8 = "b969210c", "cbe8cbc0", "e0ebf7c3c"
LAB, SPONSOR = "lab-1.example", "institute-de.example"
LAB_NODE, POLICY = f"--node network/{LAB}/config.toml", "--policy network/policy"
TARGET = Path(sys.argv[1]).absolute()
SCRATCH = Path(tempfile.mkdtemp())
# Every value is a small multiple of 1/4, so nothing is rounded, and a replay is exact on any processor.
TWO_OPTIMIZERS = """\
import argparse, os, time
from pathlib import Path

import torch

parser = argparse.ArgumentParser()
parser.add_argument("steps", type=int)
parser.add_argument("--load")
arguments = parser.parse_args()

torch.manual_seed(1)
tokens = Path("tokens.bin").read_bytes()
model = torch.nn.ModuleList([torch.nn.Linear(4, 4, bias=False) for _ in range(2)])
for layer in model:
    torch.nn.init.zeros_(layer.weight)
optimizers = [torch.optim.SGD(layer.parameters(), lr=0.25) for layer in model]
step = 0
if arguments.load:
    saved = torch.load(arguments.load)
    model.load_state_dict(saved["model"])
    step = saved["step"]

os.makedirs("out", exist_ok=True)
while step < arguments.steps:
    step += 1
    batch = torch.tensor([float(token) for token in tokens[step : step + 4]])
    (model[0](batch).sum() + 2 * model[1](batch).sum()).backward()
    for optimizer in optimizers:
        optimizer.step()
    model.zero_grad()
    if step % 2 == 0:
        torch.save({"model": model.state_dict(), "step": step}, f"out/{step}.pt")
    if os.path.exists(f"crash-at-{step}"):
        time.sleep(0.5)
        os._exit(0)
"""


def run(command, program=COMMAND, status=0):
    homes = {f"XDG_{kind}_HOME": str(SCRATCH / kind) for kind in ("CACHE", "DATA", "STATE", "CONFIG")}
    words = [*program, *shlex.split(command)]
    done = subprocess.run(words, env=os.environ | homes, stdout=subprocess.PIPE, text=True, check=False)
    assert done.returncode == status, done
    return done.stdout


def unpack_command(release):
    return make_released_command(release, SCRATCH / release)


def sample(release, name):
    return write_sample(TARGET / release / f"{name}.tar.xz")


def expect(**values):
    Path("expected.json").write_text(json.dumps(values, indent=1) + "\n")


def list_verdicts(*commands):
    """Run readers over a copy, so that they leave nothing in the sample."""
    with tempfile.TemporaryDirectory() as root:
        folder = shutil.copytree(Path.cwd(), Path(root, "sample"), symlinks=True)
        return {command: describe_verdict(folder, command) for command in commands}


@contextmanager
def run_consortium(command=COMMAND):
    with Consortium(Path("network").absolute()) as network:
        for name in (*network.validators, LAB):
            network.start(name, command)
        yield network
        for name in list(network.processes):
            network.stop(name)


def export_mirror():
    run(f"log mirror export mirror --log network/{SPONSOR}/data {POLICY}")


def budgets():
    """Rules 4, store 7, `.checksums`, `data.peers` and a table of publishers of version 2."""
    with sample(RELEASE_0_8, "budgets"):
        made = new_testnet(
            Path("network").absolute(), validators=4, labs=1, time_ms=1_000, explorer=True, publishers=1, rules=4
        )
        with run_consortium() as network:
            network.wait_for_epoch(2)
            wait_until(lambda: network.status(LAB))
            lines = [json.dumps(make_statement("indexed", number)) for number in range(4_100)]  # a range of the index
            (SCRATCH / "lines.jsonl").write_text("\n".join(lines))
            run(f"log submit {SCRATCH}/lines.jsonl --wait {LAB_NODE}")
            with chdir(network.folder):  # with this quota, the lab's entries cost minutes of its budget
                reconfigure(network, "--quota", f"{LAB}=500,32768")
            (relay,) = [url for url, node in made.relays.items() if node.name == SPONSOR]
            sponsor = f"--node network/{SPONSOR}/config.toml"
            with subprocess.Popen([*COMMAND, "node", "serve-public", *sponsor.split()]) as public:
                try:
                    ready = [*COMMAND, "node", "ready", "--public", *sponsor.split()]
                    wait_until(lambda: subprocess.run(ready, check=False).returncode == 0)
                    run(f"publisher new acme --sponsor {relay} {POLICY} --root {SCRATCH}/acme.root -o acme.request")
                    run(f"publisher admit acme.request {sponsor}")
                finally:
                    public.terminate()
            save_model(Path("model"), "budgets")
            run(f"publish model --name model@1 --no-run --no-fingerprint {PUBLISH} {LAB_NODE} {POLICY}")
            network.publish(LAB, 300_000)
            wait_until(lambda: list(Path(f"network/{SPONSOR}/data.site").rglob(".checksums")))
            wait_until_idle(made)
        export_mirror()
        with Store.open(made.labs[0].config.data, readonly=True) as store:
            paid_until = dict(store.load().paid_until)
        verdicts = list_verdicts(
            f"audit --log mirror {POLICY}",
            f"audit --log network/{LAB}/data {POLICY}",
            f"verify model --publisher {LAB} {POLICY} --offline",
            f"verify model --publisher {LAB} --log mirror {POLICY} --max-age 3e9",
        )
        expect(paid_until=paid_until, verdicts=verdicts)


def damaged_entry():
    """Store 6: under rules 1, a lab's node has rejected a queued entry that its disk damaged."""
    with sample(RELEASE_0_8, "damaged_entry"):
        run("network testnet new network --labs 1")
        with run_consortium() as network:
            network.wait_for_epoch(1)
            with cut_off(network):
                assert submit(network, "mixed", [1, 600, 1]).returncode == 0
            file = Path(f"network/{LAB}/data/data.mdb")
            file.write_bytes(file.read_bytes().replace(b"." * 600, b"." * 599 + b"/"))
            network.start(LAB)
            wait_until(lambda: network.status(LAB).get("rejected"))
            wait_until(lambda: "mixed 2" in network.count_logged(LAB))
            wait_until_idle(load_testnet(network.folder))
        export_mirror()
        expect(verdicts=list_verdicts(f"audit --log mirror {POLICY}", f"audit --log network/{LAB}/data {POLICY}"))


def record_two_optimizers(program, *options):
    Path("train.py").write_text(TWO_OPTIMIZERS)
    Path("tokens.bin").write_bytes(bytes(range(1, 256)))
    run("attest dataset tokens.bin --index tokens.records --source synthetic -o tokens.json", program)
    (SCRATCH / "hooks").mkdir(exist_ok=True)
    (SCRATCH / "hooks/sitecustomize.py").write_text(ANONYMISING_HOOK.replace("Path.cwd().parent", "Path.cwd()"))
    sources = [word.removeprefix("PYTHONPATH=") for word in program if word.startswith("PYTHONPATH=")]
    environment = {
        "PATH": str(Path(sys.executable).parent),
        "PYTHONPATH": os.pathsep.join([str(SCRATCH / "hooks"), *sources, f"{ROOT}/protocol", f"{ROOT}/node"]),
        "HOME": str(SCRATCH),
        "OMP_NUM_THREADS": "1",
    }
    record = [sys.executable, "-m", "glasslog_cli", "record", "--dataset", "tokens.json", *options]
    Path("crash-at-4").touch()
    subprocess.run(
        [*record, "--resume-with", "--load {}", "--", "python", "train.py", "4"], env=environment, check=True
    )
    Path("crash-at-4").unlink()
    expect(statements=json.loads(run("attest run glasslog-records --json", program))["statements"])


def step_rule_1():
    """A run with two optimizers, whose job crashed after its fourth step."""
    with sample(RELEASE_0_7, "two_optimizers"):
        record_two_optimizers(unpack_command(RELEASE_0_7))


def step_rule_2():
    """The same run, with an evaluator."""
    with sample(RELEASE_0_8, "two_optimizers"):
        save_model(Path("judge"), "judge")
        record_two_optimizers(COMMAND, "--evaluator", "judge")


def stored_index():
    """A stored index of version 1, with its corpus and the digests of the proofs that it gave."""
    from support.sharded_corpus import ANSWERABLE, list_proofs, write_corpus

    with sample(RELEASE_0_8, "stored_index"):
        write_corpus(Path("crawl"), "jsonl.gz", 3, 40)
        url = f"local://{Path.cwd()}/bucket/crawl.records"
        attested = glasslog.attest_dataset("crawl", index=url, jobs=1, **ANSWERABLE)
        proofs = list_proofs(url, Path("crawl.records.secret"), "jsonl.gz", 3, 40)
        expect(
            statement=sha256(encode_statement(attested.raw_statement)).hexdigest(),
            proofs=[sha256(each).hexdigest() for each in proofs],
        )


def reading_3():
    """Checkpoints that reading versions 2 and 3 read differently, and what each version made of them."""
    import torch

    from glasslog_artifacts.weights.attestation import measure_to_attest
    from support.reading_records import describe_reading

    saves = SCRATCH / "saves"
    saves.mkdir()
    script = TESTS / "frameworks/distributed_saves.py"
    ranks = [subprocess.Popen([sys.executable, script, saves, str(rank)]) for rank in range(3)]
    assert [rank.wait() for rank in ranks] == [0] * 3
    layouts = "plain plain-zstd plain-safetensors plain-by-rank plain-by-rank-safetensors own-state both differing"
    with sample(RELEASE_0_8, "reading_3"):
        for name in f"{layouts} stages idle-ranks hf-consolidated hf-shards".split():
            shutil.copytree(saves / name, name)
        Path("types").mkdir()
        data = torch.arange(16, dtype=torch.uint8)
        types = torch.complex32, torch.float4_e2m1fn_x2, torch.bits8
        torch.save({str(kind): data.clone().view(kind) for kind in types}, "types/model.pt")
        readings = {
            path.name: {number: describe_reading(partial(measure_to_attest, path, reading=number)) for number in (2, 3)}
            for path in sorted(Path().iterdir())
        }
        expect(readings=readings)


def watermark():
    """Score tables of version 2 for the weighting owner-v2, with their plan, key, case file and log."""
    from frameworks import test_owner_weighting as owner

    os.environ["XDG_CACHE_HOME"] = str(SCRATCH)
    with sample(RELEASE_0_8, "watermark"):
        folder = Path()
        owner.save_model(Path("teacher"), owner.TEACHER)
        owner.save_model(Path("listed"), owner.BASE)
        owner.save_model(Path("base"), owner.BASE, owner.SHUFFLED)
        run("attest model listed -o listed.json")
        run("vault new vault")
        with run_testnet(SCRATCH / "watermark-network") as network:
            case = owner.Case(folder, network)
            first, examiner, third, _ = network.validators
            run(f"attest model base --node {third.config_path} --wait")
            announced = owner.glasslog(
                *case.list_init_words(case.write_plan(Path("plan"), 6_000), "first"), "--json"
            ).json
            key = owner.ServingKey.read(Path("first.key")).key
            served = [
                owner.apply_tournament(row, owner.derive_g_values(key, before, owner.SIZE))
                for before, row in enumerate(owner.TEACHER)
            ]
            control = owner.mix(owner.mix(owner.BASE, owner.TEACHER, 0.7), owner.draw_chances(3), 0.1)
            owner.save_model(Path("student"), owner.mix(control, served, 0.1), owner.SHUFFLED)
            owner.save_model(Path("control"), control, owner.SHUFFLED)
            attest = "--attest", "--watermark", announced["coins"], "--examiner", "E", "--node", examiner.config_path
            for suspect in ("student", "control"):
                run(f"attest model {suspect} --node {third.config_path} --wait")
                case.measure(Path(suspect), Path(f"{suspect}.table"), *attest, "--wait")
            wait_until_idle(network)
        shutil.copy(network.policy_path, "policy")
        run(f"log mirror export mirror --log {first.config.data} --policy policy")
        log = "--log mirror --policy policy"
        run(f"vault reveal {announced['secret']} --vault vault -o opening")
        run(f"watermark reveal first.key --opening opening -o case {log}")
        for unused in ("teacher", "listed", "control"):
            shutil.rmtree(unused)
        tests = [f"watermark test {suspect}.table --case case {log}" for suspect in ("student", "control")]
        expect(verdicts=list_verdicts(*tests, "watermark precheck student.table --key first.key"))


def spool():
    """A spool that 0.6.0 sent in part through a faulty proxy, and the single-operator log that received it."""
    from cli.node.test_submit_processes import FAULTS, Node, make_lines, proxy

    released = unpack_command(RELEASE_0_6)
    with sample(RELEASE_0_6, "spool"):
        run("init acme.example --folder log", released)
        node, lines = Node(SimpleNamespace(config=Path("log/config.toml").absolute())), make_lines("spooled", 1_009)
        folder = Path("spool")
        folder.mkdir()
        for number, line in enumerate(lines[:4]):
            (folder / f"{number}.json").write_text(line)
        # The first two batches are "refused", the next three accepted, and the last one's acknowledgement is lost.
        with (
            subprocess.Popen([*released, "node", "run", "--node", "log/config.toml"]) as process,
            (folder / "open.jsonl").open("wb", buffering=0) as growing,
            (folder / "empty.jsonl").open("wb", buffering=0) as empty,
            proxy(node, POST=[FAULTS["400"], None, None, None, FAULTS["404"]]) as inner,
            proxy(SimpleNamespace(url=inner), forwards=False, POST=[FAULTS["413"]]) as url,
        ):
            try:
                run("node status --wait --node log/config.toml", released)
                growing.write("".join(lines[4:-2]).encode())
                run(f"log submit spool {shlex.join(node.options(url))}", released, status=2)
                growing.write(lines[-2].encode())
                empty.write(lines[-1].encode())
            finally:
                process.terminate()


def stuck_queue():
    """A lab's node of 0.6.0, whose queue is stuck behind an entry that a lowered quota no longer admits."""
    released = unpack_command(RELEASE_0_6)
    with sample(RELEASE_0_6, "stuck_queue"):
        run("network testnet new network --labs 1", released)
        with run_consortium(released) as network, chdir(network.folder):
            network.wait_for_epoch(1)
            network.change_by_closing("adopt", "--rules", "3")
            network.wait_for_epoch(2)
            with cut_off(network, released):
                assert submit(network, "mixed", [1, 6_000, 1]).returncode == 0
            reconfigure(network, "--quota", f"{LAB}=10,4096")
            network.start(LAB, released)
            network.wait_for_epoch(3)
            assert submit(network, "behind", [1]).returncode == 0
            wait_until(lambda: network.count_logged(LAB) == {"mixed 0": 1} and network.status(LAB)["spooled"] == 3)


def reader_states():
    """The states of 0.6.0's light client, mirror and monitor. The log in `site/` has rotated all keys since."""
    from reader.light.test_any_policy import ME, NAMES, begin, publish_without_first, rotate

    released = unpack_command(RELEASE_0_6)
    program = "from glasslog_reader.light import LightClient; LightClient.open('light', policy='policy').update('site')"
    with sample(RELEASE_0_6, "reader_states"):
        for name in ("usual", "misplaced"):
            Path(name).mkdir()
            with chdir(name):
                log = begin(Path())
                if name == "misplaced":
                    rotate(log, NAMES[:1])
                    publish_without_first(log)
                subprocess.run([*released[:-2], "-c", program], check=True)
                run("log mirror sync mirror --log site --policy policy", released)
                printed = run(shlex.join(map(str, [*log.arguments(), *ME, "--once", "--json"])), released, status=5)
                index = rotate(log)
                run("log mirror sync mirror --log site --policy policy", released, status=3)
                expect(alerts=[json.loads(line)["id"] for line in printed.splitlines()], new_entry=index)


def journal_attestations():
    """What 0.7.0 attests of each journal in the samples of the releases up to it."""
    from surface.test_released_journals import unpack_journals

    from surface.stored import RELEASES

    released, statements = unpack_command(RELEASE_0_7), {}
    for release in RELEASES:
        (folder := SCRATCH / "journals" / release).mkdir(parents=True)
        for journal in unpack_journals(release, folder):
            with chdir(journal.parent.parent):
                found = json.loads(run(f"attest run {journal} --json", released))["statements"]
            statements.setdefault(release, {})[journal.relative_to(folder).as_posix()] = found
    text = json.dumps(statements)
    assert str(SCRATCH) not in text
    (TARGET / RELEASE_0_7 / "journal_attestations.json.xz").write_bytes(lzma.compress(text.encode()))


if __name__ == "__main__":
    assert Path(glasslog.__file__).is_relative_to(ROOT)
    for function in sys.argv[2:]:
        globals()[function]()
    shutil.rmtree(SCRATCH)
