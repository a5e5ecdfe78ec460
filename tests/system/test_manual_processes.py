"""Every shell and Python block of the README, the tutorials and the guides runs as typed, or says why it cannot."""

from __future__ import annotations

import pytest

from support.manual import is_quoted, list_pages, read_page, run_page
from support.paths import ROOT
from support.running_testnet import run_testnet

pytestmark = pytest.mark.fork_server

PAGES = list_pages()


@pytest.fixture(scope="module")
def network(tmp_path_factory):
    # Not the shared network: the pages use fixed names, and the operators' guides change nodes' files.
    with run_testnet(tmp_path_factory.mktemp("manual") / "net", labs=2) as made:
        yield made.folder


@pytest.mark.journey(
    cases=[
        "guides/auditors/audit-a-replica",
        "guides/auditors/dataset-overlap",
        "guides/auditors/eu-ai-act",
        "guides/auditors/examine-a-model",
        "guides/auditors/follow-a-log",
        "guides/auditors/write-a-report",
        "guides/labs/attest-a-dataset",
        "guides/labs/sbom-and-other-formats",
        "guides/labs/keep-content-private",
        "guides/labs/publish-without-a-node",
        "guides/labs/serve-a-watermark",
        "guides/labs/single-attestations",
        "guides/verifying/ci",
        "guides/auditors/is-my-text-in-it",
        "guides/auditors/replay-a-training-run",
        "guides/labs/submit-from-a-pipeline",
        "guides/labs/trace-leaked-weights",
        "start/quick-start",
    ]
)
@pytest.mark.parametrize(
    "page",
    sorted(
        [page for page in PAGES if page.is_runnable and "frameworks" not in page.needs],
        key=lambda p: "network" in p.needs,
    ),
    ids=lambda page: page.name,
)
def test_page_works_as_typed(page, tmp_path, request):
    run_page(page, tmp_path, request.getfixturevalue("network") if "network" in page.needs else None)


def test_markers_name_what_exists():
    for page in PAGES:
        assert page.needs <= {"examples", "network", "frameworks"}, page.name
        assert not page.needs >= {"network", "frameworks"}, page.name
        assert (ROOT / page.markers.get("tested by", ".")).exists(), page.name
        assert all((ROOT / block.markers.get("run by", ".")).exists() for block in page.blocks), page.name


@pytest.mark.parametrize(
    ("text", "complaint"),
    [
        ("```sh\nfalse\ntrue\n```\n", "exit code 1"),
        ("```sh\nfalse | cat\n```\n", "exit code 1"),
        ("```python\nraise SystemExit(4)\n```\n", "exit code 4"),
        ("<!-- exit: 3 -->\n```sh\ntrue\n```\n", "exited with 0"),
        ("```sh\necho refused\n```\n<!-- output -->\n```text\nverified\n```\n", "not printed"),
        ("```console\n$ echo refused\nverified\n$ echo verified\n```\n", "not printed"),
        ("<!-- exit: 1 -->\n```console\n$ false\n$ false\n```\n", "page.md:3: exit code 1"),
        ("```console\n$ cat >script <<END\nexit 5\nEND\n$ sh \\\n  script\n```\n", "exit code 5"),
        ("```console\nfalse\n```\n", "begins with a prompt"),
        ("```bash\nfalse\n```\n", "call the language"),
        ("<!-- skip -->\n```sh\nfalse\n```\n", "unknown marker"),
        ("<!-- not run -->\n```sh\nfalse\n```\n", "needs a value"),
    ],
)
def test_a_wrong_page_fails(text, complaint, tmp_path):
    (tmp_path / "page.md").write_text(text)
    with pytest.raises(AssertionError, match=complaint):
        run_page(read_page(tmp_path / "page.md"), tmp_path)


def test_quoted_output_may_differ_in_numbers_digests_and_wrapping():
    assert is_quoted(
        "entry 17 has root a1dadeae… and is verified", "entry 4 has root 0f9e8d7c6b5a…\n  and is verified."
    )
    assert not is_quoted("entry 17 is verified", "entry 17 is not verified")
