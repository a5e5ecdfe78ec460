"""Compare the readers with the oracle on logs with pins: `PYTHONPATH=tests python -m verdict.compare_pins FIRST COUNT`.

Every pin and every release gets its verdict from an audited log and from a search, once without accepted authors and
once with a seeded choice of them. The monitor watches two pins' weights and two claims, and follows the log in steps.
"""

import random
import sys
from pathlib import Path
from tempfile import TemporaryDirectory

from explorer.mirrors import write_mirror
from glasslog.claims.verdict.pin_checks import list_confirming
from glasslog.claims.verdict.release_status import release_status
from glasslog_reader.log_view import open_lookup
from glasslog_reader.verdict_claims import VerdictStore
from verdict import readers
from verdict.compare import ALERTED
from verdict.expected import Expected
from verdict.oracle import having
from verdict.oracle_pins import PIN_CODES
from verdict.pin_generator import make_pinned_log
from verdict.record import Model, Pin

_ALERTED = ALERTED | PIN_CODES


def list_oracles(generated):
    """Return the oracles of a reader who accepts nobody, and of one who accepts some of the log's authors."""
    plain, numbers = Expected.of(generated), random.Random(f"accepted {generated.seed}")
    authors = sorted({work.author for work in plain.log.every((Model, Pin))})
    return plain, Expected(generated.record, plain.audited, numbers.sample(authors, numbers.randint(1, len(authors))))


def expect(oracle, work):
    return oracle.pin_objections(work) if isinstance(work.body, Pin) else oracle.objections(work)


def compare_pinned(generated, folder, oracles=None):
    """Write a log into an empty folder, and return a line for each difference between a reader and the oracle."""
    site, policy = generated.write(folder)
    oracles, differences = oracles or list_oracles(generated), []
    with open_lookup(site, policy) as lookup:
        for oracle in oracles:
            for work in (*oracle.pins, *oracle.releases):
                store = _search(lookup, oracle, work)
                for reader, claims in (("audit", oracle.audited), ("search", store.claims)):
                    differences += _compare_verdict(f"seed {generated.seed}, {reader}", claims, oracle, work)
                assert store.is_complete
    return differences + list(_compare_monitor(generated, folder, site, oracles[0]))


def _search(lookup, oracle, work):
    works = [work] if isinstance(work.body, Pin) else [work, oracle.log.find_model(work)]
    entries = [lookup.entry(each.index) for each in works]
    return VerdictStore(lookup, entries, work.author, accepted=sorted(oracle.accepted))


def _compare_verdict(reader, claims, oracle, work):
    accepted, claim = sorted(map(oracle.name_author, oracle.accepted)), claims.with_publishers.at(work.index)
    subject = f"{reader}, {claim.predicate.NAME} {work.index}, accepting {accepted}"
    objections = release_status(claims, claim, None, accepted).objections
    levels = {(each.code.value, each.indices): each.level.value for each in objections}
    found = set(levels)
    if found != (expected := expect(oracle, work)):
        yield f"{subject}: extra {sorted(found - expected)}, missing {sorted(expected - found)}"
    elif levels != oracle.levels(work, expected):
        yield f"{subject}: the levels are {levels}"
    if isinstance(work.body, Pin):
        confirming = {pin.author for pin in list_confirming(claims, claim, accepted)}
        if confirming != set(map(oracle.name_author, oracle.confirming(work))):
            yield f"{subject}: confirmed by {sorted(confirming)}"


def _compare_monitor(generated, folder, site, oracle):
    """MN8: the cause of every objection raises an alert, in whichever poll it arrives."""
    numbers = random.Random(f"watched {generated.seed}")
    pinned = list(dict.fromkeys((pin.author, pin.body.contents.root) for pin in oracle.pins if pin.body.contents.root))
    chosen = [pair for pairs in (pinned, oracle.list_claims()) for pair in numbers.sample(pairs, min(2, len(pairs)))]
    authors = {weights: author for author, weights in chosen}
    policy, alerts = folder / "first-policy", []
    policy.write_bytes(generated.world.policies[1].format())
    copies = [folder / f"stage-{number}" for number in range(len(generated.stages))]
    for stage, copy in zip(generated.stages, copies, strict=True):
        stage.publish()
        write_mirror(stage, copy)
    for copy in (*copies, site):
        alerts += readers.run_monitor(copy, policy, folder / "state", [pair[::-1] for pair in authors.items()])

    disagreeing = {index for alert in alerts if alert["kind"] == "pins" for index in _list_pins(alert)}
    for weights, author in authors.items():
        pins = [pin for pin in oracle.log.by(author, Pin) if pin.body.contents.root == weights]
        objections = set().union(*oracle.statuses(author, weights).values(), *map(oracle.pin_objections, pins))
        found = {indices for _, indices in readers.read_alerts(alerts, weights)}
        for code, indices in having(objections, _ALERTED):
            if indices not in found and not (code == "pins-disagree" and indices[0] in disagreeing):
                yield f"seed {generated.seed}, monitor, weights {weights.hex()[:8]}: missing {code} {indices}"


def _list_pins(alert):
    objection = alert["details"]["objection"]
    return objection["about"], *objection["indices"]


def main():
    first, count = map(int, sys.argv[1:])
    differences = 0
    for seed in range(first, first + count):
        with TemporaryDirectory() as folder:
            lines = compare_pinned(make_pinned_log(seed), Path(folder))
        differences += len(lines)
        sys.stdout.writelines(f"{line}\n" for line in lines)
        sys.stdout.flush()
    sys.stdout.write(f"{count:,} logs, {differences:,} differences\n")
    return 1 if differences else 0


if __name__ == "__main__":
    sys.exit(main())
