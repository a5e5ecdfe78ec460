"""Feeding witnesses: strangers' ones as real processes, and servers that answer what no witness should (N1 to N6)."""

from __future__ import annotations

import json
import subprocess
import sys
import threading
from collections.abc import Callable, Generator, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from http.server import BaseHTTPRequestHandler
from pathlib import Path
from typing import Any

import pytest
import trio

from glasslog.crypto.checkpoint import Checkpoint
from glasslog.crypto.identity import TYPE_COSIGNATURE_V1, Ed25519Key, VerifierKey
from glasslog.crypto.signed_note import Note
from glasslog.trust.witness_protocol import demand_witnesses
from glasslog_api.fork_detection import run_comparison
from glasslog_cli.log.compare_copies import choose_status
from glasslog_host.errors import StoreError
from glasslog_host.files.checked_folder import CheckedFolder
from glasslog_host.files.static_log_files import LogFolder
from glasslog_reader.witnessing import feeder as feeding
from glasslog_reader.witnessing.feeder import Feeder
from glasslog_reader.witnessing.published_log import of_source
from glasslog_store.witness_config import Witnessing
from support.audit_ledger import make_world, write_tiles_folder
from support.independent_policy import holds, judge
from support.paths import TESTS
from support.small_log import ORIGIN, SmallLog, make_checkpoint, make_policy, make_validators, seed
from support.waiting import FOREVER, PATIENCE
from support.web_server import run_server

Table = dict[str, Any]


@dataclass
class Mirror:
    """A log published as files, which grows, or forks."""

    path: Path
    word: str = "entry"
    log: SmallLog = field(default_factory=SmallLog)

    def publish(self, size: int) -> None:
        self.log.append([f"{self.word} {number}".encode() for number in range(self.log.edge.size, size)])
        files = {**self.log.files, "checkpoint": make_checkpoint(self.log.checkpoint, make_validators(4)[:3])}
        for name, data in files.items():
            (self.path / name).parent.mkdir(parents=True, exist_ok=True)
            (self.path / name).write_bytes(data)


@pytest.fixture
def mirror(tmp_path: Path) -> Mirror:
    return Mirror(tmp_path / "mirror")


@contextmanager
def run_witness(folder: Path, name: str) -> Generator[Table]:
    """A witness's process; gives its entry for the configuration."""
    keys = [validator.cosigner.log.format() for validator in make_validators(4)]
    command = [sys.executable, "-m", "support.independent_witness", str(folder), name, ORIGIN, *keys]
    process = subprocess.Popen(command, stdout=subprocess.PIPE, cwd=TESTS)
    try:
        assert process.stdout is not None
        yield json.loads(process.stdout.readline())
    finally:
        process.kill()
        process.communicate()


@contextmanager
def scripted(answer: Callable[[bytes], tuple[int, dict[str, str], bytes]]) -> Generator[tuple[Table, list[bytes]]]:
    """A server that answers every POST as told; gives its entry for the configuration, and what it was sent."""
    asked = list[bytes]()

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            asked.append(self.rfile.read(int(self.headers["content-length"])))
            status, headers, body = answer(asked[-1])
            self.send_response(status)
            for name, value in {"content-length": str(len(body)), **headers}.items():
                self.send_header(name, value)
            self.end_headers()
            self.wfile.write(body)

        def log_message(self, format: str, *args: object) -> None:  # noqa: A002 - the library's name
            """Say nothing."""

    with run_server(Handler) as address:
        yield {"url": address, "keys": [some_key()]}, asked


def some_key(name: str = "odd.example") -> str:
    return VerifierKey.build(name, TYPE_COSIGNATURE_V1, Ed25519Key(seed(name)).public).format()


def settings(witnesses: Table, **options: int) -> Witnessing:
    return Witnessing.model_validate({"witnesses": witnesses, "interval_ms": 100, **options})


def feed_once(mirror: Mirror, witnessing: Witnessing, folder: Path) -> tuple[bool, dict[str, str | None]]:
    """A process's worth of feeding; gives whether a quorum cosigned, and what was wrong with whom."""
    feeder = Feeder(of_source(str(mirror.path)), witnessing, LogFolder(folder))
    return trio.run(feeder.run_once), {state.name: state.trouble and str(state.trouble) for state in feeder.standings}


def served(folder: Path) -> Checkpoint:
    return Checkpoint.parse(Note.parse((folder / "checkpoint").read_bytes()).text)


# --- witnesses as they should be ----------------------------------------------------------------------


def test_growing_log_is_cosigned_and_an_independent_policy_reader_agrees(mirror: Mirror, tmp_path: Path) -> None:
    out = tmp_path / "out"
    down = {"url": "http://127.0.0.1:9", "keys": [some_key()]}
    with run_witness(tmp_path / "a", "a.example/w") as a, run_witness(tmp_path / "b", "b.example/w") as b:
        witnessing = settings({"a": a, "b": b, "down": down}, quorum=2)
        for size in (3, 256, 300, 700):  # each time by a new process, which has the folder only
            mirror.publish(size)
            cosigned, trouble = feed_once(mirror, witnessing, out)
            assert cosigned
            assert [name for name, why in trouble.items() if why] == ["down"]
            assert served(out) == mirror.log.checkpoint
    named = {name: witness.verifier_keys for name, witness in witnessing.witnesses.items()}
    note, policy = (out / "checkpoint").read_bytes(), demand_witnesses(make_policy(4), named, 2)
    satisfied, names = judge(policy.format(), note)
    assert (satisfied, {"a/04", "a/06", "b/04", "b/06", "bft", "witnesses"} <= names) == (True, True)
    assert not judge(demand_witnesses(make_policy(4), named, 3).format(), note)[0]


def test_witness_that_others_feed_is_asked_from_the_size_it_has(mirror: Mirror, tmp_path: Path) -> None:
    with run_witness(tmp_path / "a", "a.example/w") as a:
        witnessing = settings({"a": a})
        mirror.publish(300)
        assert feed_once(mirror, witnessing, tmp_path / "one")[0]
        mirror.publish(500)
        assert feed_once(mirror, witnessing, tmp_path / "other")[0]
        assert feed_once(mirror, witnessing, tmp_path / "one")[0], "the same checkpoint again, from itself"
        behind = Mirror(tmp_path / "behind")
        behind.publish(400)
        cosigned, trouble = feed_once(behind, witnessing, tmp_path / "third")
    assert (cosigned, trouble) == (
        False,
        {"a": "the witness is already at size 500, but this log has published only 400"},
    )


def test_served_checkpoint_has_a_quorum_and_never_gets_smaller(mirror: Mirror, tmp_path: Path) -> None:
    out, down = tmp_path / "out", {"url": "http://127.0.0.1:9", "keys": [some_key()]}
    with run_witness(tmp_path / "a", "a.example/w") as a, run_witness(tmp_path / "b", "b.example/w") as b:
        mirror.publish(300)
        assert not feed_once(mirror, settings({"a": a, "down": down}, quorum=2), out)[0]
        assert not (out / "checkpoint").exists()
        assert feed_once(mirror, settings({"a": a}), out)[0]
        behind = Mirror(tmp_path / "behind")
        behind.publish(200)
        assert feed_once(behind, settings({"b": b}), out)[0]
    assert served(out).size == 300


def test_a_damaged_cosignature_proves_no_fork_and_a_damaged_checkpoint_is_replaced(mirror, tmp_path):
    folder = CheckedFolder(tmp_path / "data.witnessed")
    with run_witness(tmp_path / "a", "a.example/w") as a:

        def feed(size):
            mirror.publish(size)
            return trio.run(Feeder(of_source(str(mirror.path)), settings({"a": a}), folder).run_once)

        assert feed(300)
        for name, wrong_size in (("a.note", b"200"), ("checkpoint", b"700")):
            path = folder.path / name
            path.write_bytes(path.read_bytes().replace(b"\n300\n", b"\n%s\n" % wrong_size))
        with pytest.raises(StoreError, match="WITNESS-06"):
            folder.note("checkpoint")
        assert feed(500)
    assert served(folder.path) == mirror.log.checkpoint


@pytest.mark.parametrize("checksums", ["missing", "stale"])
def test_stored_checkpoints_get_checksums_unless_a_signature_shows_damage(mirror, tmp_path, checksums):
    folder = CheckedFolder(tmp_path / "data.witnessed")
    with run_witness(tmp_path / "a", "a.example/w") as a:
        witnesses = settings({"a": a})
        for size in (200, 300):
            mirror.publish(size)
            assert feed_once(mirror, witnesses, folder.path)[0]
            if size == 200 and checksums == "stale":
                for name in ("a.note", "checkpoint"):
                    folder.put(name, folder.read(name, 1 << 20))
    damaged = folder.path / "a.note"
    damaged.write_bytes(damaged.read_bytes().replace(b"\n300\n", b"\n100\n"))

    Feeder(of_source(str(mirror.path)), witnesses, folder)
    assert folder.is_marked()
    assert folder.note("checkpoint") == LogFolder(folder.path).note("checkpoint")
    assert folder.is_damaged("a.note", damaged.read_bytes())


def test_witness_outlives_its_own_restart(mirror: Mirror, tmp_path: Path) -> None:
    for size in (5, 9):
        mirror.publish(size)
        with run_witness(tmp_path / "a", "a.example/w") as a:
            assert feed_once(mirror, settings({"a": a}), tmp_path / "out")[0]


# --- two histories ------------------------------------------------------------------------------------


def check_culprits(folder: Path, tmp_path: Path) -> None:
    """Whoever has the policy can name who signed both."""
    (tmp_path / "policy").write_bytes(make_policy(4).format())
    notes = sorted(str(path) for path in (folder / "conflicts").glob("*.note"))
    assert len(notes) == 2
    comparisons = run_comparison(notes, tmp_path / "policy")
    assert choose_status(comparisons) == 1
    assert len(comparisons[0].culprits) == 3


@pytest.mark.parametrize("size", [300, 400])
def test_log_that_forks_after_it_was_cosigned_ends_the_feeding(mirror: Mirror, tmp_path: Path, size: int) -> None:
    out = tmp_path / "out"
    with run_witness(tmp_path / "a", "a.example/w") as a:
        mirror.publish(300)
        assert feed_once(mirror, settings({"a": a}), out)[0]
        fork = Mirror(tmp_path / "fork", "other")
        fork.publish(size)
        with pytest.RaisesGroup(
            pytest.RaisesExc(StoreError, match=r"WITNESS-05 .*does not extend the checkpoint that a cosigned")
        ):
            feed_once(fork, settings({"a": a}), out)
    assert served(out) == mirror.log.checkpoint
    if size == 300:  # two notes of one size need no log
        check_culprits(out, tmp_path)


def test_history_that_others_showed_the_witness_is_found_and_kept(mirror: Mirror, tmp_path: Path) -> None:
    with run_witness(tmp_path / "a", "a.example/w") as a:
        fork = Mirror(tmp_path / "fork", "other")
        fork.publish(300)
        assert feed_once(fork, settings({"a": a}), tmp_path / "liar")[0]
        mirror.publish(300)
        cosigned, trouble = feed_once(mirror, settings({"a": a}), tmp_path / "out")
    assert not cosigned
    assert "does not extend the checkpoint that a cosigned" in str(trouble["a"])
    seen, published = [
        (tmp_path / "out" / "conflicts" / f"a-300-{which}.note").read_bytes() for which in ("seen", "published")
    ]
    assert (seen.split(b"\n")[:2], seen.split(b"\n")[2]) != (published.split(b"\n")[:2], published.split(b"\n")[2])
    keys = [validator.cosigner.log.format() for validator in make_validators(3)]
    assert all(holds(key, note) for key in keys for note in (seen, published)), "the log's keys signed both"


@pytest.mark.parametrize("refusal", [(422, {}, b"bad proof\n"), (409, {}, b"")])
def test_refusal_without_another_history_is_kept_as_it_was_sent(
    mirror: Mirror, tmp_path: Path, refusal: tuple[int, dict[str, str], bytes]
) -> None:
    mirror.publish(300)
    with scripted(lambda _: refusal) as (odd, asked):
        cosigned, trouble = feed_once(mirror, settings({"odd": odd}), tmp_path / "out")
    assert (cosigned, "shows no other history" in str(trouble["odd"])) == (False, True)
    assert [path.read_bytes() for path in (tmp_path / "out" / "conflicts").iterdir()] == asked


# --- witnesses as they should not be ------------------------------------------------------------------


@pytest.mark.parametrize(
    ("answer", "why"),
    [
        ((400, {}, b"what?\n"), "the witness answered 400: 'what?"),
        ((403, {}, b""), "the witness trusts none of the log keys"),
        ((404, {}, b""), "the witness does not know the log " + ORIGIN),
        ((429, {"retry-after": "7"}, b""), "rate-limiting"),
        ((500, {}, b"\x1b[31m"), "the witness answered 500"),
        ((302, {"location": "http://127.0.0.1:9/"}, b""), "the witness answered 302"),
        ((200, {}, b""), "no blank line followed by a complete signature line"),
        ((200, {}, b"<html>\n"), "em dash"),
        ((200, {}, b"x" * 70_000), "larger than"),
        ((200, {"content-length": "99"}, b"short"), "no answer"),
        ((409, {}, b"0\n"), "reports size 0"),
        ((409, {}, b"soon\n"), "the 409 response is not a decimal size"),
        ((409, {}, b"301\n"), "already at size 301"),
    ],
)
def test_answer_that_is_no_cosignature_is_told_as_what_it_is(
    mirror: Mirror, tmp_path: Path, answer: tuple[int, dict[str, str], bytes], why: str
) -> None:
    mirror.publish(300)
    with scripted(lambda _: answer) as (odd, _):
        cosigned, trouble = feed_once(mirror, settings({"odd": odd}), tmp_path / "out")
    assert (cosigned, why in str(trouble["odd"])) == (False, True)


@pytest.mark.parametrize("status", [403, 500])
@pytest.mark.parametrize("signers", [(0, 1, 2), (0, 1, 2, 3)])
def test_refusal_names_the_validator_whose_line_is_missing(
    tmp_path: Path, status: int, signers: tuple[int, ...]
) -> None:
    """N2: a witness that holds one log key does not know a checkpoint that lacks its line."""
    world = make_world(published=False)
    world.publish(signers=signers)
    (tmp_path / "mirror").mkdir()
    write_tiles_folder(world, tmp_path / "mirror")
    with scripted(lambda _: (status, {}, b"")) as (odd, _):
        _, trouble = feed_once(Mirror(tmp_path / "mirror"), settings({"odd": odd}), tmp_path / "out")
    missing = world.membership.validators[3].name
    assert (f"lacks the signature of {missing}" in str(trouble["odd"])) == (3 not in signers)


def test_witness_that_names_ever_other_sizes_is_left_alone(mirror: Mirror, tmp_path: Path) -> None:
    mirror.publish(300)
    sizes = iter(range(1, 100))
    with scripted(lambda _: (409, {}, f"{next(sizes)}\n".encode())) as (odd, asked):
        assert not feed_once(mirror, settings({"odd": odd}), tmp_path / "out")[0]
    assert len(asked) == 4


@pytest.fixture
def hanging() -> Iterator[tuple[Table, list[bytes]]]:
    release = threading.Event()

    def hang(_: bytes) -> tuple[int, dict[str, str], bytes]:
        release.wait(FOREVER)
        return 200, {}, b""

    with scripted(hang) as made:
        yield made
        release.set()


def test_slow_and_busy_witnesses_delay_nobody(
    mirror: Mirror, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, hanging: tuple[Table, list[bytes]]
) -> None:
    monkeypatch.setattr(feeding, "_PAUSE_SECONDS", 0.001)  # then only what the witness asks for holds us back
    monkeypatch.setattr(feeding, "ANSWER_SECONDS_MAX", FOREVER)  # the slow witness hangs for the whole test
    out = tmp_path / "out"
    mirror.publish(3)

    async def main(witnessing: Witnessing) -> None:
        feeder = Feeder(of_source(str(mirror.path)), witnessing, LogFolder(out))
        async with trio.open_nursery() as nursery:
            nursery.start_soon(feeder.run)
            with trio.fail_after(PATIENCE):
                for size in (3, 300, 600):
                    mirror.publish(size)
                    while not (out / "checkpoint").exists() or served(out).size < size:
                        await trio.sleep(0.02)
                while not (hanging[1] and asked):
                    await trio.sleep(0.02)
            nursery.cancel_scope.cancel()

    with (
        run_witness(tmp_path / "a", "a.example/w") as a,
        scripted(lambda _: (429, {"retry-after": "1000"}, b"")) as (busy, asked),
    ):
        busy["keys"] = [some_key("busy.example")]
        trio.run(main, settings({"a": a, "slow": hanging[0], "busy": busy}, quorum=1))
    assert (len(hanging[1]), len(asked)) == (1, 1), "neither was asked again before it wants to be"


def test_answer_that_never_ends_is_given_up(
    mirror: Mirror, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, hanging: tuple[Table, list[bytes]]
) -> None:
    monkeypatch.setattr(feeding, "ANSWER_SECONDS_MAX", 0.2)
    mirror.publish(3)
    cosigned, trouble = feed_once(mirror, settings({"slow": hanging[0]}), tmp_path / "out")
    assert (cosigned, "no complete response within 0.2 s" in str(trouble["slow"])) == (False, True)
