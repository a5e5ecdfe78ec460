import pytest

from node.author_world import Office


@pytest.fixture
def office(tmp_path):
    opened = Office.new(tmp_path / "data")
    yield opened
    opened.close()
