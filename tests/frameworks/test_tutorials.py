"""The tutorials and guides that need PyTorch and a published model run as typed."""

from __future__ import annotations

import pytest

from support.manual import list_pages, run_page

pytestmark = pytest.mark.fork_server

pytest.importorskip("torch")
pytest.importorskip("transformers")


@pytest.mark.journey(cases=["README"])
@pytest.mark.parametrize("page", [page for page in list_pages() if "frameworks" in page.needs], ids=lambda p: p.name)
def test_page_works_as_typed(page, tmp_path):
    run_page(page, tmp_path)
