"""No entry of an uninvolved publisher changes any objection (specs/protocol/verdict.md, VD5)."""

from pathlib import Path
from tempfile import TemporaryDirectory

import pytest
from hypothesis import Phase, assume, given, settings
from hypothesis import strategies as st

from verdict import readers
from verdict.downloads import get_download
from verdict.generator import make_log
from verdict.oracle import Oracle

pytestmark = pytest.mark.extended

SEEDS = st.integers(0, 2**32)
INTRUSIONS = st.lists(st.tuples(st.integers(0, 200), SEEDS), min_size=8, max_size=24)


def read_verdicts(generated, folder, choice):
    """Return the objections to every scripted release, and the verdicts of `verify` on three of them.

    Log indices are replaced by positions in the script, which an intruder does not change.
    """
    positions = {entry.index: position for position, entry in enumerate(generated.scripted)}

    def renumber(objections):
        return {(code, tuple(positions.get(index, "intruder") for index in indices)) for code, indices in objections}

    site, policy = generated.write(folder)
    oracle = Oracle(generated.record)
    releases = [release for release in oracle.releases if release.index in positions]
    assume(releases)
    claims = readers.audit_world(generated.world)
    values = {positions[each.index]: readers.list_objections(claims, each.index) for each in releases}
    objections = {position: renumber(readers.read_objections(value)) for position, value in values.items()}

    verdicts = []
    for offset in range(3):
        release = releases[(choice + offset) % len(releases)]
        download = get_download(release.body.contents.download).write(folder / "downloads")
        publisher = oracle.name_author(release.author) if offset else release.author
        verdict = readers.run_verify(download, publisher, site, policy, strict=offset == 2)
        verdicts.append(verdict._replace(index=positions.get(verdict.index), objections=renumber(verdict.objections)))
    return objections, verdicts


# Seeds do not shrink to simpler logs, and trying that takes many minutes.
@settings(max_examples=max(settings().max_examples // 12, 1), derandomize=True, phases=[Phase.generate])
@given(seed=SEEDS, intrusions=INTRUSIONS, choice=st.integers(0, 20))
def test_an_uninvolved_publisher_changes_no_verdict_and_adds_no_warning(seed, intrusions, choice):
    clean, attacked = make_log(seed, indexed=False), make_log(seed, indexed=False, intrusions=intrusions)
    assert len(attacked.record) >= len(clean.record) + len(intrusions)
    with TemporaryDirectory() as folder:
        before = read_verdicts(clean, Path(folder, "clean"), choice)
        after = read_verdicts(attacked, Path(folder, "attacked"), choice)
    assert after == before
