"""Fill an overlap case's folder from the log, for ``--between`` (specs/protocol/overlap.md, H6 and H7).

This only selects the proof bundles. The commands verify the folder as they do one that was filled by hand.
"""

from __future__ import annotations

import re
from dataclasses import dataclass
from pathlib import Path
from time import sleep
from typing import Self

from glasslog.detection.overlap.overlap_inputs import CaseAttestation, OverlapCase, read_bundle
from glasslog.predicates.base import statement_id
from glasslog.predicates.dataset import Dataset
from glasslog.predicates.field_types import RECORDS
from glasslog_api.attest.attestation_lookup import read_file
from glasslog_cli.node.beacon import list_beacons
from glasslog_cli.output import print_error
from glasslog_host.contexts import resolve_log, resolve_node
from glasslog_host.errors import OperatingError, as_operating, refuse
from glasslog_host.files.file_io import cannot_write
from glasslog_host.files.output_files import write_output
from glasslog_host.shell_commands import format_command
from glasslog_lab.detection.watermark.randomness_beacon_publisher import find_first_beacon
from glasslog_lab.verified_attestations import read_trust_policy
from glasslog_reader.entry_listing import open_listing
from glasslog_reader.log_view import open_lookup
from glasslog_reader.lookup import Entry, Lookup
from glasslog_reader.searching.log_entry import select

_FIRST_PAUSE, _LONGEST_PAUSE = 0.5, 20.0  # seconds between two readings of the log
_NAME_IT = "give the file, id or log index of a dataset's attestation, once it is published"


@dataclass(frozen=True, slots=True)
class CaseRequest:
    """The case's folder, the owner's and the respondent's attestation, the beacon's institute, and where to look."""

    folder: Path
    between: tuple[str, str]
    institute: str
    log: str
    policy: Path

    @classmethod
    def read(
        cls,
        folder: Path | None,
        between: tuple[str, str] | None,
        institute: str | None,
        *,
        log: str | None,
        policy: Path | None,
        node: str | None = None,
    ) -> Self:
        """Check a command's options, and raise OperatingError OVERLAP-04 if one is missing."""
        if folder is None or between is None or institute is None:
            step = "give --case FOLDER, --between OWNER RESPONDENT and --institute NAME together"
            refuse("OVERLAP-04", "the case cannot be fetched from the log, because an option is missing", step)
        source = resolve_log(log, None if node is None else resolve_node(node))
        if source is None or policy is None:
            step = "add --log ADDRESS and --policy FILE"
            refuse("OVERLAP-04", "--between needs a log and its trust policy", step)
        return cls(folder, between, institute, source.value, policy)


class _NotLoggedYetError(Exception):
    """The log lacks an entry that another party has yet to submit. The message names it."""


def fetch_case(request: CaseRequest, *, with_index: bool) -> None:
    """Write the bundles of both datasets and of the beacon values after them, waiting until the log has them all.

    ``with_index`` adds the respondent's first n-gram index, and the beacon values after it.

    Raises:
        OperatingError: OVERLAP-04 a dataset is not logged; OVERLAP-05 the beacon cannot be used; as ``open_lookup``.
    """
    awaited, pause = None, _FIRST_PAUSE
    while True:
        try:
            with open_lookup(request.log, request.policy) as lookup, as_operating():
                bundles = _BundleSelection(lookup, request).collect(with_index=with_index)
            break
        except _NotLoggedYetError as missing:
            if str(missing) != awaited:
                print_error(f"Waiting for {missing}. You can press Ctrl-C, and run the command again later")
            awaited = str(missing)
        except OperatingError as error:
            if awaited is None or not error.code.startswith("SOURCE-"):  # an outage does not end a long wait
                raise
        sleep(pause)
        pause = min(2 * pause, _LONGEST_PAUSE)
    try:
        request.folder.mkdir(parents=True, exist_ok=True)
    except OSError as error:
        raise cannot_write(request.folder, error) from error
    for index, bundle in bundles.items():
        if not (path := request.folder / f"{index:09}.bundle").exists():
            write_output(path, bundle)
    print_error(f"{request.folder} has the proofs of log entries {', '.join(map(str, sorted(bundles)))}")


class _BundleSelection:
    """The bundles of a case in one checkpoint of the log."""

    def __init__(self, lookup: Lookup, request: CaseRequest) -> None:
        self._lookup, self._request, self._policy = lookup, request, read_trust_policy(request.policy)
        self._bundles, self._attestations = dict[int, bytes](), dict[int, CaseAttestation]()

    def collect(self, *, with_index: bool) -> dict[int, bytes]:
        """Return the bundles by log index; raises ``_NotLoggedYetError``, or as ``fetch_case``."""
        owner, respondent = map(self._find_dataset, self._request.between)
        datasets = self._add(owner.index), self._add(respondent.index)
        OverlapCase(datasets)  # refuses one dataset that is named twice, before any waiting
        if any(self._request.institute in (each.author, *each.sponsors) for each in datasets):
            fact = f"{self._request.institute} attested or sponsors one of the datasets, so its beacon does not count"
            refuse("OVERLAP-05", fact, "name a third party with --institute")
        self._add_beacons(max(each.ending or 0 for each in datasets), "both datasets", respondent)
        if with_index:
            epoch = OverlapCase(self._attestations.values()).draw_epoch().value
            index = self._add(self._find_index(respondent, epoch))
            self._add_beacons(index.ending or 0, "the n-gram index", respondent)
        return self._bundles

    def _add(self, index: int) -> CaseAttestation:
        self._bundles[index] = self._lookup.bundle(index)
        self._attestations[index] = read_bundle(self._bundles[index], self._policy)
        return self._attestations[index]

    def _find_dataset(self, word: str) -> Entry:
        if re.fullmatch("[0-9]{1,18}", word):
            found = list(filter(None, [self._lookup.entry(int(word))]))
        else:
            is_id = re.fullmatch("[0-9a-f]{64}", word)
            ids = {bytes.fromhex(word)} if is_id else set(map(statement_id, read_file(word) or ()))
            found = [entry for entry in self._lookup.find(ids, types=[Dataset]) if entry.id in ids]
        datasets = [entry for entry, _ in select(found, Dataset)]
        if not datasets:
            refuse("OVERLAP-04", f"{word} is not the attestation of a dataset in {self._lookup.origin}", _NAME_IT)
        if len({(entry.author_key, entry.id) for entry in datasets}) > 1:
            places = ", ".join(f"{entry.index} by {entry.author}" for entry in datasets)
            refuse("OVERLAP-04", f"{word} matches several log entries: {places}", "give the log index of one")
        return datasets[0]

    def _find_index(self, respondent: Entry, epoch: bytes) -> int:
        """Return the log index of the respondent's first n-gram index under this epoch (H7)."""
        root = Dataset.read(respondent.statement).records_root
        digest = None if root is None else root.digest.get(RECORDS)
        found = self._lookup.find([digest] if isinstance(digest, bytes) else [], author=respondent.author_key)
        for entry, dataset in select(found, Dataset):
            overlap = dataset.overlap
            if dataset.records_root == root and overlap is not None and overlap.epoch.digest.get("sha256") == epoch:
                return entry.index
        missing = f"the n-gram index of {respondent.author}"
        raise _NotLoggedYetError(missing)

    def _add_beacons(self, ending: int, after: str, respondent: Entry) -> None:
        """Add the institute's first beacon value after a height's end, and the predecessor that proves it the first."""
        institute = self._request.institute
        found = find_first_beacon(list_beacons(open_listing(self._lookup.source), institute), ending)
        if found.newest is None or (found.first is not None and found.before is None):
            step = _advise_new_version(respondent, institute if found.newest is None else None)
            refuse("OVERLAP-05", f"{institute} has no beacon value from before {after}", step)
        if found.first is None or found.before is None:
            missing = f"the first beacon value of {institute} after {after}"
            raise _NotLoggedYetError(missing)
        self._add(found.before)
        self._add(found.first)


def _advise_new_version(respondent: Entry, silent_institute: str | None) -> str:
    """Say how to get a commitment that follows a beacon value. Only the later of the two datasets has to follow one."""
    dataset = Dataset.read(respondent.statement)
    version = f"{dataset.version or 1}.1"
    command = format_command(
        "attest", "dataset", dataset.name, source=dataset.source_category, license=dataset.license, version=version
    )
    first = "" if silent_institute is None else f"ask {silent_institute} to run `glasslog node beacon`. Then "
    # The recorder's secret gives the same records root, which ties the finding to the training run.
    return (
        f"{first}{respondent.author} attests its dataset again, with the path and the secret that it used before. "
        f"For a recorded run, that is `{command} --secret glasslog-records/datasets/*/secret --wait -o again.json`. "
        "Then give again.json as the second value of --between"
    )
