"""The explorer gives the answer of ``glasslog model assess`` in each case of the cold read (answer.md, AN1 to AN8)."""

from explorer.assessed_pages import flatten_answer
from explorer.javascript import ask
from glasslog_reader.mirror.verified_copy import VerifiedCopy
from glasslog_reader.sources.static_tiles import TilesFolder
from support.audit_ledger import OTHER_LAB
from verdict.answer_cases import CASES, Case, assess, of_story, release_anothers_model


def make_request(folder, root):
    _, epochs = VerifiedCopy(TilesFolder(folder / "site")).read_epochs()
    return {
        "folder": str(folder / "site"),
        "policy": (folder / "policy").read_text(),
        "genesis": epochs[0].members.genesis_hash.hex(),
        "questions": [("answer", root)],
    }


def test_the_explorer_gives_the_same_answer_in_each_case(tmp_path):
    expected, requests = {}, []
    for number, (name, case) in enumerate(CASES.items()):
        folder = tmp_path / str(number)
        assessed = assess(case, folder, "--json").json
        expected[name] = flatten_answer(assessed["answer"])
        requests.append(make_request(folder, assessed["content_root"]))
    replies = ask("claims", {"logs": requests})["logs"]
    assert {name: flatten_answer(reply["told"]) for name, [reply] in zip(CASES, replies, strict=True)} == expected


def test_the_explorer_gives_the_same_answer_for_a_release_of_anothers_withdrawn_model(tmp_path):
    case = Case(of_story("one", release_anothers_model), "", {})
    assessed = assess(case, tmp_path, "--json", "--publisher", OTHER_LAB).json
    root = assessed["content_root"]
    request = make_request(tmp_path, root) | {"questions": [("model", f"{root}/{OTHER_LAB}")]}
    [[reply]] = ask("claims", {"logs": [request]})["logs"]
    assert flatten_answer(reply["told"]["answer"]) == flatten_answer(assessed["answer"])
