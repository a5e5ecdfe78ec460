"""`pin`, and `withdraw` of pins, against a running network and a local stand-in for the Hub."""

import hashlib
import json
import shlex
import shutil
from importlib import import_module
from pathlib import Path

import pytest

import glasslog
from glasslog.encoding.statement import from_json, to_json
from glasslog.predicates.training import TrainingRun
from glasslog_api.parts import model_cards
from glasslog_api.pin import relatives
from glasslog_api.pin.dialogue import holding_dialogue
from glasslog_api.pin.renames import Renames
from glasslog_api.publish import stage_discovery
from glasslog_api.publish.submission import IN_THE_LOG, LogSession
from glasslog_artifacts.files.locations import resolve
from glasslog_host.errors import OperatingError
from glasslog_lab.recorder import Memory, Recorder
from glasslog_reader.log_view import open_lookup
from support.command_line import run_cli
from support.fingerprint_models import draw, make_model, save, tune
from support.hub_server import serve_hub
from support.monitored_log import withdraw
from support.pinning_labs import WEIGHTS, Pins, card, judge, predicate, publish
from support.ports import free_ports
from support.published_models import LAB, OTHER, count_entries, make_tensors, node_of, write_files
from support.running_publishers import Machine
from support.running_testnet import wait_until_idle
from support.single_operator import OPERATOR, init_log
from support.waiting import wait_until
from support.web_server import Reply
from support.weights_files import make_gguf, make_safetensors, onnx_of
from verdict.log_writer import spoil

pytestmark = [pytest.mark.journey, pytest.mark.fork_server]


@pytest.fixture
def hub(tmp_path):
    yield from serve_hub(tmp_path / "hub-cache")


@pytest.fixture
def pins(hub, shared_network, test_label, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path / "config"))
    return Pins(hub, shared_network, test_label)


def changes(model):
    return [(each.name, each.change) for each in model.changes]


def snapshot(pins, commit):
    return pins.hub.cache / f"models--{pins.label}--model" / "snapshots" / commit


def test_a_pin_has_exactly_the_commits_files_and_is_logged_once(pins):
    commit = pins.push(files={"README.md": card(base="old-base")})
    pins.push("base")
    pins.hub.renamed |= {"old-base": f"{pins.label}/base", "old-name": f"{pins.label}/model"}
    write_files(snapshot(pins, commit), {"stray.py": "import os"})
    notes = []
    (model,) = pins.pin_all("hf://old-name", on_note=lambda line: notes.append((line, [*pins.hub.downloads]))).models
    pinned = predicate(model)
    assert (pinned["source"], pinned["commit"], pinned["revision"]) == (pins.url(), commit, "main")
    assert [file["name"] for file in pinned["files"]] == ["README.md", "config.json", WEIGHTS]
    assert (model.card_license, model.card_base_models) == ("Apache-2.0", (pins.url("base"),))
    assert "; downloading 6" in notes[0][0]
    assert notes[0][1] == []

    shutil.rmtree(pins.hub.cache)
    pins.hub.downloads.clear()
    with pins.logging_nothing():
        assert pins.pin().log_index == model.log_index
        assert pins.pin(f"model@{commit}").outcome == "unchanged"
    assert WEIGHTS not in pins.hub.downloads


def test_a_moved_branch_is_listed_and_pinned_only_with_update(pins):
    first = pins.push(files={"old.txt": b"1"})
    pins.pin()
    second = pins.push(files={"config.json": b'{"a": 1}', "new.txt": b"2"})
    with pins.logging_nothing():
        output = pins.run("pin", pins.url(), status=3)
    assert f"main moved from commit {first[:12]} to {second[:12]}" in output
    assert "changed 'config.json' added 'new.txt' removed 'old.txt'" in output
    updated = pins.pin(update=True)
    assert (updated.outcome, updated.commit, updated.previous_commit) == ("pinned", second, first)


@pytest.mark.parametrize("name", [WEIGHTS, "config.json"])
def test_other_bytes_under_the_same_commit_are_found_although_the_cache_has_the_old_ones(pins, name):
    commit = pins.push()
    pins.pin()
    pytest.importorskip("huggingface_hub").snapshot_download(f"{pins.label}/model")  # this caches the listing
    pins.substitute(commit, name, pins.weights("other") if name == WEIGHTS else b"[]")
    with pins.logging_nothing():
        output = pins.run("pin", pins.url(), "--update", "--again", status=1)
        assert "PIN-05 the Hub serves other files under commit" in output
        assert f"changed '{name}'" in output
        pins.push(seed="next")
        assert pins.pin(update=True).outcome == "changed"  # a moved branch does not hide it


def test_a_deleted_gated_or_unreachable_repository_keeps_its_pin(pins):
    pins.push()
    index = pins.pin().log_index
    pins.hub.gated.add(f"{pins.label}/model")
    gated = pins.pin()
    assert (gated.outcome, gated.problem.code, gated.log_index) == ("unavailable", "LOCATION-03", index)
    pins.hub.revisions.clear()
    with pins.logging_nothing():
        output = pins.run("pin", pins.url(), status=3)
    assert "does not exist on the Hub, or is private" in output
    assert "the pin stays" in output
    for settings in ({"HF_ENDPOINT": f"http://127.0.0.1:{free_ports(1)[0]}"}, {"HF_HUB_OFFLINE": True}):
        pins.hub.configure(**settings)
        failed = pins.pin(lab=1)
        assert (failed.outcome, failed.problem.code) == ("failed", "LOCATION-04")


def list_evidence(model, name):
    return [each for each in predicate(model).get("evidence", ()) if each["name"] == name]


def test_a_pin_records_the_short_and_former_names_that_the_hub_redirects_to_it(pins):
    for name in ("short", "taken", "other", "first"):
        pins.push(name)
    pins.hub.renamed |= {"short": f"{pins.label}/short", "taken": f"{pins.label}/other"}
    assert [each["uri"] for each in list_evidence(pins.pin("short"), "former name")] == ["hf://short"]
    assert list_evidence(pins.pin("taken"), "former name") == []

    pins.hub.statuses["first"] = 400
    assert list_evidence(pins.pin("first"), "former name") == []
    pins.hub.renamed[f"{pins.label}/first"] = f"{pins.label}/second"
    pins.push("second")
    assert [each["uri"] for each in list_evidence(pins.pin("second"), "former name")] == [pins.url("first")]


def test_a_pin_records_its_references_with_their_present_names_and_no_path(pins):
    pins.push("code")
    pins.hub.renamed["old/code"] = f"{pins.label}/code"
    pins.hub.private.add(f"{pins.label}/code")
    files = {"config.json": b'{"auto_map": {"AutoModel": "old/code--toy.Toy"}}'}
    pins.push(files=files | {"sentence_bert_config.json": b'{"tokenizer_name_or_path": "/home/me/tokenizer"}'})
    with holding_dialogue(lambda _question: True):
        model = pins.pin()
    code = {"file": "config.json", "field": "auto_map", "weights": False, "otherSources": [pins.url("code")]}
    path = {"file": "sentence_bert_config.json", "field": "tokenizer_name_or_path", "weights": False}
    recorded = [(each.get("uri"), each["annotations"]) for each in list_evidence(model, "loader reference")]
    assert recorded == [("hf://old/code", code), (None, path)]
    assert any("private repository hf://old/code" in note for note in model.notes)


def list_advised_pins(model):
    """Return the words of each `pin` command that a model's notes suggest."""
    commands = (shlex.split(text) for note in model.notes for text in note.split("`")[1::2])
    return [words[1:] for words in commands if words[1:2] == ["pin"]]


@pytest.mark.extended
@pytest.mark.parametrize("missing", ["short name", "present name", "reference"])
def test_an_unchanged_pin_advises_a_command_that_records_what_it_lacks(pins, monkeypatch, missing):
    config = b'{"auto_map": {"AutoModel": "org/code--toy.Toy"}}' if missing == "reference" else b"{}"
    name, include = f"tiny-{pins.label}", ["*.json", WEIGHTS]
    commit = pins.push(name, {"config.json": config})
    with monkeypatch.context() as patch:  # as before release 0.6.0
        patch.setattr(Renames, "add_references", lambda self, pin, *_: pin)
        pins.pin(name, include=include, description="first")
    repository, expected = f"{pins.label}/{name}", [("loader reference", "hf://org/code")]
    if missing == "short name":
        pins.hub.renamed[name], expected = repository, [("former name", f"hf://{name}")]
    elif missing == "present name":
        pins.hub.renamed[repository], expected = f"{pins.label}/new", [("former name", pins.url(name))]
        pins.hub.revisions[f"{pins.label}/new"] = pins.hub.revisions.pop(repository)

    with pins.logging_nothing():
        unchanged = pins.pin(name, include=include)
    (words,) = list_advised_pins(unchanged)
    assert unchanged.outcome == "unchanged"
    (model,) = run_cli(
        *words, "--no-fingerprint", "--json", "--node", node_of(pins.network), "--policy", pins.network.policy_path
    ).json["models"]
    recorded = model["statement"]["predicate"]
    assert (recorded["commit"], recorded["revision"], recorded["include"]) == (commit, "main", include)
    assert [(each["name"], each["uri"]) for each in recorded["evidence"] if "uri" in each] == expected
    wait_until_idle(pins.network)
    again = pins.pin(name, include=include)
    assert (again.outcome, list_advised_pins(again)) == ("unchanged", [])


@pytest.mark.extended
def test_what_was_pinned_needs_no_further_request_under_any_of_its_names(pins):
    commit = pins.push()
    pins.hub.renamed |= dict.fromkeys(("old/name", "older/name"), f"{pins.label}/model")
    pins.hub.troubles = {part: [Reply(429, headers={"Retry-After": "2"})] for part in ("/revision/", "/tree/")}
    assert [each.outcome for each in pins.pin_all(["hf://old/name", "hf://older/name"]).models] == [
        "pinned",
        "unchanged",
    ]
    assert sorted(pins.hub.downloads) == sorted(pins.hub.commits[commit])
    pins.hub.requests.clear()
    for source in (pins.url(), "hf://old/name", "hf://older/name", "hf://OLD/Name"):
        folder = resolve(f"{source}@{commit}").path
        assert {path.name: path.read_bytes() for path in folder.iterdir()} == pins.hub.commits[commit]
    assert (pins.hub.requests, list(pins.hub.cache.glob("*/refs/*"))) == ([], [])
    assert pins.withdraw(f"model:{commit[:8]}").version == commit


def test_a_rejected_token_says_nothing_about_a_repository_or_its_base(pins, monkeypatch):
    pins.push(files={"README.md": card(base="org/base")})
    monkeypatch.setenv("HF_TOKEN", "expired")
    pins.hub.patch.setattr("huggingface_hub.constants.HF_HUB_DISABLE_IMPLICIT_TOKEN", False)
    for repository in ("org/base", f"{pins.label}/model"):
        pins.hub.troubles = {repository: [Reply(401)]}
        failed = pins.pin()
        assert (failed.outcome, "HF_TOKEN" in failed.problem.fact) == ("failed", True)
        assert pins.pin().log_index is not None


def test_a_repository_with_sha256_object_ids_is_unsupported_and_not_corrupt(pins):
    pins.hub.commits["a" * 64] = pins.hub.commits[pins.push()]
    pins.hub.revisions[f"{pins.label}/model"] |= dict.fromkeys(("main", "a" * 64), "a" * 64)
    failed = pins.pin()
    assert (failed.outcome, failed.problem.code, pins.hub.downloads) == ("failed", "LOCATION-01", [])
    download, pin = (shlex.split(command)[1:] for command in failed.problem.next_step.split("`")[1::2])
    import_module("huggingface_hub.cli.hf").app(download, standalone_mode=False)
    pins.run(*pin, "--dry-run")


def test_two_observers_confirm_each_other_or_disagree(pins, tmp_path):
    pins.push("agreed")
    commit = pins.push()
    pins.pin_all([pins.url("agreed"), pins.url()])
    pins.hub.configure(HF_HUB_CACHE=str(tmp_path / "second-cache"))
    pins.substitute(commit, WEIGHTS, pins.weights("for the second observer"))
    agreed, disputed = pins.pin_all([pins.url("agreed"), pins.url()], lab=1).models
    assert (agreed.confirmed_by, agreed.warnings) == ((LAB,), ())
    assert (disputed.outcome, disputed.confirmed_by) == ("pinned", ())
    assert [warning.code for warning in disputed.warnings] == ["pins-disagree"]
    assert pins.pin("agreed").confirmed_by == (OTHER,)


@pytest.mark.parametrize("name", [WEIGHTS, "config.json"])
def test_a_poisoned_cache_or_download_is_not_pinned(pins, name):
    commit = pins.push()
    other = pins.weights("poison") if name == WEIGHTS else b"[]"
    with pins.logging_nothing():
        pins.hub.substituted[name] = other
        assert pins.pin().problem.code == "PIN-04"
        pins.hub.substituted.clear()
        assert (snapshot(pins, commit) / name).read_bytes() == other
        assert "PIN-03 the local cache's copy" in pins.run("pin", pins.url(), status=1)


def test_one_failing_model_does_not_lose_the_others(pins):
    pins.push("first")
    pins.push("last")
    counts = []
    urls = [pins.url(name) for name in ("first", "absent", "last")]
    result = pins.pin_all(urls, on_result=lambda _: counts.append(count_entries(pins.network)))
    assert [model.outcome for model in result.models] == ["pinned", "failed", "pinned"]
    assert (result.status, counts[2] - counts[0]) == (2, 1)


def test_a_watch_never_undoes_a_withdrawal(pins):
    pins.push()
    pins.push("copy", seed="model")
    pins.pin()
    withdrawn = pins.withdraw()
    with pins.logging_nothing():
        assert not pins.withdraw().is_new
        assert "PIN-07" in pins.run("pin", pins.url(), "--update", status=1)
        assert pins.pin(include="config.json").outcome == "withdrawn"
        assert pins.pin("copy").outcome == "withdrawn"
        pins.push(files={"README.md": card("mit")})
        assert pins.pin().outcome == "moved"
        assert pins.pin(update=True).outcome == "withdrawn"
    assert "overrides" in predicate(pins.pin(again=True))
    assert pins.pin().outcome == "unchanged"
    assert pins.withdraw(reason="error").log_index > withdrawn.log_index
    assert pins.pin().outcome == "withdrawn"
    assert pins.pin(again=True).outcome == "pinned"


def test_each_commit_of_withdrawn_weights_needs_its_own_override(pins):
    good = pins.push(files={"chat_template.jinja": b"good"})
    pins.pin()
    bad = pins.push(files={"chat_template.jinja": b"bad"})
    pins.pin(update=True)
    pins.withdraw(f"model@{bad}")
    assert pins.pin(f"model@{good}", again=True).outcome == "pinned"
    pins.push(files={"chat_template.jinja": b"bad", "notes.txt": b"new"})
    with pins.logging_nothing():
        assert pins.pin(f"model@{bad}").outcome == pins.pin(update=True).outcome == "withdrawn"
    assert "overrides" in predicate(pins.pin(f"model@{bad}", again=True))


def test_only_again_ends_a_withdrawal_that_cannot_be_read(pins):
    pins.push()
    logged = from_json(json.dumps(pins.pin().statement))
    Path("recall.json").write_text(to_json(spoil(withdraw(logged), "v2")))
    submitted = run_cli("log", "submit", "recall.json", "--as-is", "--node", pins.options()["node"])
    assert submitted.returncode == 0, submitted
    wait_until(lambda: judge(pins, "model") == ["unreadable-withdrawal"])
    with pins.logging_nothing():
        assert pins.pin().outcome == "withdrawn"
    assert "overrides" in predicate(pins.pin(again=True))
    assert (judge(pins, "model"), pins.pin().outcome) == ([], "unchanged")


def test_withdraw_takes_one_commit_or_all_and_lists_what_was_made_from_them(pins):
    first = pins.push()
    pins.pin()
    second = pins.push(seed="second")
    pins.pin(update=True)
    pins.push("child", {"README.md": card(base=f"{pins.label}/model")})
    pins.pin("child")
    write_files(Path("tuned"), {WEIGHTS: pins.weights("tuned")})
    publish(pins, base=f"{pins.url()}@{second}")
    one = pins.withdraw(f"model@{first[:7]}", "superseded", superseded_by=f"{pins.url()}@{second}")
    assert (one.pins, one.still_valid) == ((f"{pins.url()}@{first}",), (f"{pins.url()}@{second}",))
    for word, code in [("model@main", "WITHDRAW-01"), ("model@0000000", "WITHDRAW-02"), ("absent", "WITHDRAW-02")]:
        assert code in pins.run("withdraw", pins.url(word), "--reason", "safety", "--yes", status=2)
    output = pins.run("withdraw", pins.url(), "--reason", "safety", "--yes")
    assert f"applies to {pins.url()}@{second[:12]} used by {pins.url('child')}@" in output
    assert f"used by {pins.label}@1 by {LAB}" in output
    assert [warning.code for warning in pins.pin("child").warnings] == ["source-withdrawn"]


def test_a_release_whose_name_is_a_uri_is_still_withdrawn(pins):
    write_files(Path("tuned"), {WEIGHTS: pins.weights("tuned")})
    publish(pins, name=f"{pins.url()}@1")
    assert pins.withdraw("model@1").releases == (f"{pins.url()}@1",)


def test_attest_withdrawal_ends_a_pin(pins):
    pins.push()
    target = pins.pin().log_index
    words = ("--target", target, "--reason", "rights", "--since", "2026-01-01", "--node", node_of(pins.network))
    outcome = run_cli("attest", "withdrawal", *words, "--wait")
    assert outcome.returncode == 0, outcome
    assert pins.pin().outcome == "withdrawn"


def test_a_publisher_pins_watches_and_withdraws_through_its_sponsor(pins, tmp_path):
    team = Machine.admitted(tmp_path / "team", pins.network, pins.label)
    pins.push("kept")
    pins.push()
    team.run("pin", pins.url("kept"), pins.url(), "--include", "*.safetensors")
    pins.push(seed="second")

    def watch(*options, status=0):
        return [each["outcome"] for each in team.run("pin", "--all", "--json", *options, status=status).json["models"]]

    assert watch(status=3) == ["unchanged", "moved"]
    assert watch("--update") == ["unchanged", "pinned"]
    assert watch() == ["unchanged"] * 3
    head = pins.hub.revisions[f"{pins.label}/model"]["main"]
    team.run("withdraw", f"{pins.url()}@{head}", "--reason", "safety", "--yes")
    assert watch("--update") == ["unchanged"] * 2


def test_relatives_are_reported_with_what_the_cards_declare(pins, tmp_path, monkeypatch):
    seed = int.from_bytes(hashlib.sha256(pins.label.encode()).digest()[:4])
    base, declaring = make_model(seed), card(base=f"{pins.label}/base")
    for name, weights, text in [
        ("base", base, card()),
        ("child", tune(base, 1, 0.2), declaring),
        ("sibling", tune(base, 2, 0.2), declaring),
        ("silent", tune(base, 3, 0.2), card()),
        ("unrelated", make_model(seed + 1), declaring),
    ]:
        pins.push(name, {WEIGHTS: save(tmp_path / "weights", weights).read_bytes(), "README.md": text})
    pins.pin("child", lab=1, fingerprint=True)
    urls = [pins.url(name) for name in ("base", "sibling", "silent", "unrelated")]
    models = pins.pin_all(urls, fingerprint=True, dry_run=True).models
    assert [{each.name.partition("/")[2]: each.declared for each in model.relatives} for model in models] == [
        {"child": "directly"},
        {"base": "directly", "child": "indirectly"},
        {"base": "no", "child": "no", "sibling": "no"},
        {},
    ]
    assert len(predicate(models[2])["similar"]) == 3
    monkeypatch.setattr(relatives, "BUNDLES_MAX", 0)
    assert "compared only with the newest" in pins.run("pin", pins.url("base"), "--dry-run")


@pytest.mark.extended
def test_relatives_of_several_shapes_are_found_and_linked_by_a_card_without_a_fingerprint(pins, tmp_path, monkeypatch):
    seed = int.from_bytes(hashlib.sha256(pins.label.encode()).digest()[:4])
    base, wide = make_model(seed), {f"layers.{at}.weight": draw(seed + at, 192, 320) for at in range(8)}
    for name, weights, text in [
        ("base", base, card()),
        ("wide", wide, card()),
        ("transposed", {key: matrix.T for key, matrix in base.items()}, card(base=f"{pins.label}/between")),
        ("wide-copy", wide, card()),
    ]:
        pins.push(name, {WEIGHTS: save(tmp_path / "weights", weights).read_bytes(), "README.md": text})
    pins.push("between", {"README.md": card(base=f"{pins.label}/base")})
    pins.pin("between")
    pins.pin_all([pins.url("base"), pins.url("wide")], fingerprint=True)

    models = pins.pin_all([pins.url("transposed"), pins.url("wide-copy")], fingerprint=True, dry_run=True).models

    assert [[(each.source, each.declared) for each in model.relatives] for model in models] == [
        [(pins.url("base"), "indirectly")],
        [(pins.url("wide"), "no")],
    ]

    monkeypatch.setattr(relatives, "FINGERPRINTS_MAX", 1)  # the first model's relatives must not use up the limit
    models = pins.pin_all([pins.url("transposed"), pins.url("wide-copy")], fingerprint=True, dry_run=True).models
    assert [each.source for each in models[1].relatives] == [pins.url("wide")]


@pytest.mark.extended
@pytest.mark.parametrize(
    ("files", "expected", "main"),
    [
        ({"model.onnx": onnx_of}, "onnx", None),
        ({"small.gguf": make_gguf, "other.gguf": make_gguf}, "gguf", "other.gguf"),
        ({WEIGHTS: lambda _: b"\xff" * 100}, "files", None),
        ({"voice.dat": lambda _: b"no tensors"}, "files", None),
    ],
)
def test_any_repository_can_be_pinned(pins, files, expected, main):
    pins.push(files={WEIGHTS: None} | {name: write(make_tensors(name)) for name, write in files.items()})
    pinned = predicate(pins.pin(dry_run=True, fingerprint=True))
    assert (pinned["format"], "contentRoot" in pinned) == (expected, expected != "files")
    cited = [each["name"] for each in pinned.get("evidence", []) if each.get("annotations") != {"role": "variant"}]
    assert cited == ([main] if main else [])


@pytest.mark.extended
def test_a_manifest_replaces_a_long_file_list(pins):
    commit = pins.push(files={f"{'long' * 50}/{'name' * 50}-{number}.txt": b"%d" % number for number in range(110)})
    assert "manifest" in predicate(pins.pin())
    assert pins.pin().outcome == "unchanged"
    pins.substitute(commit, "config.json", b"[]")
    assert pins.pin().outcome == "changed"


def test_a_folder_is_pinned_under_its_source_and_its_path_stays_private(pins):
    source = f"https://models.example/{pins.label}"
    write_files(Path("private-folder"), {WEIGHTS: pins.weights("local"), "README.md": card("mit"), "notes.txt": "1"})

    def pin(**options):
        return pins.pin_all("private-folder", source=source, include=["*.safetensors", "*.txt"], **options).models[0]

    model = pin()
    assert "private-folder" not in str(model.statement)
    assert (model.card_license, model.files, pin().outcome) == ("MIT", 2, "unchanged")
    write_files(Path("private-folder"), {"notes.txt": "2"})
    assert changes(pin()) == [("notes.txt", "changed")]
    assert pin(update=True).outcome == "pinned"
    assert glasslog.withdraw(source, reason="superseded", **pins.options()).pins == (source,)
    assert pin(update=True).outcome == "withdrawn"


def test_a_run_that_is_killed_after_sending_logs_nothing_twice(pins, monkeypatch):
    pins.push(files={"README.md": card(base="old-base")})
    pins.push("base")
    before = count_entries(pins.network)

    def kill(*_):
        raise KeyboardInterrupt

    with monkeypatch.context() as patch, pytest.raises(KeyboardInterrupt):  # noqa: PT012  the patch must end too
        patch.setattr(LogSession, "_wait", kill)
        pins.pin()
    pins.hub.renamed["old-base"] = f"{pins.label}/base"  # so the second statement differs from the first
    assert pins.pin().outcome in ("pinned", "unchanged")
    wait_until_idle(pins.network)
    assert count_entries(pins.network) == before + 1


def test_a_base_is_cited_with_its_card(pins):
    pins.push(files={"README.md": card("cc-by-nc-4.0", "org/grandparent")})
    write_files(Path("tuned"), {WEIGHTS: pins.weights("tuned")})
    (base,) = publish(pins, base=pins.url()).attestations[0].statement["predicate"]["baseModel"]
    assert base["annotations"] == {"cardLicense": "CC-BY-NC-4.0", "cardBaseModels": ["hf://org/grandparent"]}
    cached = snapshot(pins, pins.hub.revisions[f"{pins.label}/model"]["main"])
    assert not (cached / "README.md").exists(), "a pin that leaves out the card would refuse this snapshot"
    pins.hub.configure(HF_HUB_OFFLINE=True)
    with pins.logging_nothing():
        publish(pins, base=pins.url())


@pytest.mark.parametrize("has_run", [False, True])
def test_a_version_that_was_published_without_the_bases_card_stays_published(pins, monkeypatch, has_run):
    start = make_tensors(f"{pins.label}/model")
    pins.push()
    tuned = make_tensors(f"{pins.label}/tuned")
    write_files(Path("tuned"), {WEIGHTS: make_safetensors(tuned)})
    if has_run:
        first, last = ([Memory(name, *given) for name, given in each.items()] for each in (start, tuned))
        recorder = Recorder("glasslog-records", pins.label).begin(first)
        recorder.step(last)
        recorder.close()
    options = {"base": pins.url(), "run": "glasslog-records" if has_run else False}
    with monkeypatch.context() as patch:
        cite = model_cards.cite_hub_base
        patch.setattr(stage_discovery, "cite_hub_base", lambda *given: model_cards.drop_card(cite(*given)))
        earlier = publish(pins, **options)
    assert "cardLicense" not in str(earlier.to_dict())
    with pins.logging_nothing():
        assert [each.id for each in publish(pins, **options).attestations] == [each.id for each in earlier.attestations]
    if has_run:
        later = publish(pins, **options, name=f"{pins.label}@2")
        assert [each.kind for each in later.attestations if each.is_new] == ["model", "release"]
        assert later.attestations[0].id == earlier.attestations[0].id  # the run
        words = ("glasslog-records", "--parent", pins.url(), "--node", node_of(pins.network), "--wait")
        assert run_cli("attest", "run", *words).returncode == 0
        with open_lookup(node_of(pins.network), None) as lookup:
            runs = lookup.find_named(pins.label, types=[TrainingRun], author=LAB)
        assert {run.id.hex() for run in runs} == {earlier.attestations[0].id}
    glasslog.withdraw(f"{pins.label}@1", reason="error", **pins.options())
    with pytest.raises(glasslog.OperatingError, match="withdrew exactly this release"):
        publish(pins, **options)


def test_an_operator_pins_and_withdraws_without_options_or_a_daemon(hub, tmp_path):
    for name in ("first", "second"):
        hub.commit(f"org/{name}", {WEIGHTS: make_safetensors(make_tensors(name)), "README.md": card()})
    log, urls = init_log(tmp_path / "operator"), ("hf://org/first", "hf://org/second")
    with log.start("pin", *urls) as process:
        assert any("hf://org/second" in line for line in process.stdout)  # its size, so the first one is logged
        process.kill()
    assert log.run_json("pin", *urls)["models"][0]["outcome"] == "unchanged"
    assert [model["outcome"] for model in log.run_json("pin", "--all")["models"]] == ["unchanged"] * 2
    withdrawn = log.run_json("withdraw", "hf://org/second", "--reason", "safety", "--yes")
    assert (withdrawn["publisher"], len(withdrawn["statement"]["subject"])) == (OPERATOR, 1)
    assert "Withdrawn: hf://org/second" in log.run("pin", *urls, status=1)


@pytest.mark.extended
def test_the_advice_for_a_pin_without_weights_works_as_typed(pins):
    pins.push()
    pins.pin(include="*.json")
    options = {"pinned_by": LAB, "policy": pins.network.policy_path, "log": node_of(pins.network)}
    with pytest.raises(glasslog.VerificationError) as refused:
        glasslog.verify(pins.url(), **options)
    (reason,) = refused.value.reasons
    assert reason.code == "file-missing"
    pins.run(*shlex.split(reason.next_step.split("`")[1])[1:])
    assert (glasslog.verify(pins.url(), **options).path / WEIGHTS).exists()


def test_an_error_after_the_submission_says_that_the_pin_is_logged(pins, monkeypatch):
    def fail(*_given):
        raise OperatingError("LOOKUP-02", "the connection was lost")

    pins.push()
    with monkeypatch.context() as patch:
        patch.setattr(LogSession, "await_witnesses", fail)
        assert pins.pin().problem.fact.startswith(IN_THE_LOG)
    assert pins.pin().outcome == "unchanged"
