"""``glasslog watermark copy``, ``receipt`` and ``excerpt``: hand out a model with a weight watermark (WW7)."""

from __future__ import annotations

import os
import secrets
import shutil
from collections.abc import Mapping, Sequence
from contextlib import suppress
from decimal import Decimal
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from glasslog.bundle.disclosure import open_bundle
from glasslog.claims.index.withdrawals import list_withdrawals
from glasslog.detection.watermark.key_commitment_proof import Announcement
from glasslog.detection.watermark.weight_testing import MeasuredMaster, commit_to
from glasslog.encoding.statement import Statement
from glasslog.gate.rejections_and_waivers import Waive, read_waivers
from glasslog.predicates.base import Subject
from glasslog.predicates.field_types import TENSORS, Commitment, Resource
from glasslog.predicates.model import Model
from glasslog.predicates.watermark import NamedSuspects
from glasslog.predicates.weight_watermark import WeightWatermarkPlan, WeightWatermarkReceipt
from glasslog.sealing.field_commitments import WholeContent, seal_statement
from glasslog.text.sentences import say
from glasslog_api.attest.publisher_references import name_author
from glasslog_api.publish.unintended_files import refuse_secrets
from glasslog_artifacts.files.locations import Location, Where, resolve
from glasslog_artifacts.progress import show_reading
from glasslog_artifacts.weights.model_identity import identify_model
from glasslog_cli.attest.destination import Destination, NodeAddress, TokenFile, check_destination
from glasslog_cli.options import JsonFlag, Waivers, location_argument
from glasslog_cli.output import print_error, print_result
from glasslog_cli.watermark.init_key import (
    InstituteOption,
    NewSecretOption,
    NodePolicyOption,
    VaultOption,
    WithoutInstituteOption,
    await_beacon,
    check_institute_options,
    find_prover,
    load_node_policy,
    require_institute,
    require_node,
)
from glasslog_cli.watermark.trace_weights import identify_master, read_suspect_list
from glasslog_host.errors import OperatingError, as_operating, refuse
from glasslog_host.files.file_io import cannot_write, write_private
from glasslog_host.text_files import quote
from glasslog_lab.client import Client
from glasslog_lab.detection.watermark.key_setup import KeySetup, fetch_beacon_value, pack_sealed
from glasslog_lab.detection.watermark.setup_progress import KeyPurpose
from glasslog_lab.detection.weight_watermark.copy_setup import CopySetup
from glasslog_lab.sealing.vault import Vault
from glasslog_reader.log_view import open_lookup
from glasslog_reader.searching.indexed_claims import open_author_claims

if TYPE_CHECKING:
    from glasslog_lab.detection.weight_watermark.master import Master

_NAME_MAX = 255

_Recipients = Annotated[
    list[str],
    typer.Option("--recipient", metavar="NAME", help="Who gets the copy; it is logged only sealed. Repeat it with -o."),
]
_Folders = Annotated[
    list[Path], typer.Option("--output", "-o", metavar="FOLDER", help="The new folder for that recipient's copy.")
]
_Strength = Annotated[float, typer.Option(help="The noise's standard deviation, from 0.001 to 0.1 of each row's.")]
_Suspects = Annotated[
    Path | None, typer.Option(metavar="FILE", help="Commit to a salted list of suspects, which lowers the z needed.")
]


def make_copies(  # noqa: PLR0913 - a command's options
    *,
    master: Annotated[str, location_argument("Your unmarked model, before any quantization.")],
    recipients: _Recipients,
    folders: _Folders,
    vault: VaultOption,
    institute: InstituteOption = None,
    without_institute: WithoutInstituteOption = False,
    strength: _Strength = 0.01,
    suspects: _Suspects = None,
    new_secret: NewSecretOption = False,
    node: NodeAddress = None,
    token_file: TokenFile = None,
    policy: NodePolicyOption = None,
    waive: Waivers = None,
    as_json: JsonFlag = False,
) -> None:
    """Make a copy of your model for each recipient, with a watermark of its own in the weights.

    The command attests the master and a plan unless you have, announces one secret per copy, and waits for the
    institute's next beacon value, usually less than an hour. A copy's folder appears only once its sealed delivery is
    in the log. You can interrupt it: the same command resumes, and logs nothing twice.
    """
    from glasslog_lab.detection.weight_watermark.embedding import parse_strength

    check_institute_options(institute, without_institute=without_institute)
    _check_options(recipients, folders)
    node, share = require_node(node), f"{Decimal(str(parse_strength(str(strength)))):f}"
    opened, trusted = Vault.open(vault), load_node_policy(node, policy)
    listed = None if suspects is None else read_suspect_list(suspects)
    with Client(node, token_file=token_file) as client:
        require_institute(client, node, institute, policy)
        unmarked = _inspect(master)
        _refuse_secret_files(unmarked, waive)
        name, attestations = _attest_master(client, node, unmarked.model.location, unmarked.root)
        plan = _make_plan(identify_master(unmarked), name, share, listed)
        purposes = [KeyPurpose(unmarked.root.hex(), "weights", institute, recipient) for recipient in recipients]
        _check_folders(unmarked, opened, dict(zip(folders, purposes, strict=True)), new_secret=new_secret)
        copies = [CopySetup.begin(opened, purpose, plan, start_again=new_secret) for purpose in purposes]
        if attestations and not all(copy.announced for copy in copies):
            client.submit(attestations, waive=waive)
        announcements = KeySetup.announce(copies, client, trusted, waive, find_prover(client, node))
        for copy, announced in zip(copies, announcements, strict=True):
            print_error(f"the secret of copy {copy.number} is announced at log index {announced.verified.index}")
        for copy, announced, folder in zip(copies, announcements, folders, strict=True):
            drawn = await_beacon(node, announced, policy)
            copy.note_key(announced, fetch_beacon_value(client, trusted, announced, drawn))
            _write_copy(client, unmarked, share, copy, announced, folder)
        for copy in copies:  # together, so that --new-secret resumes all of an interrupted command
            copy.finish()
        publisher = client.identity()[1]
    _report(list(zip(copies, folders, strict=True)), vault, unmarked.root, publisher, as_json=as_json)


def _inspect(master: str) -> Master:
    from glasslog_lab.detection.weight_watermark.embedding import inspect_master

    location = resolve(master, weights_only=True)
    try:
        with show_reading(location) as on_read:
            return inspect_master(location, on_read=on_read)
    except OperatingError as error:
        if error.code != "MODEL-01":
            raise
        step = "give a folder with only one of them, and with its configuration and tokenizer files"
        raise OperatingError(error.code, error.fact, step) from error


def _refuse_secret_files(master: Master, waive: Waive) -> None:
    """Refuse a master with files that may hold secrets: every recipient would get them, and the log their digests."""
    with as_operating():
        waivers = read_waivers(waive)
    refuse_secrets((file.name for file in master.model.measured.files), waivers, "move them out of the master's folder")


def _check_folders(master: Master, vault: Vault, wanted: Mapping[Path, KeyPurpose], *, new_secret: bool) -> None:
    """Refuse a folder that exists, unless it has the copy that is resumed, before a secret is announced."""
    from glasslog_lab.detection.weight_watermark.embedding import check_output

    for folder, purpose in wanted.items():
        if not os.path.lexists(folder):
            check_output(master, folder)
            continue
        last = CopySetup.find_last(vault, purpose)
        root = None if last is None or (new_secret and last.finished) else last.content_root
        with suppress(OperatingError):  # it holds no model
            if root is not None and root == _read_root(folder).hex():
                continue
        fact = f"{folder} already exists, and is not the copy that this command makes for {quote(purpose.group)}"
        refuse("FILE-10", fact, "name a new folder with -o")


def _check_options(recipients: Sequence[str], folders: Sequence[Path]) -> None:
    if len(recipients) != len(folders):
        fact = f"the numbers of recipients ({len(recipients)}) and of folders ({len(folders)}) differ"
        refuse("COINS-34", fact, "give -o FOLDER after each --recipient NAME")
    if len(set(recipients)) < len(recipients) or len({folder.resolve() for folder in folders}) < len(folders):
        refuse("COINS-34", "a recipient or a folder is given twice", "give each recipient once, with its own folder")
    for recipient in recipients:
        if not recipient.strip() or len(recipient) > _NAME_MAX or not recipient.isprintable():
            fact = f"the recipient {quote(recipient)} is not a printable name of 1 to {_NAME_MAX} characters"
            refuse("COINS-34", fact, "give the organisation's name, or your own identifier for it")
    check_destination(Destination(), *folders)


def _attest_master(client: Client, node: str, master: Location, root: bytes) -> tuple[str, list[Statement]]:
    """Return the master's name, and its attestation unless the log has one of this author's that still stands."""
    from glasslog_api.attest.model import attest_model

    with open_lookup(node, None) as lookup:
        author = name_author(lookup, *client.identity()[:2])
        own = open_author_claims(lookup, author)
        for model in own.of(Model, TENSORS, root):
            if model.disowned_at is None and not list_withdrawals(own, model):
                return model.predicate.name, []
    attested = attest_model(master.path or master.text, name=master.name, cache=False).raw_statement
    return master.name, [attested]


def _make_plan(known: MeasuredMaster, name: str, strength: str, listed: NamedSuspects | None) -> WeightWatermarkPlan:
    return WeightWatermarkPlan(
        master=Resource(name=name, digest={TENSORS: known.root}),
        vocabulary=commit_to(known.vocabulary),
        token_table=known.token_table,
        method=known.method,
        strength=strength,
        suspects=listed,
    )


def _read_root(where: Where) -> bytes:
    with show_reading(where) as on_read:
        return identify_model(where, cache=None, on_read=on_read).root


def _write_copy(
    client: Client, master: Master, strength: str, copy: CopySetup, announced: Announcement, folder: Path
) -> None:
    """Write a copy in a hidden folder, and move it to its place only when its delivery is in the log."""
    from glasslog_lab.detection.weight_watermark.embedding import write_copy

    hidden = folder.absolute().parent / f".{copy.entry}.partial"
    shutil.rmtree(hidden, ignore_errors=True)  # left by a run that was killed
    if folder.exists():
        if copy.delivered is None:
            refuse("FILE-10", f"{folder} already exists, and is not copy {copy.number}", "name a new folder with -o")
        return
    try:
        hidden.mkdir(0o700)
        with show_reading(master.model.location) as on_read:
            written = write_copy(master, copy.key, strength, hidden / folder.name, on_read)
        copy.deliver(client, announced, written.root)
        (hidden / folder.name).rename(folder)
    except OSError as error:
        raise cannot_write(folder, error) from error
    finally:
        shutil.rmtree(hidden, ignore_errors=True)
    if written.left_out:
        names = ", ".join(map(quote, written.left_out[:5])) + ", …" * (len(written.left_out) > 5)
        print_error(f"note: {folder} omits the master's files that could hold or vouch for unmarked weights: {names}")


def _report(
    pairs: Sequence[tuple[CopySetup, Path]], vault: Path, master: bytes, publisher: bytes | None, *, as_json: bool
) -> None:
    copies = [
        {
            "folder": str(folder),
            "recipient": copy.purpose.group,
            "number": copy.number,
            "id": copy.announcement,
            "content_root": copy.content_root,
            "delivered": copy.delivered,
        }
        for copy, folder in pairs
    ]
    lines = [
        f"{folder}: copy {copy.number}, for {quote(copy.purpose.group)}; delivery sealed at log index {copy.delivered}"
        for copy, folder in pairs
    ]
    lines += [] if publisher is None else [say("detection.publisher.key", id=publisher.hex())]
    lines.append(f"Keep the master and {vault} private and backed up: a test needs both")
    lines.append("Next: check a copy's quality on your own tasks, then hand each folder to its recipient only")
    print_result({"master": master.hex(), "copies": copies}, lines, json=as_json)


def sign_receipt(
    copy: Annotated[str, location_argument("The copy that you received, unchanged.")],
    output: Annotated[Path, typer.Option("--output", "-o", metavar="FILE", help="Where to write the receipt.")],
    node: NodeAddress = None,
    token_file: TokenFile = None,
    as_json: JsonFlag = False,
) -> None:
    """Confirm that you received a watermarked copy of a model.

    The confirmation is logged as your sealed entry, so the log shows neither the model nor its owner. The file proves
    its content, and is for the owner.
    """
    check_destination(Destination(), output)
    if output.exists():
        refuse("FILE-10", f"{output} already exists", "name another file with -o")
    node, root = require_node(node), {TENSORS: _read_root(resolve(copy, weights_only=True))}
    statement = WeightWatermarkReceipt(content_root=Commitment(digest=root)).statement(Subject("copy", root))
    content = seal_statement(statement, secrets.token_bytes(32), whole=True)
    assert isinstance(content, WholeContent), "it was sealed as a whole"
    with Client(node, token_file=token_file) as client, as_operating():
        index = client.submit_packed(pack_sealed(content.item), wait=True).index(0)
        assert index is not None, "a published entry has a log index"
        write_private(output, open_bundle(find_prover(client, node)(index), content.opening))
    line = f"{output}: your receipt for the content root {root[TENSORS].hex()}, sealed at log index {index}"
    value = {"receipt": str(output), "content_root": root[TENSORS].hex(), "index": index}
    print_result(value, [line, "Next: send the file to the model's owner"], json=as_json)


def make_excerpt(
    master: Annotated[str, location_argument("Your unmarked model.")],
    output: Annotated[Path, typer.Option("--output", "-o", metavar="FOLDER", help="The new folder.")],
    as_json: JsonFlag = False,
) -> None:
    """Write only the part of your unmarked model that an examiner needs.

    That is its token table, its vocabulary, usually 12 matrices, and the digests that prove them to be the master's.
    The examiner gives the folder as --master.
    """
    from glasslog_lab.detection.weight_watermark.embedding import write_excerpt

    unmarked = _inspect(master)
    names = [tensor.name for tensor in write_excerpt(unmarked, output)]
    line = f"{output}: {len(names)} of the master's {len(unmarked.tensors):,} tensors, without a watermark"
    value = {"excerpt": str(output), "master": unmarked.root.hex(), "tensors": names}
    print_result(value, [line, "Next: give it to the examiner in confidence"], json=as_json)
