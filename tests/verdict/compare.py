"""Compare every reader with the oracle on generated logs: `PYTHONPATH=tests python -m verdict.compare FIRST COUNT`.

On each log, `release_status` is compared for every release. A publisher's is also compared under one seeded choice of
its ID and names. The order of the claims on all weights is compared too, and which of them are contested.
The readers that audit or search the log themselves get a sample that the log's seed decides:

- `glasslog.verify`, for two releases, each under one of its author's identities, and one of them with `strict`;
- for one claim, `glasslog.assess` with its flags if the seed is even, and `model lineage --json` if it is odd;
- the checks of `publish`, for the author, version and files of one release;
- the monitor, for three claims. If the seed is a multiple of three, it follows the log in three steps.

The objections and flags that come from replays and findings are compared with the full audit's (`verdict.expected`).
"""

import argparse
import gc
import math
import random
import sys
import time
from collections import defaultdict
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import NamedTuple

import glasslog
from explorer.mirrors import write_mirror
from glasslog.claims.lineage.lineage import trace
from glasslog.claims.verdict import copy_age
from glasslog_api.publish.own_entries import OwnEntries
from glasslog_reader.log_view import open_lookup
from support.command_line import run_cli
from verdict import readers
from verdict.answer_checks import list_faults, requiring_distinct_names
from verdict.downloads import get_download
from verdict.expected import Expected
from verdict.generator import make_log
from verdict.oracle import CODES, FINAL, having
from verdict.oracle_weights import is_bound_by_blake3, list_digests
from verdict.pin_generator import make_pinned_log

ALERTED = CODES - {"successor", "former-name", "competing-claim", "other-release-withdrawn", "other-license"}
_OF_SOURCE = {"withdrawn": "source-withdrawn", "disowned": "source-compromised"}
_FLAGS_OF_RULES = {"contaminated"}  # the oracle knows no evaluations
_INCOMPLETE = "incomplete-search"


class Disagreement(NamedTuple):
    """Disagreements with the same `reader` and `kind` are one class."""

    reader: str
    kind: str
    seed: int
    detail: str


def compare_readers(generated, folder, *, function_only=False):
    """Write a log into an empty folder, and return where its readers differ from the oracle."""
    return _Comparison(generated, folder).run(function_only=function_only)


class _Comparison:
    def __init__(self, generated, folder):
        self._generated, self._folder = generated, folder
        self._site, self._policy = generated.write(folder)
        self._oracle = Expected.of(generated)
        self._numbers = random.Random(f"sample {generated.seed}")
        self._found = []

    def run(self, *, function_only):
        releases, claims = self._oracle.releases, self._oracle.list_claims()
        self._check_verdict_function()
        for claim in claims:
            self._check_contest(*claim)
        if function_only:
            return self._found
        for number, release in enumerate(self._sample(releases, 2)):
            self._check_verify(release, self._numbers.choice(self._list_identities(release)), strict=number == 0)
        check = self._check_lineage if self._generated.seed % 2 else self._check_assess
        for claim in self._sample(claims, 1):
            check(*claim)
        with open_lookup(self._site, self._policy) as lookup:
            for release in self._sample(releases, 1):
                self._check_publish(release, lookup)
        self._check_monitor(self._sample(claims, 3))
        return self._found

    def _sample(self, items, count):
        return self._numbers.sample(items, min(count, len(items)))

    def _list_identities(self, release):
        """Return the author, and for a publisher every name that finds it (PB15)."""
        log = self._oracle.log
        listed = {name for key_set in log.key_sets[release.author] for name in key_set.body.names}
        return [release.author, *sorted(name for name in listed if log.admissions[name])]

    def _expect(self, reader, kind, subject, found, expected):
        if found != expected:
            detail = f"{subject}: the reader has {found}, and the oracle {expected}"
            self._found.append(Disagreement(reader, kind, self._generated.seed, detail))

    def _expect_objections(self, reader, subject, found, expected):
        for code in {code for code, _ in found ^ expected}:
            has, needs = having(found, [code]), having(expected, [code])
            difference = "extra" if has > needs else "missing" if has < needs else "other indices of"
            self._expect(reader, f"{difference} {code}", subject, sorted(has), sorted(needs))

    def _expect_statuses(self, reader, values, author, weights):
        found, expected = readers.read_statuses(values), self._oracle.statuses(author, weights)
        subject = f"weights {weights.hex()[:8]} of {self._oracle.name_author(author)}"
        self._expect(reader, "choice of releases", subject, sorted(found), sorted(expected))
        for index in found.keys() & expected.keys():
            self._expect_objections(reader, f"entry {index}", found[index], expected[index])

    def _check_verdict_function(self):
        claims = self._oracle.audited
        for release in self._oracle.releases:
            identities = [] if release.is_by_member else self._sample(self._list_identities(release), 1)
            for identity in (None, *identities):
                subject = f"release {release.index} as {identity}"
                values = readers.list_objections(claims, release.index, identity)
                found, expected = readers.read_objections(values), self._oracle.objections(release, identity)
                self._expect_objections("release_status", subject, found, expected)
                self._expect("release_status", "repeated objection", subject, len(values), len(found))
                levels = {(value["code"], tuple(value["indices"])): value["level"] for value in values}
                self._expect("release_status", "level", subject, levels, self._oracle.levels(release, found))

    def _check_contest(self, author, weights):
        oracle, name = self._oracle, self._oracle.name_author(author)
        lineage, subject = trace(oracle.audited, weights, publisher=name), f"weights {weights.hex()[:8]} of {name}"
        expected = list(map(oracle.name_author, oracle.list_claimants(author, weights)))
        self._expect("trace", "order of claims", subject, [each.author for each in lineage.claimants], expected)
        self._expect("trace", "contested", subject, lineage.is_contested, oracle.is_contested(author, weights))

    def _check_verify(self, release, identity, *, strict):
        """VD6: a download is accepted if one of the author's releases has its files, and no refusal."""
        oracle, download = self._oracle, get_download(release.body.contents.download)
        matching = [
            each
            for each in oracle.log.list_releases(release.author)
            if _describes(oracle.log.find_model(each).body.contents, download)
        ]
        levels = ("refusal", "warning") if strict else ("refusal",)
        oracle.log.measured = {oracle.log.find_model(each): download.listed for each in matching}
        objections = {each: oracle.objections(each, identity) for each in oracle.log.list_releases(release.author)}
        # VD10: the author's own unreadable withdrawal leaves a release without a verdict, unless it is refused anyway.
        doubts = {
            each: {("unreadable-withdrawal", (one.index,)) for one in oracle.log.list_own_unreadable(each)}
            for each in matching
        }
        oracle.log.measured = {}
        refusing = {each: oracle.having_level(each, found, *levels) for each, found in objections.items()}
        unrefused = [each for each in matching if not refusing[each] - doubts[each]]
        acceptable = [each.index for each in unrefused if not doubts[each]]

        folder = download.write(self._folder / "downloads")
        verdict = readers.run_verify(folder, identity, self._site, self._policy, strict=strict)
        reader, subject = "verify", f"{download.name} of release {release.index} as {identity}, strict={strict}"
        unlisted = [each for each in oracle.log.list_releases(release.author) if _has_only_root(each, download)]
        if unlisted and not acceptable and verdict.reasons == {"VERIFY-08"}:
            return  # a release of these weights lists no files, so `verify` cannot compare the download with it
        is_incomplete = any(code == _INCOMPLETE for code, _ in verdict.objections)
        if is_incomplete:  # that is about the search, of which the oracle knows nothing
            self._expect(reader, "success after an incomplete search", subject, verdict.status == 0, False)
        else:
            self._expect(
                reader,
                "status",
                f"{subject}, {verdict.reasons}",
                verdict.status,
                0 if acceptable else 2 if unrefused else 1,
            )
        compared = next((each for each in oracle.releases if each.index == verdict.index), None)
        if compared is None:
            self._expect(reader, "release not found", f"{subject}, {verdict.reasons}", False, bool(matching))
            return

        found, expected = having(verdict.objections, CODES), objections[compared]
        if is_incomplete:  # a search limit may hide an objection to a source, but never a final refusal
            expected = having(expected, FINAL) | (expected & found)
        self._expect_objections(reader, f"{subject}, compared with {compared.index}", found, expected)
        if verdict.status == 0:
            self._expect(reader, "accepted release", subject, verdict.index in acceptable, True)
            warnings = {code for code, _ in oracle.having_level(compared, found, "warning")}
            self._expect(reader, "warnings", subject, verdict.warnings, warnings)
        else:
            self._expect(
                reader,
                "reasons",
                subject,
                verdict.reasons & CODES,
                {code for code, _ in found & refusing[compared] | doubts.get(compared, set())},
            )

    def _choose_publisher(self, author):
        return self._numbers.choice([author, self._oracle.name_author(author)])

    def _check_assess(self, author, weights):
        publisher = self._choose_publisher(author)
        with requiring_distinct_names():
            result = glasslog.assess(weights.hex(), log=self._site, policy=self._policy, publisher=publisher)
        self._expect_statuses("assess", result.release_status, author, weights)

        flags = {notice.kind for notice in result.details.assessment.notices} - _FLAGS_OF_RULES
        expected = self._oracle.flags_of_claim(author, weights)
        expected |= {"contested"} if self._oracle.is_contested(author, weights) else set()
        for flag in flags ^ expected:
            kind = f"extra {flag}" if flag in flags else f"missing {flag}"
            self._expect("flags", kind, f"weights {weights.hex()[:8]} of {publisher}", flags, expected)

        is_success = result.status == 0
        self._expect(
            "assess", "success despite a flag", f"weights {weights.hex()[:8]}", is_success and bool(expected), False
        )

        notices = [(notice.kind, notice.indices) for notice in result.details.assessment.notices]
        for fault in list_faults(result.details.value["answer"], notices):
            self._expect("answer", fault, f"weights {weights.hex()[:8]} of {publisher}", True, False)

    def _check_lineage(self, author, weights):
        options = ("--log", self._site, "--policy", self._policy, "--publisher", self._choose_publisher(author))
        outcome = run_cli("model", "lineage", weights.hex(), *options, "--json")
        self._expect("lineage", "status", f"weights {weights.hex()[:8]}, {outcome.stderr}", outcome.returncode, 0)
        if outcome.stdout:
            self._expect_statuses("lineage", outcome.json["release_status"], author, weights)

    def _check_publish(self, release, lookup):
        oracle, author = self._oracle, release.author
        own = OwnEntries(oracle.name_author(author), lookup, None if release.is_by_member else bytes.fromhex(author))
        title = oracle.title(release)
        logged = {each.released.release.index: each for each in own.list_releases(*title)}
        expected = [each for each in oracle.log.list_releases(author) if oracle.title(each) == title]
        self._expect("publish", "releases", title, list(logged), [each.index for each in expected])
        for each in (each for each in expected if each.index in logged):
            reasons = {withdrawal.body.reason for withdrawal in oracle.log.list_withdrawals(each)}
            conflicts = [indices[0] for _, indices in having(oracle.objections(each), ["version-conflict"])]
            subject, version = f"release {each.index}", logged[each.index]
            self._expect("publish", "reasons", subject, version.reasons, {"error"} if each.is_disowned else reasons)
            self._expect("publish", "conflict", subject, version.conflicts_with, min(conflicts, default=None))

        download = get_download(release.body.contents.download)
        is_refused = readers.is_refused_by_publish(own, download)
        subject = f"{download.name} of release {release.index}"
        self._expect(
            "publish", "withdrawn weights", subject, is_refused, oracle.is_born_withdrawn(author, download.listed)
        )

    def _check_monitor(self, claims):
        generated = self._generated
        # An alert names the weights that are watched, but not their author.
        authors = {weights: author for author, weights in claims}
        watched = [(self._choose_publisher(author), weights) for weights, author in authors.items()]
        stages = generated.stages if generated.seed % 3 == 0 else ()
        policy, state, alerts = self._folder / "first-policy", self._folder / "state", []
        policy.write_bytes(generated.world.policies[1].format())
        for number, stage in enumerate(stages):
            stage.publish()
            write_mirror(stage, self._folder / f"stage-{number}")
            alerts += readers.run_monitor(self._folder / f"stage-{number}", policy, state, watched)
        alerts += readers.run_monitor(self._site, policy, state, watched)

        for weights, author in authors.items():
            expected = having(set().union(*self._oracle.statuses(author, weights).values()), ALERTED)
            # MN8: a withdrawal or key set that reaches both a release and its source is one alert.
            found = readers.read_alerts(alerts, weights)
            expected -= {(_OF_SOURCE[code], indices) for code, indices in found if code in _OF_SOURCE}
            # The monitor also watches the author's pins of these weights, which `verdict.compare_pins` compares.
            pins = [pin for pin in self._oracle.pins if (pin.author, pin.body.contents.root) == (author, weights)]
            causes = {indices for pin in pins for _, indices in self._oracle.pin_objections(pin)}
            found, expected = ({each for each in side if each[1] not in causes} for side in (found, expected))
            if stages:  # an objection that was raised at an earlier size may have lapsed since
                found &= expected
            subject = f"weights {weights.hex()[:8]} of {self._oracle.name_author(author)}"
            self._expect_objections("monitor in steps" if stages else "monitor", subject, found, expected)


def _has_only_root(release, download):
    contents = release.body.contents
    return not contents.files and contents.manifest is None and contents.root == download.listed.root


def _describes(contents, download):
    """Return whether a model attestation has exactly a download's files."""
    binding = int(is_bound_by_blake3(contents))
    listed, true = (
        {name: both[binding] for name, both in list_digests(each).items()} for each in (contents, download.listed)
    )
    return contents.root == download.listed.root and (
        listed == true or contents.manifest == download.with_manifest.manifest
    )


def _summarize(disagreements):
    classes = defaultdict(list)
    for disagreement in disagreements:
        classes[disagreement.reader, disagreement.kind].append(disagreement)
    for (reader, kind), members in sorted(classes.items()):
        seeds = sorted({member.seed for member in members})
        yield f"{reader}: {kind}, in {len(seeds):,} logs, such as {seeds[:6]}\n    {members[0].detail}"


def _compare_seed(seed, generate, *, function_only):
    with TemporaryDirectory() as folder:
        try:
            return compare_readers(generate(seed), Path(folder), function_only=function_only)
        except Exception as error:  # noqa: BLE001  one reader's crash must not end a long run
            return [Disagreement("any", type(error).__name__, seed, str(error))]


def _print_progress(done, started, disagreements):
    elapsed, processor = time.monotonic() - started, time.process_time()
    times = f"{elapsed:.0f} s ({processor:.0f} s of processor time)"
    sys.stdout.write(f"{done:,} logs in {times}, {len(disagreements):,} disagreements\n")
    sys.stdout.flush()


def main():
    parser = argparse.ArgumentParser(description="Compare every reader with the oracle on generated logs.")
    parser.add_argument("first", type=int, help="the first seed")
    parser.add_argument("count", type=int, help="the number of logs")
    parser.add_argument("--function-only", action="store_true", help="compare only release_status, which is faster")
    parser.add_argument("--pins", action="store_true", help="use the logs of verdict.pin_generator")
    parser.add_argument("--seconds", type=float, default=math.inf, help="stop after this time")
    arguments = parser.parse_args()
    gc.freeze()  # collections would otherwise spend most of their time on the imported modules
    copy_age.AHEAD_SECONDS_MAX = copy_age.DEFAULT_MAX_AGE = math.inf  # the logs' clock is fixed
    generate = make_pinned_log if arguments.pins else make_log
    started, done, disagreements = time.monotonic(), 0, []
    while done < arguments.count and time.monotonic() - started < arguments.seconds:
        if done and done % 50 == 0:
            _print_progress(done, started, disagreements)
        disagreements += _compare_seed(arguments.first + done, generate, function_only=arguments.function_only)
        done += 1
    _print_progress(done, started, disagreements)
    sys.stdout.writelines(f"{line}\n" for line in _summarize(disagreements))
    return 1 if disagreements else 0


if __name__ == "__main__":
    sys.exit(main())
