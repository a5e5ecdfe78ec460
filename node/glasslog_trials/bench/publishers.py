"""Benchmark audits and `verify --log` on a log of many publishers, against as many entries by one member."""

from __future__ import annotations

import json
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from hashlib import sha256
from itertools import chain, islice
from pathlib import Path
from shutil import rmtree

from glasslog.crypto.identity import Ed25519Key
from glasslog.crypto.tiles import TILE_WIDTH
from glasslog.encoding.statement import Statement, encode_statement
from glasslog.predicates.base import Subject, statement_id
from glasslog.predicates.field_types import STATEMENT, TENSORS, Commitment, Organisation, Resource
from glasslog.predicates.model import Model
from glasslog.predicates.publishers import Admission, Quota
from glasslog.predicates.release import Release
from glasslog.publishers.statements import make_admission, publisher_id, sign_envelope, sign_key_set
from glasslog_api.model_argument_resolution import read_model
from glasslog_host.errors import OperatingError
from glasslog_store import Store
from glasslog_store.site.search_index import IndexState, attest_index, update_index
from glasslog_trials.bench.compare.process_cost import Cost, run
from glasslog_trials.bench.synthetic_log import AUTHOR, HEIGHT_ENTRIES, ReplicaMaker, create_replica, make_keys
from glasslog_trials.testnet_runner import THIS

_ENTRIES_EACH = 3  # an admission, a key set and a model
_ADMISSION = Admission(status="active", quota=Quota(entries_per_day=1_000, bytes_per_day=4 << 20))
_WEIGHTS = "model/model.safetensors"  # `verify` refuses a trust policy that is beside the weights
_ANY_AGE = 10**9  # seconds; the logs have a fixed date


@dataclass(frozen=True, slots=True)
class LogCosts:
    """The wall seconds of the fastest round and the highest anonymous memory, by command, on one log."""

    entries: int
    seconds: dict[str, float]
    peak_bytes: dict[str, int | None]


def measure_publishers(folder: Path, count: int, rounds: int, tell: Callable[[str], None]) -> dict[str, LogCosts]:
    """Measure the logs ``publishers`` and ``member``. Those that ``folder`` already has for this count are reused.

    Raises:
        OperatingError: BENCH-02 if a command fails, or an audit does not credit every attestation.
    """
    found: dict[str, LogCosts] = {}
    for kind, author in (("publishers", _name(count // 2)), ("member", AUTHOR)):
        home = folder / f"{kind}-{count}"
        if not (home / "complete").exists():
            tell(f"making the log in {home}")
            _make_log(home, count, has_publishers=author != AUTHOR)
        log = ("--log", home / "replica", "--policy", home / "policy", "--json")
        model = (home / _WEIGHTS, "--weights-only", "--publisher", author)
        commands = {
            "audit --log-only": ("audit", "--log-only", *log),
            "audit": ("audit", *log),
            "verify --log": ("verify", *model, "--max-age", _ANY_AGE, *log),
        }
        # The logs have the same keys, so `verify` would take them for a fork if it remembered them in one place.
        state = {"XDG_STATE_HOME": str(home.absolute() / "state")}
        costs: dict[str, list[Cost]] = {}
        for name, words in commands.items():
            tell(f"{kind}: {name}")
            costs[name] = [run(THIS, *words, environment=state, watch=True) for _ in range(rounds)]
        expected = 1 + (count if author != AUTHOR else count * _ENTRIES_EACH)
        if (credited := json.loads(costs["audit"][0].output)["judgement"]["statements"]) != expected:
            raise OperatingError("BENCH-02", f"the audit credited {credited:,} attestations instead of {expected:,}")
        found[kind] = LogCosts(
            1 + count * _ENTRIES_EACH,
            {name: min(cost.wall for cost in each) for name, each in costs.items()},
            {name: max(cost.peak_bytes or 0 for cost in each) or None for name, each in costs.items()},
        )
    return found


def _name(number: int) -> str:
    return f"p{number}@{AUTHOR}"


def _make_log(home: Path, count: int, *, has_publishers: bool) -> None:
    """Write a replica with an attested search index, and the weights of the model in the middle of the log."""
    rmtree(home, ignore_errors=True)  # an interrupted attempt
    keys = make_keys(validators_attest=True)
    maker = ReplicaMaker(keys)
    with create_replica(home, maker) as store:
        header = json.dumps({"weight": {"dtype": "U8", "shape": [8], "data_offsets": [0, 8]}}).encode()
        (home / _WEIGHTS).parent.mkdir()
        (home / _WEIGHTS).write_bytes(len(header).to_bytes(8, "little") + header + bytes(range(8)))
        models = _make_models(count if has_publishers else count * _ENTRIES_EACH, read_model(home / _WEIGHTS))
        logged = _relay(models, maker.genesis.hash) if has_publishers else chain.from_iterable(models)
        statements = map(encode_statement, logged)
        while height := list(islice(statements, HEIGHT_ENTRIES)):
            store.commit(maker.add_height(height))
        if (index := _update_index(home, store)).size:
            for validator in keys.genesis.membership.validators:
                store.commit(maker.add_height([encode_statement(attest_index(index))], validator.name))
        store.commit([maker.publish()])
        _update_index(home, store)
    (home / "complete").touch()


def _update_index(home: Path, store: Store) -> IndexState:
    def read(bundle: int) -> list[bytes]:
        return list(store.leaves(bundle * TILE_WIDTH, min(store.size, (bundle + 1) * TILE_WIDTH)))

    return update_index(home / "replica.site", store.size, read)


def _make_models(count: int, middle: bytes) -> Iterator[list[Statement]]:
    """Yield the attestations of each model. Only the one in the middle, which is verified, has a release."""
    for number in range(count):
        name = f"model-{number}"
        digest = middle if number == count // 2 else sha256(name.encode()).digest()
        model = Model(name=name, format="safetensors", content_root=Commitment(digest={TENSORS: digest}), license="MIT")
        statements = [model.statement(subject := Subject(name, {TENSORS: digest}))]
        if digest == middle:
            release = Release(
                purl=f"pkg:generic/{name}@1",
                version="1",
                provider=Organisation(name=AUTHOR),
                license="MIT",
                model=Resource(digest={STATEMENT: statement_id(statements[0])}),
                placed="2027-01-15",
                access="weights",
            )
            statements.append(release.statement(subject))
        yield statements


def _relay(models: Iterator[list[Statement]], genesis_hash: bytes) -> Iterator[Statement]:
    """Yield a new publisher's key set, admission and envelopes for each model. The keys are only for benchmarks."""
    for number, statements in enumerate(models):
        name = _name(number)
        root, key = (Ed25519Key(sha256(f"{name} {use}".encode()).digest()) for use in ("root", "signing"))
        yield sign_key_set(genesis_hash, root, 0, [name], [key.public])
        yield make_admission(name, publisher_id(root.public), _ADMISSION)
        for seq, statement in enumerate(statements):
            yield sign_envelope(genesis_hash, name, publisher_id(root.public), key, seq, statement)
