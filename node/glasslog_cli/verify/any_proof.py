"""``glasslog verify``: recognise a model or a proof file by its content, and run the matching verifier.

Verifiers are imported on demand, so that verifying a proof bundle needs only the base package and starts fast.
"""

from __future__ import annotations

import gc
import os
import re
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import asdict, dataclass, replace
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, NamedTuple, NoReturn

import typer

from glasslog.errors import ProtocolError, UndecidedError
from glasslog_cli.option_parsing import TYPED_WORDS
from glasslog_cli.options import POLICY_HELP, JsonFlag, location_argument, location_option, with_headings, with_options
from glasslog_cli.output import EXIT_BROKEN, EXIT_UNABLE, print_error, print_json, print_line
from glasslog_cli.verify.model_options import ModelOptions
from glasslog_host.advice import fit_error
from glasslog_host.contexts import PolicyUsed, describe_policy, resolve_policy
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.files.file_io import read_small
from glasslog_host.shell_commands import format_command
from glasslog_host.text_files import in_utf8

if TYPE_CHECKING:
    from glasslog.trust.policy import Policy

type Outcome = tuple[dict[str, object], list[str]]
"""A verification result: a JSON object and lines of text."""

_BYTES_MAX = 64 << 20  # the largest input is a report
_OBJECTS_PER_COLLECTION = 50_000
_WEIGHTS_SUFFIXES = (".safetensors", ".gguf", ".onnx", ".pt", ".pth", ".ckpt")
_INVALID_PROOF_CODES = ("STEP-14", "RECORD-03", "RECORD-04", "RECORD-14")  # other weights; a damaged journal or order
_UNSUPPORTED_CODES = ("POLICY-12", "BUNDLE-07")  # witnesses that cannot be checked; a bundle of a later release
_CHECKPOINT_BODY = re.compile(rb"\d(?:[\s>]|\\n){1,40}[A-Za-z0-9+/ ]{43}=")  # a log's size, and then its root
_CHECKPOINT_START_BYTES = 4_096
_LABEL_BYTES_MAX = 64
_JOURNAL_MAGIC = b"glasslog journal v1\n"
_RECORDER_SUFFIXES = {".journal", ".states", ".inputs", ".order", ".kit", ".kits", ".checkpoints"}


@dataclass(frozen=True, slots=True)
class _RecordOptions:
    """The options that say which dataset record an inclusion or exclusion proof is about."""

    kind: Annotated[
        str | None,
        typer.Option("--as", metavar="KIND", help="How the record was read, as in `glasslog dataset prove`."),
    ] = None
    value: Annotated[str | None, typer.Option(metavar="TEXT", help="The record's text, instead of a file.")] = None
    digest: Annotated[str | None, typer.Option(metavar="HEX", help="The record's digest, instead of a file.")] = None
    normal: Annotated[
        bool,
        typer.Option("--normal", help="The proof is about the record's normal form (its format-independent content)."),
    ] = False
    normal_field: Annotated[
        list[str] | None, typer.Option(help="With --root and --normal: a field that normal forms were built from.")
    ] = None


@with_headings(
    {
        "Models": "publisher pinned_by trust allowlist hub_cache warn_only log offline strict max_age proof made_from",
        "Which files": "partial allow_missing weights_only follow_links",
        "Requirements for a model": "name license require allow_self_reported accept",
        "Other proofs": "statement root content text_url key keys step",
        "Record proofs": "kind value digest normal normal_field",
    }
)
@partial(with_options, parameter="record_options", group=_RecordOptions)
@partial(with_options, parameter="model_options", group=ModelOptions)
def command(  # noqa: PLR0913  one parameter for each option
    invocation: typer.Context,
    file: Annotated[str | None, location_argument("A model, or any proof file.", metavar="MODEL|FILE")] = None,
    record: Annotated[
        list[str] | None,
        typer.Argument(help="For a record proof: the files of one record or sample. For a model: -- and a command."),
    ] = None,
    policy: Annotated[Path | None, typer.Option(help=f"{POLICY_HELP} Default: from the context.")] = None,
    *,
    model_options: ModelOptions,
    keys: Annotated[
        Path | None,
        typer.Option(help="For SCITT receipts: the validators' keys. Default: receipt-keys beside the policy."),
    ] = None,
    statement: Annotated[
        Path | None, typer.Option(help="The attestation of the model, dataset or run that the proof refers to.")
    ] = None,
    root: Annotated[
        str | None,
        typer.Option(metavar="HEX", help="Instead of --statement: the attested Merkle root."),
    ] = None,
    content: Annotated[
        str | None,
        location_option("The content that the proof is about: a tensor, record, text, weights or log entry."),
    ] = None,
    text_url: Annotated[str | None, typer.Option(help="For an answer about a text: the URL in question.")] = None,
    record_options: _RecordOptions,
    key: Annotated[
        list[str] | None,
        typer.Option(
            metavar="FILE|SHA256",
            help="For a disclosure: your private key. For a report: a key that must have signed it.",
        ),
    ] = None,
    step: Annotated[
        list[int] | None, typer.Option(metavar="N", help="For a run's journal: list the rows that this step consumed.")
    ] = None,
    verbose: Annotated[
        bool, typer.Option("--verbose", help="For a model: also print the log's size and the trust policy's path.")
    ] = False,
    json: JsonFlag = False,
) -> None:
    """Verify a downloaded model, or any proof file.

    For a model, this checks that every file is exactly what --publisher released, and asks the log whether the release
    or anything that it was made from was withdrawn. With --offline, it relies on the model's glasslog.proof instead.

    For a public model that was pinned, give --pinned-by instead. With --allowlist, the rules in that file decide.
    A command after -- replaces this process if the model is verified. In its words, {} stands for the verified path.
    Under an allowlist, the command can load models by name, and finds only verified ones.

    Other files are recognised by their content: proof bundles, signed checkpoints, SCITT receipts, disclosures,
    reports, run journals, and proofs of a tensor, record or training step. The command says if it needs more input.

    Exit status: 0 verified, 1 refused, 2 undetermined, 3 a valid proof that does not decide whether a dataset has the
    content.
    """
    if file is None and not model_options.hub_cache:
        invocation.fail("Missing argument 'MODEL|FILE'.")
    words = invocation.meta[TYPED_WORDS]
    if model_options.hub_cache and file is not None and [file, *(record or [])] == _list_command(words):
        file, record = None, _list_command(words)  # the command's first word is not a model
    path, key, record, step = Path(file or ""), key or [], record or [], step or []
    given = _ProofInput(path, policy, keys, statement, root, content, key, record, record_options, json, step)
    _verify_any(file, replace(given, text_url=text_url, verbose=verbose), model_options, words)


def _verify_any(file: str | None, given: _ProofInput, model_options: ModelOptions, words: Sequence[str]) -> NoReturn:
    """Verify a proof file, a model, or with no ``file`` the Hub's cache. ``words`` are the arguments as typed."""
    options = {name: value for name, value in asdict(model_options).items() if value not in (None, False, [], ())}

    # With an allowlist, status 0 must mean that a rule allows the model, even if a valid proof was put in its place.
    has_allowlist = bool(os.environ.get("GLASSLOG_ALLOWLIST"))
    if file is not None and not has_allowlist:
        if options.keys() - {"max_age"} == {"log"} and _is_bundle(file):
            _verify_file(file, replace(given, log=model_options.log, max_age=model_options.max_age))
        if not (options.keys() - {"offline"} or _is_model(file)):
            _verify_file(file, given)
    # Imports create many objects that stay alive, and collecting every 700 of them would search them again and again.
    gc.set_threshold(_OBJECTS_PER_COLLECTION)
    to_run = _find_command(given, words, has_allowlist=has_allowlist)
    if words[-1:] == ("--",) and (has_allowlist or options.keys() & {"allowlist", "pinned_by"}):
        refuse("VERIFY-06", "no command follows --", "give the command to run, or leave out --")
    if options.pop("hub_cache", False) and file is not None:
        refuse("VERIFY-06", "--hub-cache takes no model", "leave out either the model or --hub-cache")
    from glasslog_api.verify.request import Options

    warn_only = options.pop("warn_only", False)
    asked = Options(policy=given.policy, **options)
    if file is None:
        from glasslog_cli.verify.hub_cache import verify_hub_cache

        verify_hub_cache(to_run, asked, json=given.json, warn_only=warn_only)
    from glasslog_cli.verify.model import verify_model

    verify_model(file, to_run, asked, json=given.json, verbose=given.verbose, warn_only=warn_only)


def _list_command(words: Sequence[str]) -> list[str]:
    return list(words[words.index("--") + 1 :]) if "--" in words else []


def _find_command(given: _ProofInput, words: Sequence[str], *, has_allowlist: bool) -> Sequence[str]:
    """Return the command to run after verifying a model, and refuse the arguments that apply only to proofs."""
    # Only words after -- are a command. A shell pattern that matches two models must not run the second one.
    to_run = _list_command(words)
    is_command = list(given.record_files) == to_run
    names = ("keys", "statement", "root", "content", "text-url", "key", "step")
    unused = [f"--{name}" for name in names if getattr(given, name.replace("-", "_"))]
    unused += (replace(given, record_files=()) if is_command else given).list_record_options()
    for option in unused:
        step = f"leave {option} out" if option.startswith("--") else "name one model, and then any command after --"
        hint = "; to verify a proof, unset GLASSLOG_ALLOWLIST" if has_allowlist else ""
        refuse("VERIFY-06", f"{option} does not apply to a model", step + hint)
    return to_run if is_command else []


def _verify_file(file: str, options: _ProofInput) -> NoReturn:
    """Read a proof file, recognise its type and verify it."""

    def verify_file() -> Outcome | None:
        data = _JOURNAL_MAGIC if _is_journal(file) else read_small(options.file, _BYTES_MAX)  # a journal may be larger
        data = _restore_text(data)
        kind = next(kind for kind in _FILE_TYPES if kind.magic.match(data))
        given = replace(options, data=data, what=kind.what)
        for option in ("policy", "statement", "root", "content", "text-url", "key", "step"):
            if kind.takes and getattr(given, option.replace("-", "_")) and option not in kind.takes:
                fact = f"{file} is {kind.what}, to which --{option} does not apply"
                refuse("VERIFY-06", fact, f"leave --{option} out")
        if kind.takes and "record" not in kind.takes and (unused := given.list_record_options()):
            refuse("VERIFY-06", f"{file} is {kind.what}, to which {unused[0]} does not apply", f"leave {unused[0]} out")
        if "policy" in kind.takes and (setting := resolve_policy(options.policy)) is not None:
            used.append(describe_policy(setting))
            given = replace(given, policy=setting.path)
        return kind.verify(given)

    used: list[PolicyUsed] = []
    print_outcome(verify_file, json=options.json, used=used)


def _restore_text(data: bytes) -> bytes:
    """Undo the pasting of a checkpoint or tlog-proof, whose signature lines begin with an em dash."""
    if "\u2014".encode() not in in_utf8(data):
        return data
    from glasslog_reader.checkpoint_files import restore_signed_text

    return restore_signed_text(data)


def _is_model(word: str) -> bool:
    """Return whether the argument is a folder, a URL, or a weights file with a proof beside it."""
    if os.path.isfile(word):  # noqa: PTH113  raises nothing
        proofs = (f"{word}.proof", str(Path(word).with_name("glasslog.proof")))
        return word.endswith(_WEIGHTS_SUFFIXES) and any(map(os.path.isfile, proofs))
    return (os.path.isdir(word) and not _is_journal(word)) or "://" in word  # noqa: PTH112  as above


def _is_bundle(word: str) -> bool:
    """Return whether the argument is a proof bundle, the only proof file that can be checked with ``--log``."""
    if os.path.isfile(word) and not _is_model(word):  # noqa: PTH113  raises nothing
        with suppress(OSError), Path(word).open("rb") as file:
            return _starts_with_label(b"(?:publisher-)?bundle").match(file.read(_LABEL_BYTES_MAX)) is not None
    return False


def _is_journal(word: str) -> bool:
    """Return whether the argument is a run's journal, or a folder with only the recorder's files.

    A model's folder must never pass as verified because someone put a journal into it.
    """
    with suppress(OSError, ValueError):
        if Path(word).is_dir():
            suffixes = {path.suffix for path in Path(word).iterdir() if path.name != "datasets"}
            return ".journal" in suffixes and suffixes <= _RECORDER_SUFFIXES
        if Path(word).is_file():  # a pipe can be read only once
            with Path(word).open("rb") as file:
                return file.read(len(_JOURNAL_MAGIC)) == _JOURNAL_MAGIC
    return False


def print_outcome(verify: Callable[[], Outcome | None], *, json: bool, used: Sequence[PolicyUsed] = ()) -> NoReturn:
    """Run a verifier, print its result or its error, and exit with the matching status.

    A verifier that prints by itself returns None. It adds the trust policy that it chose to ``used``.
    """
    status = 0
    try:
        outcome = verify()
    except (ProtocolError, OperatingError) as error:
        is_undetermined = isinstance(error, OperatingError | UndecidedError) or error.code in _UNSUPPORTED_CODES
        status = EXIT_UNABLE if is_undetermined else EXIT_BROKEN
        fit_error(error)
        step = error.next_step
        value = {"verified": False, "status": status, "code": error.code, "fact": error.fact, "next": step}
        outcome = value, [f"{error.code} {error.fact}. Next: {step}"]
    if outcome is not None and used:
        outcome = {**outcome[0], "trust_policy": used[0].to_value()}, outcome[1]
    if outcome is not None and json:
        print_json(outcome[0])
    elif outcome is not None:
        for line in (*outcome[1], *(policy.line for policy in used)):
            if status:
                print_error(line)
            else:
                print_line(line, verdict="pass" if line.startswith("VERIFIED") else None)
    raise typer.Exit(status)


@dataclass(frozen=True, slots=True)
class _ProofInput:
    """A proof file with its bytes, a description of its type, and the command's options."""

    file: Path
    policy: Path | None
    keys: Path | None
    statement: Path | None
    root: str | None
    content: str | None
    key: Sequence[str]
    record_files: Sequence[str]
    record: _RecordOptions
    json: bool
    step: Sequence[int]
    data: bytes = b""
    what: str = ""
    log: str | None = None
    max_age: float | None = None
    text_url: str | None = None
    verbose: bool = False

    def list_record_options(self) -> list[str]:
        """Return the given arguments that apply only to a record proof."""
        record = self.record
        values: dict[str, object] = {"the second argument": self.record_files or None, "--as": record.kind}
        values |= {"--value": record.value, "--digest": record.digest, "--normal": record.normal or None}
        values |= {"--normal-field": record.normal_field or None}
        return [name for name, value in values.items() if value is not None]

    def need(self, named: object, step: str) -> None:
        """Raise OperatingError VERIFY-06 with ``step`` if a required input is None."""
        if named is None:
            refuse("VERIFY-06", f"{self.file} is {self.what}, which cannot be verified on its own", step)

    @property
    def trusted(self) -> Path:
        """The trust policy, which is required."""
        self.need(self.policy, "add --policy with your trust policy")
        assert self.policy is not None
        return self.policy


def _delegate[**P](verifier: Callable[P, None], *arguments: P.args, **options: P.kwargs) -> None:
    """Call the verifier for one type of proof, and turn an invalid proof into exit status 1.

    The caller has already read the other inputs, so their errors are not blamed on the proof.
    """
    if isinstance(arguments[0], Path) and not (
        arguments[0].is_file() or arguments[0].is_dir()
    ):  # the verifier reads the file again
        refuse("FILE-03", f"{arguments[0]} can be read only once", "save it as a file first")
    try:
        verifier(*arguments, **options)
    except OperatingError as error:
        if isinstance(error.__cause__, ProtocolError) or error.code in _INVALID_PROOF_CODES:
            raise ProtocolError(error.code, error.fact, error.next_step) from error
        raise


def _verify_tensor(given: _ProofInput) -> None:
    from glasslog_artifacts.weights.model_identity import read_root
    from glasslog_cli.verify.tensor_proof import verify_tensor

    given.need(given.statement or given.root, "add --statement with the model's attestation")
    root = read_root(given.root, given.statement)
    _delegate(verify_tensor, given.file, root, given.content, json=given.json)


def _verify_step(given: _ProofInput) -> None:
    from glasslog_cli.verify.step_proof import read_steps_roots, verify_step

    given.need(given.statement or given.root, "add --statement with the run's attestations")
    roots = read_steps_roots(given.root, given.statement)
    _delegate(verify_step, given.file, roots, given.content, json=given.json)


def _verify_record(given: _ProofInput) -> None:
    from glasslog_cli.dataset.record_query import RecordQuery, read_record
    from glasslog_cli.verify.record_proof import check_attestation, is_exclusion_proof, verify_record

    given.need(given.statement or given.root, "add --statement with the dataset's attestation")
    query, sources = given.record, {"statement": given.statement, "root": given.root}
    files = [*given.record_files, *filter(None, [given.content])]
    by_text = format_command("verify", given.file, value="TEXT", **sources)
    given.need(files or query.digest or query.value, f"add --content with the record's file, or its text: {by_text}")

    def verify(proof: Path) -> None:
        record = read_record(files, query.kind or "bytes", query.value, query.digest)
        asked = RecordQuery(record, files, query.normal, tuple(query.normal_field or ()))
        verify_record(proof, asked, given.statement, given.root, json=given.json)

    if given.list_record_options():
        if given.statement is not None:
            check_attestation(given.statement)
        _delegate(verify, given.file)
        return
    # --content alone does not say how the record was read, and only a valid inclusion proof settles that.
    by_form = format_command("verify", given.file, given.content, "--as", "KIND", **sources)
    step = f"add --as, --value and --normal as `glasslog dataset prove` printed them: {by_form}"
    if is_exclusion_proof(given.data):
        given.need(None, step)
    try:
        _delegate(verify, given.file)
    except ProtocolError:
        given.need(None, step)


def _verify_journal(given: _ProofInput) -> None:
    from glasslog_cli.verify.journal import verify_journals

    if not given.json and given.file.is_dir():
        print_line(f"{given.file} is a folder of run journals. No model is verified.")
    _delegate(verify_journals, given.file, given.step, json=given.json)


def _verify_answer(given: _ProofInput) -> None:
    from glasslog_cli.dataset.ask import print_verdict, read_answer

    answer = read_answer(given.file, given.data)
    given.need(given.statement, "add --statement with the dataset's attestation")
    given.need(given.content or given.text_url, "add --content with the file of the text in question, or --text-url")
    assert given.statement is not None
    print_verdict(
        answer, given.statement, Path(given.content) if given.content else None, given.text_url, json=given.json
    )


def _open_disclosure(given: _ProofInput) -> None:
    from glasslog_cli.vault import decrypt

    given.need(given.key or None, "add --key with your private key")
    _delegate(decrypt, given.file, Path(given.key[0]), given.trusted, json=given.json)


def _verify_report(given: _ProofInput) -> Outcome:
    return verify_report(given.file, given.key)


def verify_report(path: Path, expected: Sequence[str]) -> Outcome:
    """Verify a report against the signature beside it. ``expected`` lists keys that must have signed."""
    from glasslog_reader.reporting.signature import SIGNATURE_BYTES_MAX, verify_signature

    signature = read_small(path.with_name(path.name + ".sig"), SIGNATURE_BYTES_MAX)
    signers = verify_signature(read_small(path, _BYTES_MAX), signature, expected)
    headline = (
        "VERIFIED" if expected else "VERIFIED, but the keys were not compared with any that you trust (--key SHA256)"
    )
    keys = {signer.algorithm: signer.fingerprint for signer in signers}
    lines = [headline, *(f"  {algorithm:<10} {fingerprint}" for algorithm, fingerprint in keys.items())]
    return {"verified": True, "status": 0, "keys": keys, "expected": bool(expected)}, lines


def _refuse_report_bundle(given: _ProofInput) -> None:
    given.need(None, f"reproduce its report: {format_command('log', 'report', replay=given.file)}")


def _refuse_model_proof(given: _ProofInput) -> None:
    step = format_command("verify", given.file.parent, publisher="PUBLISHER", policy=given.policy)
    given.need(None, f"verify the model's folder, where PUBLISHER is the member or publisher who released it: {step}")


def _refuse_page(given: _ProofInput) -> None:
    given.need(None, "give the JSON version of the report, which is the one that is signed")


def _refuse_opening(given: _ProofInput) -> None:
    step = format_command("log", "prove", "ENTRY", "-o", "bundle", opening=given.file)
    given.need(None, f"get a proof bundle that includes it, where ENTRY is the sealed entry: {step}")


def _refuse_case(given: _ProofInput) -> None:
    step = format_command("watermark", "test", "TABLE", case=given.file, policy="POLICY")
    given.need(None, f"use it to test a suspect's measurement: {step}")


def _refuse_table(given: _ProofInput) -> None:
    step = format_command("watermark", "test", given.file, case="CASE", policy="POLICY")
    given.need(None, f"test it with the case file from the watermark's owner: {step}")


def _refuse_damaged_text(given: _ProofInput) -> None:
    """Give no verdict on a checkpoint that cannot be parsed: mail programs cause that, and a forger would not."""
    from glasslog_reader.checkpoint_files import check_signed_text

    try:
        check_signed_text(given.data)
    except ProtocolError as error:
        fact = f"{given.file} looks like a signed checkpoint whose text was damaged ({error.fact})"
        refuse(error.code, fact, "get it again as a file, such as an attachment, instead of pasting it")


def _refuse_unknown(given: _ProofInput) -> None:
    from glasslog.bundle.encoding import Bundle

    if _CHECKPOINT_BODY.search(given.data[:_CHECKPOINT_START_BYTES]):
        _refuse_damaged_text(given)
    try:
        Bundle.decode(given.data)
    except ProtocolError as error:
        if error.code != "BUNDLE-01":
            raise
        step = "if it is a proof, download it again; `glasslog help verify` lists the supported kinds"
        raise type(error)(error.code, f"{given.file} is not a known kind of proof ({error.fact})", step) from error


def _parse_policy(given: _ProofInput) -> Policy:
    from glasslog.trust.policy import Policy
    from glasslog_reader.trust_files import about_file, read_policy_file

    with about_file(given.trusted):
        return Policy.parse(read_policy_file(given.trusted))


def _verify_note(given: _ProofInput) -> Outcome:
    _refuse_damaged_text(given)
    return _show_checkpoint(given, given.data)


def _verify_tlog_proof(given: _ProofInput) -> Outcome:
    from glasslog.crypto.merkle import hash_leaf
    from glasslog.limits import LEAF_BYTES_MAX
    from glasslog.trust.tlog_proof import TlogProof

    given.need(given.content, "add --content with the entry, as written by `glasslog log prove --leaf FILE`")
    assert given.content is not None
    _refuse_damaged_text(given)
    proof = TlogProof.parse(given.data)
    value, lines = _show_checkpoint(given, proof.checkpoint)
    leaf = read_small(Path(given.content), LEAF_BYTES_MAX)
    proof.verify(hash_leaf(leaf), _parse_policy(given))
    return {**value, "index": proof.index}, [*lines, f"  log index    {proof.index}: {given.content}"]


def _show_checkpoint(given: _ProofInput, note: bytes) -> Outcome:
    from glasslog_cli.log.witness import check_note

    checkpoint, names = check_note(note, str(given.file), _parse_policy(given))
    log = {"origin": checkpoint.origin, "size": checkpoint.size, "root": checkpoint.root.hex(), "cosigned": names}
    lines = ["VERIFIED", f"  log          {checkpoint.origin} at size {checkpoint.size}"]
    return {"verified": True, "status": 0, **log}, [*lines, f"  cosigned by  {', '.join(names)}"]


def _verify_transparent(given: _ProofInput) -> Outcome:
    from glasslog_cli.verify.scitt_receipts import Trust, verify_transparent

    return verify_transparent(given.data, Trust.load(given.trusted, given.keys))


def _verify_bundle(given: _ProofInput) -> Outcome:
    from glasslog_api.verify.single_bundle import verify_single_bundle
    from glasslog_cli.verify.bundle_output import bundle_to_json, describe_bundle

    verified, about = verify_single_bundle(given.data, given.trusted, given.log, given.max_age)
    is_checked = given.log is not None
    lines = describe_bundle(verified, about, revocation_checked=is_checked)
    return bundle_to_json(verified, revocation_checked=is_checked), lines


def _starts_with_label(name: bytes) -> re.Pattern[bytes]:
    """Return a pattern for a CBOR array that starts with one of glasslog's format labels."""
    return re.compile(rb"[\x80-\x97](?:[\x60-\x77]|\x78.)glasslog/%b/" % name, re.DOTALL)


def _contains_label(label: str) -> re.Pattern[bytes]:
    """Return a pattern for a text, such as an email, that contains a format label, also in UTF-16."""
    return re.compile(b".{0,1048576}?" + "\0{0,3}".join(label).encode(), re.DOTALL | re.IGNORECASE)


class _FileType(NamedTuple):
    """A type of file: its magic bytes, its description, the options that apply, and its verifier."""

    magic: re.Pattern[bytes]
    what: str
    takes: str
    verify: Callable[[_ProofInput], Outcome | None]


_FILE_TYPES = (
    _FileType(_starts_with_label(b"tensor-proof"), "a tensor proof", "statement root content", _verify_tensor),
    _FileType(_starts_with_label(b"step-proof"), "a step proof", "statement root content", _verify_step),
    _FileType(_starts_with_label(b"record-proof"), "a record proof", "statement root content record", _verify_record),
    _FileType(re.compile(_JOURNAL_MAGIC), "a run's journal", "step", _verify_journal),
    _FileType(_starts_with_label(b"model-proof"), "the proof file of a model", "", _refuse_model_proof),
    _FileType(_starts_with_label(b"envelope"), "an encrypted disclosure", "policy key", _open_disclosure),
    _FileType(_starts_with_label(b"openings"), "the opening of a sealed entry", "", _refuse_opening),
    _FileType(_starts_with_label(b"case"), "a watermark case file", "", _refuse_case),
    _FileType(re.compile(b"glasslog coins table v[12]\n"), "a suspect's measurement table", "", _refuse_table),
    _FileType(re.compile(rb"\xd2"), "a Transparent Statement", "policy", _verify_transparent),
    _FileType(re.compile(rb'\{\s*"format": "glasslog-report/'), "a report", "key", _verify_report),
    _FileType(re.compile(rb"%PDF-|\s*<!doctype html", re.IGNORECASE), "a report in HTML or PDF", "", _refuse_page),
    _FileType(re.compile(rb"PK\x03\x04"), "a report's bundle", "", _refuse_report_bundle),
    _FileType(re.compile(rb"c2sp\.org/tlog-proof@v1"), "a C2SP tlog-proof", "policy content", _verify_tlog_proof),
    _FileType(_starts_with_label(b"bundle"), "a bundle", "policy", _verify_bundle),
    _FileType(_starts_with_label(b"publisher-bundle"), "a publisher bundle", "policy", _verify_bundle),
    _FileType(
        _contains_label("glasslog/text-"), "an answer about a text", "statement content text-url", _verify_answer
    ),
    _FileType(re.compile(rb"[!-~].*?\n\n\xe2\x80\x94 ", re.DOTALL), "a signed checkpoint", "policy", _verify_note),
    _FileType(re.compile(b""), "an unknown type of file", "", _refuse_unknown),
)
