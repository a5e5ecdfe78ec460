"""``glasslog verify``: whatever proof a file holds. How it begins says what it is, and what judges it.

A bundle needs the base package only, and little of that. What judges a proof is imported when one is there.
"""

from __future__ import annotations

import os
import re
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from json import loads
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, NamedTuple, NoReturn, ParamSpec, TypeAlias

import typer

from glasslog.errors import ProtocolError
from glasslog_cli.location_parameters import location_argument, location_option
from glasslog_cli.output import EXIT_BROKEN, EXIT_UNABLE, print_error, print_json, print_line
from glasslog_host.commands import spell_command
from glasslog_host.contexts import PolicyUsed, describe_policy, resolve_policy
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.files import read_small

if TYPE_CHECKING:
    from glasslog.bundle.verifying import Verified
    from glasslog.codec import Value
    from glasslog.policy import Policy

Shown: TypeAlias = "tuple[dict[str, object], list[str]]"
"""What a proof shows: a JSON object, and lines for people."""

_P = ParamSpec("_P")
_BYTES_MAX = 64 << 20  # of the largest, a report
_WEIGHTS_SUFFIXES = (".safetensors", ".gguf", ".onnx", ".pt", ".pth", ".ckpt")
_STRANGER = (
    "ask an institute of the log for its newest policy, or follow the log to it: `glasslog trust update POLICY LOG`. "
    "What was signed before a change needs the policy of before"
)


def command(  # noqa: PLR0913  one parameter for each option
    file: Annotated[str, location_argument("A model, or any proof file.", metavar="MODEL|FILE")],
    policy: Annotated[Path | None, typer.Option(help="Your trust policy. Default: the context's.")] = None,
    *,
    publisher: Annotated[str | None, typer.Option(help="Model: the member who must have released it.")] = None,
    log: Annotated[
        str | None, typer.Option(metavar="PATH|URL", help="Model: search this log, also for withdrawals.")
    ] = None,
    offline: Annotated[bool, typer.Option("--offline", help="Model: ignore the context's log.")] = False,
    name: Annotated[str | None, typer.Option(metavar="NAME[@VERSION]", help="Model: the name it must have.")] = None,
    license: Annotated[  # noqa: A002  the option's name
        list[str] | None, typer.Option(metavar="SPDX", help="Model: a licence that you accept. Repeatable.")
    ] = None,
    require: Annotated[
        list[str] | None, typer.Option(metavar="run,evaluation,replay", help="Model: what its lineage must have.")
    ] = None,
    weights_only: Annotated[
        bool, typer.Option("--weights-only", help="Model: compare only the tensors, however they are stored.")
    ] = False,
    proof: Annotated[Path | None, typer.Option(help="Model: its proof file. Default: MODEL/glasslog.proof.")] = None,
    made_from: Annotated[
        list[str] | None, location_option("Model: its base or adapter, to redo its derivation. Repeatable.")
    ] = None,
    keys: Annotated[
        Path | None, typer.Option(help="Receipts: the validators' keys. Default: receipt-keys beside the policy.")
    ] = None,
    statement: Annotated[
        Path | None, typer.Option(help="Tensor, record or step proof: the model's, dataset's or run's attestation.")
    ] = None,
    root: Annotated[str | None, typer.Option(metavar="HEX", help="Instead of --statement: the root in it.")] = None,
    content: Annotated[
        str | None, location_option("What is proved: the tensor, record, text, weights or entry.")
    ] = None,
    key: Annotated[
        list[str] | None,
        typer.Option(metavar="FILE|SHA256", help="Your private key, for a disclosure. Or one that signed a report."),
    ] = None,
    json: Annotated[bool, typer.Option("--json", help="Print one JSON object.")] = False,
) -> None:
    """Verify a downloaded model, or any proof file, offline. Exit status: 0 verified, 1 refused, 2 undetermined.

    Example: glasslog verify downloaded/ --publisher lab-1.example --policy policy

    A model is compared, file for file, with its publisher's release. Any other file is recognised by its content, and
    the command says what else it needs. A valid answer about a text that decides nothing ends with 3.
    """
    demands: dict[str, object] = {"publisher": publisher, "log": log, "name": name, "proof": proof}
    demands |= {"license": license or None, "require": require or None, "made_from": made_from or None}
    if weights_only or any(value is not None for value in demands.values()) or _is_model(file):
        from glasslog_cli.reading.verify_model import verify_model

        beside = {"keys": keys, "statement": statement, "root": root, "content": content, "key": key}
        if unused := [option for option, value in beside.items() if value]:
            refuse("VERIFY-06", f"a model is not compared with --{unused[0]}", f"leave --{unused[0]} out")
        verify_model(file, json=json, policy=policy, weights_only=weights_only, offline=offline, **demands)
    _verify_file(file, _Given(Path(file), b"", "", policy, keys, statement, root, content, key or (), json))


def _verify_file(file: str, options: _Given) -> NoReturn:
    """Recognise a proof file and verify it; ``options`` lacks only the file's bytes and what it is."""

    def judge() -> Shown | None:
        data = read_small(options.file, _BYTES_MAX)
        kind = next(kind for kind in _KINDS if kind.beginning.match(data))
        given = replace(options, data=data, what=kind.what)
        for option in ("policy", "statement", "root", "content", "key"):
            if kind.takes and getattr(given, option) and option not in kind.takes:
                fact = f"{file} is {kind.what}, and would not be compared with --{option}"
                refuse("VERIFY-06", fact, f"leave --{option} out")
        if "policy" in kind.takes and (setting := resolve_policy(options.policy)) is not None:
            used.append(describe_policy(setting))
            given = replace(given, policy=setting.path)
        return kind.judge(given)

    used: list[PolicyUsed] = []
    print_shown(judge, json=options.json, used=used)


def _is_model(word: str) -> bool:
    """Whether the argument is a folder, a URL, or a weights file with a proof beside it."""
    if os.path.isfile(word):  # noqa: PTH113  raises nothing
        return word.endswith(_WEIGHTS_SUFFIXES) and os.path.isfile(f"{word}.proof")  # noqa: PTH113  as above
    return os.path.isdir(word) or "://" in word  # noqa: PTH112  as above


def print_shown(judge: Callable[[], Shown | None], *, json: bool, used: Sequence[PolicyUsed] = ()) -> NoReturn:
    """Print what a proof shows, if that is not printed yet, or why it shows nothing; and end with the status.

    ``used`` has the trust policy once ``judge`` has chosen one.
    """
    status = 0
    try:
        shown = judge()
    except (ProtocolError, OperatingError) as error:
        status = EXIT_BROKEN if isinstance(error, ProtocolError) else EXIT_UNABLE
        step = _STRANGER if error.code == "NOTE-04" else error.next_step
        value = {"verified": False, "status": status, "code": error.code, "fact": error.fact, "next": step}
        shown = value, [f"{error.code} {error.fact}. Next: {step}"]
    if shown is not None and used:
        shown = {**shown[0], "trust_policy": used[0].to_value()}, shown[1]
    if shown is not None and json:
        print_json(shown[0])
    elif shown is not None:
        for line in (*shown[1], *(policy.line for policy in used)):
            (print_error if status else print_line)(line)
    raise typer.Exit(status)


@dataclass(frozen=True, slots=True)
class _Given:
    """A file, its bytes, what it is in words, and what was named beside it by the options of these names."""

    file: Path
    data: bytes
    what: str
    policy: Path | None
    keys: Path | None
    statement: Path | None
    root: str | None
    content: str | None
    key: Sequence[str]
    json: bool

    def need(self, named: object, step: str) -> None:
        """Require that something was named; raises ``OperatingError`` VERIFY-06."""
        if named is None:
            refuse("VERIFY-06", f"{self.file} is {self.what}, which is not verified by itself", step)

    @property
    def trusted(self) -> Path:
        """The policy, which most kinds need."""
        self.need(self.policy, "name the policy whose signatures you trust with --policy")
        assert self.policy is not None
        return self.policy


def _hand_on(command: Callable[_P, None], *arguments: _P.args, **options: _P.kwargs) -> None:
    """Call the command for one kind alone, which prints. A proof that does not hold has status 1 here.

    What was named beside the proof has been read before: a fault in that is no fault of the proof.
    """
    if isinstance(arguments[0], Path) and not arguments[0].is_file():  # which the command reads once more
        refuse("FILE-03", f"{arguments[0]} can be read only once", "save it as a file first")
    try:
        command(*arguments, **options)
    except OperatingError as error:
        if isinstance(error.__cause__, ProtocolError) or error.code == "STEP-14":  # weights of another step
            raise ProtocolError(error.code, error.fact, error.next_step) from error
        raise


def _verify_tensor(given: _Given) -> None:
    from glasslog_cli.lab.weights import verify_tensor
    from glasslog_lab.weights.sides import read_root

    given.need(given.statement or given.root, "name the model's statement with --statement")
    read_root(given.root, given.statement)
    _hand_on(verify_tensor, given.file, given.root, given.statement, given.content, json=given.json)


def _verify_step(given: _Given) -> None:
    from glasslog_cli.lab.origin import read_steps_roots, verify_step

    given.need(given.statement or given.root, "name the run's statements with --statement")
    read_steps_roots(given.root, given.statement)
    _hand_on(verify_step, given.file, given.root, given.statement, given.content, json=given.json)


def _verify_record(given: _Given) -> None:
    from glasslog.records import Exclusion, decode_proof
    from glasslog_cli.lab.records import verify_record

    given.need(given.statement or given.root, "name the data set's statement with --statement")
    by_text = spell_command("verify-record", given.file, value="TEXT", statement=given.statement, root=given.root)
    given.need(given.content, f"name the record's file with --content, or give its text: {by_text}")
    assert given.content is not None
    beside = {"statement": given.statement, "root": given.root}
    by_form = spell_command("verify-record", given.file, given.content, "--as", "KIND", **beside)
    step = f"say as what it was proved, with --as, --value and --normal as `prove-record` printed them: {by_form}"
    if isinstance(decode_proof(given.data), Exclusion):
        given.need(None, step)  # another form of the same record may be in the data set
    try:
        _hand_on(verify_record, given.file, [given.content], given.statement, given.root, json=given.json)
    except ProtocolError:
        given.need(None, step)


def _verify_answer(given: _Given) -> None:
    from glasslog_cli.lab.questions import read_answer, tell_verdict

    answer = read_answer(given.file, given.data)
    given.need(given.statement, "name the data set's statement with --statement")
    given.need(given.content, "name the file of the text that was asked for with --content")
    assert given.statement is not None
    assert given.content is not None
    tell_verdict(answer, given.statement, Path(given.content), json=given.json)


def _open_disclosure(given: _Given) -> None:
    from glasslog_cli.lab.sealing import open_file

    given.need(given.key or None, "name your private key with --key")
    _hand_on(open_file, given.file, Path(given.key[0]), given.trusted, json=given.json)


def _verify_report(given: _Given) -> Shown:
    return verify_report(given.file, given.key)


def verify_report(path: Path, expected: Sequence[str]) -> Shown:
    """Return who signed a report, by the signature beside it; ``expected`` are fingerprints of keys that have to."""
    from glasslog_reader.reporting.signature import SIGNATURE_BYTES_MAX, verify_signature

    signature = read_small(path.with_name(path.name + ".sig"), SIGNATURE_BYTES_MAX)
    signers = verify_signature(read_small(path, _BYTES_MAX), signature, expected)
    headline = "VERIFIED" if expected else "VERIFIED, by keys that were compared with none you trust (--key SHA256)"
    keys = {one.algorithm: one.fingerprint for one in signers}
    lines = [headline, *(f"  {algorithm:<10} {fingerprint}" for algorithm, fingerprint in keys.items())]
    return {"verified": True, "status": 0, "keys": keys, "expected": bool(expected)}, lines


def _refuse_report_bundle(given: _Given) -> None:
    given.need(None, f"make the report in it again: {spell_command('report', replay=given.file)}")


def _refuse_model_proof(given: _Given) -> None:
    step = spell_command("verify", given.file.parent, publisher="PUBLISHER", policy=given.policy)
    given.need(None, f"verify the model's folder, where PUBLISHER is who must have released it: {step}")


def _refuse_page(given: _Given) -> None:
    given.need(None, "name the report as JSON, which is what its examiners signed")


def _refuse_opening(given: _Given) -> None:
    step = spell_command("prove", "ENTRY", "-o", "bundle", opening=given.file)
    given.need(None, f"get a bundle that shows it, where ENTRY is the sealed entry: {step}")


def _refuse_case(given: _Given) -> None:
    step = spell_command("coins", "test", "TABLE", opened=given.file, policy="POLICY")
    given.need(None, f"test with it what was measured of a suspect: {step}")


def _refuse_table(given: _Given) -> None:
    step = spell_command("coins", "test", given.file, opened="CASE", policy="POLICY")
    given.need(None, f"test it with the case that the secret's owner opened: {step}")


def _refuse_unknown(given: _Given) -> None:
    from glasslog.bundle.form import Bundle

    Bundle.decode(given.data)  # which says what is wrong


def _parse_policy(given: _Given) -> Policy:
    from glasslog.policy import Policy
    from glasslog_reader.files import read_policy_file

    return Policy.parse(read_policy_file(given.trusted))


def _verify_note(given: _Given) -> Shown:
    return _show_checkpoint(given, given.data)


def _verify_tlog_proof(given: _Given) -> Shown:
    from glasslog.limits import LEAF_BYTES_MAX
    from glasslog.merkle import hash_leaf
    from glasslog.proof import TlogProof

    given.need(given.content, "name the entry with --content, as `glasslog prove --leaf FILE` writes it")
    assert given.content is not None
    proof = TlogProof.parse(given.data)
    value, lines = _show_checkpoint(given, proof.checkpoint)
    leaf = read_small(Path(given.content), LEAF_BYTES_MAX)
    proof.verify(hash_leaf(leaf), _parse_policy(given))
    return {**value, "index": proof.index}, [*lines, f"  log index    {proof.index}: {given.content}"]


def _show_checkpoint(given: _Given, note: bytes) -> Shown:
    from glasslog_cli.reading.witness import check_note

    checkpoint, names = check_note(note, str(given.file), _parse_policy(given))
    log = {"origin": checkpoint.origin, "size": checkpoint.size, "root": checkpoint.root.hex(), "cosigned": names}
    lines = ["VERIFIED", f"  log          {checkpoint.origin} at size {checkpoint.size}"]
    return {"verified": True, "status": 0, **log}, [*lines, f"  cosigned by  {', '.join(names)}"]


def _verify_transparent(given: _Given) -> Shown:
    from glasslog_cli.reading.transparent import Trust, verify_transparent

    return verify_transparent(given.data, Trust.load(given.trusted, given.keys))


def _verify_bundle(given: _Given) -> Shown:
    from glasslog.bundle.verifying import read_policy, verify_bundle
    from glasslog_reader.files import read_policy_file

    verified = verify_bundle(given.data, read_policy(read_policy_file(given.trusted)))
    return _to_value(verified), _describe(verified)


def _labelled(name: bytes) -> re.Pattern[bytes]:
    """Return how a CBOR array begins whose first text is a label of ours."""
    return re.compile(rb"[\x80-\x97](?:[\x60-\x77]|\x78.)glasslog/%b/" % name, re.DOTALL)


def _mailed(label: str) -> re.Pattern[bytes]:
    """Return how a text begins that has a label of ours after any words, also in UTF-16."""
    return re.compile(b".{0,1048576}?" + "\0{0,3}".join(label).encode(), re.DOTALL | re.IGNORECASE)


class _Kind(NamedTuple):
    """How a file begins, what it then is, which options it is compared with, and what judges it."""

    beginning: re.Pattern[bytes]
    what: str
    takes: str
    judge: Callable[[_Given], Shown | None]


_KINDS = (
    _Kind(_labelled(b"tensor-proof"), "a proof of a tensor", "statement root content", _verify_tensor),
    _Kind(_labelled(b"step-proof"), "a proof of a step", "statement root content", _verify_step),
    _Kind(_labelled(b"record-proof"), "a proof of a record", "statement root content", _verify_record),
    _Kind(_labelled(b"model-proof"), "the proof file of a model", "", _refuse_model_proof),
    _Kind(_labelled(b"envelope"), "an envelope to one reader", "policy key", _open_disclosure),
    _Kind(_labelled(b"openings"), "what opens a sealed entry", "", _refuse_opening),
    _Kind(_labelled(b"case"), "a case with an opened secret", "", _refuse_case),
    _Kind(re.compile(b"glasslog coins table v1\n"), "what was measured of a suspect", "", _refuse_table),
    _Kind(re.compile(rb"\xd2"), "a Transparent Statement", "policy", _verify_transparent),
    _Kind(re.compile(rb'\{\s*"format": "glasslog-report/'), "a report", "key", _verify_report),
    _Kind(re.compile(rb"%PDF-|\s*<!doctype html", re.IGNORECASE), "a page of a report", "", _refuse_page),
    _Kind(re.compile(rb"PK\x03\x04"), "a report's bundle", "", _refuse_report_bundle),
    _Kind(re.compile(rb"c2sp\.org/tlog-proof@v1"), "a C2SP tlog-proof", "policy content", _verify_tlog_proof),
    _Kind(_labelled(b"bundle"), "a bundle", "policy", _verify_bundle),
    _Kind(_mailed("glasslog/text-"), "an answer about a text", "statement content", _verify_answer),
    _Kind(re.compile(rb"[!-~].*?\n\n\xe2\x80\x94 ", re.DOTALL), "a signed note", "policy", _verify_note),
    _Kind(re.compile(b""), "nothing that is known", "", _refuse_unknown),
)


def _to_value(verified: Verified) -> dict[str, object]:
    """Return what a bundle shows as a JSON object."""
    from glasslog.dating import show_time
    from glasslog.statement import to_json

    field = None if verified.field is None else {"name": verified.field[0], "value": _plain(verified.field[1])}
    return {
        "verified": True,
        "status": 0,
        "statement": None if verified.statement is None else loads(to_json(verified.statement)),
        "field": field,
        "kind": verified.kind.name.lower(),
        "author": verified.author,
        "author_jurisdiction": verified.author_jurisdiction,
        "entry": verified.number,
        "block": verified.block,
        "block_hash": verified.block_hash.hex(),
        "index": verified.index,
        "leaf": verified.leaf.hex(),
        "origin": verified.origin,
        "network": verified.network,
        "genesis_hash": verified.genesis_hash.hex(),
        "size": verified.size,
        "root": verified.root.hex(),
        **({"date": None, "date_basis": None} if verified.date is None else verified.date.to_value()),
        "author_time": show_time(verified.author_time),
        "no_later_than": show_time(1000 * verified.no_later_than),
        "finalized_by": [
            {"name": each.name, "jurisdiction": each.jurisdiction, "time": show_time(1000 * each.time)}
            for each in verified.finalized_by
        ],
        "quorum": verified.quorum,
        "validators": verified.validators,
        "sentence": verified.sentence(show_time(1000 * verified.no_later_than)),
    }


def _plain(value: Value) -> object:
    """Return an opened field's value as JSON can say it: bytes in hexadecimal."""
    if isinstance(value, bytes):
        return value.hex()
    if isinstance(value, list):
        return [_plain(item) for item in value]
    if isinstance(value, dict):
        return {str(key): _plain(item) for key, item in value.items()}
    return value


def _describe(verified: Verified) -> list[str]:
    from glasslog.dating import show_time
    from glasslog.statement import to_json

    names = ", ".join(f"{each.name} ({each.jurisdiction})" for each in verified.finalized_by)
    counted = f"{len(verified.finalized_by)} of {verified.validators} validators, {verified.quorum} needed"
    author = f"{verified.author} ({verified.author_jurisdiction}), entry {verified.number}, block {verified.block}"
    by_author, by_validators = show_time(verified.author_time), show_time(1000 * verified.no_later_than)
    bound = "" if verified.date is not None and verified.date.is_bounded else f"no later than {by_validators}; "
    lines = [
        "VERIFIED",
        f"  author        {author}",
        *([] if verified.date is None else [f"  date          {verified.date}"]),
        f"  stated        {bound}at {by_author} by the author's own clock",
        f"  log           {verified.origin}, log index {verified.index} at size {verified.size}",
        f"  finalized by  {names}: {counted}",
    ]
    if verified.statement is not None:
        lines.append(f"  statement     {to_json(verified.statement)}")
    if verified.field is not None:
        lines.append(f"  field         {verified.field[0]} = {_plain(verified.field[1])}")
    return [*lines, verified.sentence(show_time(1000 * verified.no_later_than))]
