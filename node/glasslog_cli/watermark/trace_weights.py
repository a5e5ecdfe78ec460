"""The weight watermark's part of ``glasslog watermark measure``, ``precheck``, ``reveal`` and ``test`` (WW8, WW11)."""

from __future__ import annotations

import math
from collections.abc import Callable, Collection
from contextlib import suppress
from dataclasses import dataclass
from hashlib import sha256
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import typer

from glasslog_cli.attest.destination import Destination, check_items
from glasslog_cli.options import location_option
from glasslog_cli.output import print_error
from glasslog_host.errors import as_operating, refuse
from glasslog_host.files.file_io import read_small
from glasslog_host.shell_commands import format_command
from glasslog_host.text_files import quote

if TYPE_CHECKING:
    from glasslog.detection.watermark.key_commitment_proof import VerifiedCase
    from glasslog.detection.watermark.weight_testing import MeasuredMaster, WeightInputs, WeightResult
    from glasslog.encoding.statement import Statement
    from glasslog.predicates.watermark import NamedSuspects
    from glasslog_lab.detection.weight_watermark.copy_setup import CopySetup
    from glasslog_lab.detection.weight_watermark.master import Master
    from glasslog_lab.detection.weight_watermark.residual_file import Residuals

_LIST_BYTES_MAX = 16 << 20
_RESIDUALS_START = b"glasslog weight residuals "  # of any version; its parser needs NumPy
_SCREENED_MAX = 10  # copies below the threshold that are printed


@dataclass(frozen=True, slots=True)
class WeightOptions:
    """The options of ``watermark measure`` for the weight watermark."""

    master: Annotated[
        str | None, location_option("Measure weights, against the owner's unmarked model or an excerpt of it.")
    ] = None
    source: Annotated[
        str | None,
        typer.Option(metavar="TEXT", help="With --attest: where and when you obtained the suspect. This is public."),
    ] = None
    independent: Annotated[
        bool,
        typer.Option(
            "--independent",
            help="With --source: declare that none of its files, not even the tokenizer, came from the owner.",
        ),
    ] = False


def read_suspect_list(path: Path) -> NamedSuspects:
    """Return a list of suspects as a plan commits to it: its SHA-256, and its length without the salt line (B2)."""
    from glasslog.predicates.field_types import Commitment
    from glasslog.predicates.watermark import NamedSuspects

    data = read_small(path, _LIST_BYTES_MAX)
    count = max(1, sum(bool(line.strip()) for line in data.splitlines()) - 1)
    return NamedSuspects(list=Commitment(digest={"sha256": sha256(data).digest()}), count=count)


def identify_master(master: Master) -> MeasuredMaster:
    """Return what a plan fixes about a master."""
    from glasslog.detection.watermark.weight_testing import MeasuredMaster
    from glasslog_lab.detection.weight_watermark.noise import METHOD

    return MeasuredMaster(master.root, master.vocabulary, master.token_table, METHOD)


def name_finding_file(measurement: Path) -> Path:
    """Return the file beside a measurement that has its attestation."""
    return measurement.with_name(f"{measurement.name}.finding.json")


def measure_weights(
    suspect: str, given: WeightOptions, output: Path, examiner: str | None, to: Destination
) -> tuple[dict[str, Any], Statement | None]:
    """Write a suspect's residuals, and return them as JSON fields. With an ``examiner``, also the pending finding.

    Whatever could make the finding useless is checked first, because a measurement can take hours.
    """
    from glasslog.detection.watermark.weight_testing import WeightInputs
    from glasslog.encoding.statement import encode_statement
    from glasslog_artifacts.files.locations import resolve
    from glasslog_artifacts.progress import show_reading
    from glasslog_lab.detection.weight_watermark.master import open_master, open_model
    from glasslog_lab.detection.weight_watermark.measurement import measure_suspect

    if output.exists():
        step = "name another file with -o; a logged measurement must be kept"
        if to.node is not None and (finding := name_finding_file(output)).is_file():
            again = format_command("log", "submit", finding, "--wait", node=to.node, token_file=to.token_file)
            step += f". If its submission failed, repeat only that: {again}"
        refuse("FILE-10", f"{output} already exists", step)
    own, other = resolve(str(given.master), weights_only=True), resolve(suspect, weights_only=True)
    with show_reading(own) as on_read:
        master = open_master(own, on_read=on_read)
    known = identify_master(master)
    if examiner is not None:
        trial = WeightInputs(known.root, None, known, known.root, lambda _: None)
        with as_operating():
            check_items([encode_statement(_make_pending(trial, other.name, given, examiner))], to)
        if to.node is not None and not to.show_public:
            _require_plan(to.node, known, own.text)
        if not given.independent:
            print_error("warning: without --source and --independent, a test of this measurement gives at most a lead")
    with show_reading(other) as on_read:
        model = open_model(other, on_read=on_read)
    residuals, notes = measure_suspect(master, model, output)
    for note in notes:
        print_error(f"note: {note}")
    if to.show_public:
        output.unlink()  # it could never be attested, and would block the real run
    elif not to.as_json:
        print_error(f"{output}: residuals of {len(residuals.parts)} matrices. Keep it as confidential as the master")
    shown = {
        "residuals": None if to.show_public else str(output),
        "sha256": residuals.digest.hex(),
        "master": known.root.hex(),
        "suspect": model.root.hex(),
        "matrices": len(residuals.parts),
        "notes": notes,
    }
    return shown, None if examiner is None else _make_pending(_as_inputs(residuals), other.name, given, examiner)


def _make_pending(measured: WeightInputs, name: str, given: WeightOptions, examiner: str) -> Statement:
    from glasslog.detection.watermark.weight_testing import make_weight_pending
    from glasslog.predicates.examiner_results import SuspectSource
    from glasslog.predicates.field_types import TENSORS, Organisation, Resource
    from glasslog_host.version import NAME, read_version

    with as_operating():
        source = SuspectSource(description=given.source, independent=given.independent) if given.source else None
        master, program = Resource(digest={TENSORS: measured.master.root}), Resource(name=f"{NAME} {read_version()}")
        return make_weight_pending(measured, name, master, source, Organisation(name=examiner), program)


def _require_plan(node: str, master: MeasuredMaster, given: str) -> None:
    """Raise COINS-32 if the log shows that no plan fits a master."""
    from glasslog.predicates.weight_watermark import WeightWatermarkPlan
    from glasslog_reader.log_view import open_lookup
    from glasslog_reader.searching.log_entry import select

    with open_lookup(node, None) as lookup:
        plans = select(lookup.find([master.root], types=[WeightWatermarkPlan]), WeightWatermarkPlan)
        nearest = min((master.list_differences(plan) for _, plan in plans), key=len, default=None)
        if nearest == [] or lookup.omitted:
            return
    if nearest is None:
        refuse("COINS-32", f"no plan in the log names {given}, which has the content root {master.root.hex()}")
    refuse("COINS-32", f"{given} has another {' and '.join(nearest)} than the logged plan for its weights")


def is_residual_file(path: Path) -> bool:
    """Return whether a file starts as the measurement of a weight watermark does."""
    with suppress(OSError):  # its reader reports it
        if path.is_file():
            with path.open("rb") as file:
                return file.read(len(_RESIDUALS_START)) == _RESIDUALS_START
    return False


def read_weight_inputs(path: Path) -> WeightInputs:
    """Read a residual file for a test; raises as ``read_residuals``."""
    from glasslog_lab.detection.weight_watermark.residual_file import read_residuals

    return _as_inputs(read_residuals(path))


def _as_inputs(residuals: Residuals) -> WeightInputs:
    from glasslog.detection.watermark.weight_testing import MeasuredMaster, WeightInputs

    header = residuals.header
    master = MeasuredMaster(header.master, header.master_vocabulary, header.token_table, header.method)
    return WeightInputs(header.suspect, header.suspect_vocabulary, master, residuals.digest, residuals.score)


def screen_copies(path: Path, vault: Path) -> tuple[dict[str, Any], list[str]]:
    """Score residuals against all of a vault's copies of their master, and return the result as JSON and as text.

    ``would_be`` is None if nothing was measured.
    """
    from glasslog.detection.grading import EVIDENCE_BOUND, LEAD_BOUND
    from glasslog.detection.p_value_bound import required_z_score
    from glasslog.detection.watermark.multiple_testing import KEYS, SUSPECTS
    from glasslog.text.sentences import say
    from glasslog_lab.detection.weight_watermark.copy_setup import CopySetup
    from glasslog_lab.detection.weight_watermark.residual_file import read_residuals
    from glasslog_lab.sealing.vault import Vault

    residuals, every = read_residuals(path), CopySetup.list_keyed(Vault.open(vault))
    copies = [copy for copy in every if copy.purpose.model == residuals.header.master.hex()]
    if not copies:
        step = "measure with the --master, and give the --vault, that the copies were made with"
        refuse("COINS-35", f"{vault} has no copy of the master that {path} was measured against", step)
    if (scores := residuals.score_keys([copy.key for copy in copies])) is None:
        why = say("detection.weights.unmeasured")
        return {"would_be": None, "says": why, "copies": []}, [f"Unable to screen: {why}"]
    rows = list[dict[str, Any]]()
    for z, copy in sorted(zip(scores, copies, strict=True), key=lambda pair: -pair[0]):
        tries = len(every) * SUSPECTS * (KEYS if copy.purpose.institute is None else 1)
        takes = {"evidence": required_z_score(EVIDENCE_BOUND, tries), "lead": required_z_score(LEAD_BOUND, tries)}
        grade = next((grade for grade, least in takes.items() if z >= least), "nothing")
        known = {"id": copy.announcement, "number": copy.number, "recipient": copy.purpose.group}
        rows.append({**known, "z": z, "takes": takes, "would_be": grade})
    found = [row for row in rows if row["would_be"] != "nothing"]
    limits = say("finding.weights.caveats") if found else say("detection.weights.clears-nobody")
    best = min((row["would_be"] for row in found), default="nothing")  # "evidence" sorts before "lead"
    return {"would_be": best, "does_not_show": limits, "copies": rows}, _describe_screening(rows, found, limits, vault)


def _describe_screening(rows: list[dict[str, Any]], found: list[dict[str, Any]], limits: str, vault: Path) -> list[str]:
    strengths = {"evidence": "strong enough for evidence", "lead": "strong enough for a lead", "nothing": "too weak"}
    listed = [*found, *[row for row in rows if row["would_be"] == "nothing"][:_SCREENED_MAX]]
    lines = [
        f"copy {row['number']}, for {quote(row['recipient'])}: z = {row['z']:.2f}, {strengths[row['would_be']]} "
        f"(evidence needs {math.ceil(row['takes']['evidence'] * 10) / 10})"
        for row in listed
    ]
    lines += [f"{len(rows) - len(listed):,} more copies score lower"] * (len(listed) < len(rows))
    lines.append(f"This is private, and proves nothing to others. {limits}")
    for row in found:
        step = format_command("watermark", "reveal", row["id"], vault=vault, log="LOG", policy="POLICY", output="CASE")
        lines.append(f"Next, once an examiner has logged its own measurement, for copy {row['number']}: {step}")
    return lines


def open_records(
    copy: CopySetup, receipt: Path | None, prove: Callable[[int], bytes], check: Callable[[list[bytes]], VerifiedCase]
) -> list[bytes]:
    """Return the bundles that reveal a copy's delivery and receipt. ``check`` verifies a case that has given bundles.

    Raises:
        OperatingError: COINS-36 if the receipt does not confirm the delivery; BUNDLE-nn.
    """
    from glasslog.bundle.disclosure import open_bundle
    from glasslog.bundle.encoding import BUNDLE_BYTES_MAX
    from glasslog.detection.watermark.hypothesis_testing import list_owners
    from glasslog.detection.watermark.weight_testing import find_delivery
    from glasslog_reader.trust_files import about_file

    opening = copy.open_delivery()
    with as_operating():
        bundles = [] if opening is None or copy.delivered is None else [open_bundle(prove(copy.delivered), opening)]
    if receipt is None:
        return bundles
    with about_file(receipt, "give the file that the recipient's `glasslog watermark receipt` wrote"):
        case = check(bundles := [*bundles, read_small(receipt, BUNDLE_BYTES_MAX)])
    delivery = find_delivery(case, list_owners(case, None))
    if delivery is None or delivery.receipt is None:
        refuse("COINS-36", f"{receipt} is not another author's receipt for copy {copy.number}")
    return bundles


def describe_delivery(result: WeightResult) -> tuple[dict[str, Any], Collection[str]]:
    """Return the JSON fields and the lines about the tested copy and, if it may be named, its recipient (WW11)."""
    from glasslog.text.sentences import say

    copy, delivery = result.copy, result.delivery
    value: dict[str, Any] = {"number": copy.number, "announced": copy.announced, "delivered": copy.delivered}
    value |= {"recipient": None if delivery is None else delivery.recipient, "receipt": None}
    if delivery is None:
        return {"copy": value}, [say("detection.weights.no-recipient")] * (result.judged.outcome == "linked")
    named = {"owner": copy.owner, "recipient": quote(delivery.recipient), "index": copy.delivered}
    lines = [say("detection.weights.recipient", **named)]
    if delivery.receipt is not None:
        value["receipt"] = {"author": delivery.receipt.author, "index": delivery.receipt.index}
        lines.append(say("detection.weights.receipt", author=delivery.receipt.author, index=delivery.receipt.index))
    return {"copy": value}, lines
