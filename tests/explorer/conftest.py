"""One browser and one site for each file of tests."""

from __future__ import annotations

from collections.abc import Iterator

import pytest
from playwright.sync_api import Browser

from explorer.browser import Host, Reader, host, launch, read
from explorer.sites import lengthen, tell, write_site
from support.claims_ledger import Story


@pytest.fixture(scope="module")
def browser() -> Iterator[Browser]:
    with launch() as launched:
        yield launched


@pytest.fixture
def reader(browser: Browser) -> Iterator[Reader]:
    with read(browser) as one:
        yield one


@pytest.fixture(scope="module")
def told() -> Story:
    return tell()


@pytest.fixture(scope="module")
def hosted(told: Story, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Host]:
    folder = tmp_path_factory.mktemp("site")
    lengthen(told.world, folder)
    with host(write_site(told.world, folder)) as served:
        yield served


@pytest.fixture
def site(hosted: Host) -> Host:
    hosted.changed.clear()
    hosted.asked.clear()
    hosted.fallback = None
    return hosted
