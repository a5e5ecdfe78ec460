"""A pytest plugin with one running testnet per worker, for all tests that neither kill nor reconfigure nodes.

The fixture ``shared_network`` has four validators and two labs. The first two validators relay for publishers.
Any other tests may have used it before, so a test has to follow these rules:

- Do not assume an empty log, or absolute indexes or sizes.
- Use release names, weights, datasets and statements of your own (``test_label``, ``make_own_statement``). The log
  links identical content, and a withdrawal affects everything that is linked.
- Admit your own publishers, with ``Machine.admitted``.
- Do not stop, suspend or compromise a member, and do not change the files in the network's folder.
- Leave no audit finding that another test looks for, and do not add hundreds of heights or megabytes of entries.

A test that cannot follow them starts its own network with ``run_testnet``, and says why in a comment.

Even an idle network uses processor time and memory. The files that use it therefore run first, and a worker stops its
network when it moves on to other files.
"""

from __future__ import annotations

from collections.abc import Generator
from contextlib import ExitStack
from hashlib import sha256
from pathlib import Path

import pytest

from glasslog.encoding.statement import STATEMENT_TYPE, Statement
from glasslog_trials.testnet import Testnet as Network


class SharedNetwork:
    """This worker's network, which outlives the test file that started it."""

    def __init__(self) -> None:
        self.files: set[Path] = set()
        self.network: Network | None = None
        self.is_stuck = False
        self._stack = ExitStack()

    def start(self, folders: pytest.TempPathFactory) -> Network:
        # Imported late: every pytest run loads this plugin, and most need neither a network nor the command line.
        from support.running_testnet import run_testnet

        if self.network is None:
            # A testnet has relays only if it is created with a publisher.
            self.network = self._stack.enter_context(
                run_testnet(folders.mktemp("shared") / "net", labs=2, publishers=1)
            )
        return self.network

    def wait_until_idle(self) -> None:
        """Let earlier tests' submissions reach every node, so that the log changes only through the next test."""
        if self.network is None:
            return
        from support.running_testnet import wait_until_idle

        # After one timeout, the file's remaining tests fail at once instead of waiting as long again.
        assert not self.is_stuck, f"the shared network in {self.network.folder} has stopped making progress"
        self.is_stuck = True
        wait_until_idle(self.network)
        self.is_stuck = False

    def stop(self) -> None:
        self.network, self.is_stuck = None, False
        self._stack.close()


SHARED = pytest.StashKey[SharedNetwork]()


@pytest.fixture(scope="module")
def shared_network(pytestconfig: pytest.Config, tmp_path_factory: pytest.TempPathFactory) -> Network:
    """This worker's network. The scope is the module only so that the network can be stopped between two files."""
    return pytestconfig.stash[SHARED].start(tmp_path_factory)


@pytest.fixture
def test_label(request: pytest.FixtureRequest) -> str:
    """A short word that differs from test to test. It is valid as a release name and as a publisher's label."""
    return f"test-{sha256(request.node.nodeid.encode()).hexdigest()[:10]}"


def make_own_statement(name: str) -> Statement:
    """Return a statement without any meaning for audits. Each name gives a different subject."""
    return {
        "_type": STATEMENT_TYPE,
        "subject": [{"name": name, "digest": {"sha256": sha256(name.encode()).digest()}}],
        "predicateType": "urn:glasslog:test:step:v1",
        "predicate": {"note": name},
    }


def find_network_files(items: list[pytest.Item]) -> set[Path]:
    return {item.path for item in items if "shared_network" in getattr(item, "fixturenames", ())}


def pytest_configure(config: pytest.Config) -> None:
    config.stash[SHARED] = shared = SharedNetwork()
    config.add_cleanup(shared.stop)  # for an interrupted run


@pytest.hookimpl(trylast=True)  # after other plugins have selected and ordered the tests
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Move the files that use the network to the front, so that each worker starts it only once."""
    files = find_network_files(items)
    config.stash[SHARED].files = files
    items.sort(key=lambda item: item.path not in files)


@pytest.hookimpl(tryfirst=True)  # after the fixtures, before the test itself
def pytest_runtest_call(item: pytest.Item) -> None:
    item.config.stash[SHARED].wait_until_idle()


@pytest.hookimpl(wrapper=True)
def pytest_runtest_teardown(item: pytest.Item, nextitem: pytest.Item | None) -> Generator[None]:
    """At the end of a file, stop the network unless the worker's next file can use it."""
    try:
        return (yield)
    finally:
        shared = item.config.stash[SHARED]
        if nextitem is None or (nextitem.path != item.path and (shared.is_stuck or nextitem.path not in shared.files)):
            shared.stop()
