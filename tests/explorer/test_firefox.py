"""Search, a model's page and the file check in Firefox, whose cryptography, streams and workers are not Chromium's."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from explorer.browser import Host, host
from explorer.firefox import ENTER, Firefox, launch_firefox
from explorer.published_folders import make_published
from explorer.sites import MODEL
from support.audit_ledger import LAB

pytestmark = pytest.mark.xdist_group("browser")


@pytest.fixture(scope="module")
def firefox(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Firefox]:
    with launch_firefox(tmp_path_factory.mktemp("profile")) as launched:
        yield launched


def test_a_search_leads_to_the_models_page(firefox: Firefox, site: Host) -> None:
    assert firefox.open(site.address) == "checked"
    assert firefox.enter("main input[type=search]", f"tuned{ENTER}") == "checked"
    assert firefox.follow("tuned") == "checked"
    assert firefox.read("main h1") == ["tuned"]
    assert "corpus" in firefox.read(".summary .value")[0]
    assert {"base", "corpus"} <= set(firefox.read(".family a"))


def test_an_altered_log_shows_nothing(firefox: Firefox, site: Host) -> None:
    site.changed["tile/1/000.p/16"] = bytes(16 * 32)
    assert firefox.open(site.address, MODEL) == "contradicts"
    assert not any(firefox.read("main [data-verified]"))


def check_files(firefox: Firefox, address: str, folder: Path) -> dict[str, str]:
    """Choose the files of a folder, and return the result of each."""
    firefox.open(address, "file")
    assert firefox.enter(".drop input[multiple]", "\n".join(map(str, folder.iterdir()))) == "checked"
    names = firefox.read(".file-table tbody td:first-child code, .file-table tbody th code")
    return dict(zip(names, firefox.read(".file-table tbody tr > :nth-child(2)"), strict=True))


def test_the_file_check_tells_a_release_from_a_changed_copy(firefox: Firefox, tmp_path: Path) -> None:
    published = make_published(tmp_path)
    folder = published.folders / "pytorch"
    with host(published.site) as served:
        results = check_files(firefox, served.address, folder)
        assert results == {file.name: "Same" for file in folder.iterdir()}
        assert LAB in firefox.read("[data-verdict=same] h2")[0]

        (folder / "config.json").write_text("changed")
        assert check_files(firefox, served.address, folder) == results | {"config.json": "Changed"}
        assert LAB in firefox.read("[data-verdict=differs] h2")[0]
