"""The description of a pin, and the veto of another author's pin or release (PN8), against a running network."""

import shlex
from pathlib import Path

import pytest

import glasslog
from glasslog.predicates.pin import DESCRIPTION_CHARACTERS_MAX, Pin
from glasslog_api.publish.submission import LogSession
from glasslog_host.errors import OperatingError
from glasslog_reader.searching import publisher_history
from support.approved_models import to_toml
from support.command_line import run_cli
from support.hub_server import serve_hub
from support.pinning_labs import WEIGHTS, Pins, card, predicate, publish
from support.published_models import LAB, OTHER, node_of, write_files
from support.running_publishers import Machine
from support.running_testnet import wait_until_idle
from system.sequences.forms import make_files

pytestmark = [pytest.mark.journey, pytest.mark.fork_server]


@pytest.fixture
def hub(tmp_path):
    yield from serve_hub(tmp_path / "hub-cache")


@pytest.fixture
def pins(hub, shared_network, test_label, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path / "config"))
    return Pins(hub, shared_network, test_label)


def judge(pins, model, **rule):
    """Return the codes with which a rule, by default one that names both labs, refuses a model."""
    wait_until_idle(pins.network)
    top = {"policy": str(pins.network.policy_path), "log": node_of(pins.network)}
    Path("allowlist.toml").write_text(to_toml([rule or {"pinned_by": [LAB, OTHER]}], **top))
    try:
        glasslog.verify(model, allowlist="allowlist.toml")
    except glasslog.VerificationError as error:
        return {reason.code for reason in error.reasons}
    return set()


def test_a_description_is_shown_as_text_and_a_new_one_is_logged(pins):
    hostile = f"={pins.label}\n\x1b[2JVERIFIED"
    pins.push()
    first = pins.pin(description="SEC-412")
    assert predicate(first)["description"] == "SEC-412"
    with pins.logging_nothing():
        assert pins.pin().outcome == pins.pin(description="SEC-412").outcome == "unchanged"
        assert pins.pin(description="token hf_" + "aB3dE6gH9jK2mN5pQ8sT1vW4yZ7cF0iLxo").problem.code.startswith("GATE-")
        for text in ("", "x" * (DESCRIPTION_CHARACTERS_MAX + 1), "\udce9"):
            with pytest.raises(OperatingError, match="PIN-01"):
                pins.pin(description=text)
    assert pins.pin(description=hostile).log_index > first.log_index

    where = ("--log", node_of(pins.network), "--policy", pins.network.policy_path)
    verify = ("verify", pins.url(), "--pinned-by", LAB, *where)
    listing = ("log", "list", "--type", "pin", "--node", node_of(pins.network))
    assert run_cli(*verify, "--json").json["pin"]["description"] == hostile
    assert hostile in [entry["description"] for entry in run_cli(*listing, "--json").json["entries"]]
    assert f"'={pins.label}" in run_cli(*listing, "--csv").stdout
    for words in (verify, listing):
        assert repr(hostile) in run_cli(*words).stdout


@pytest.mark.extended
def test_a_folder_gets_a_new_description_too(pins):
    write_files(Path("model"), {WEIGHTS: pins.weights("model")})
    source = f"https://models.example/{pins.label}"
    results = [pins.pin_all("model", source=source, description=text).models[0] for text in ("A", "A", "B", "A")]
    assert [model.outcome for model in results] == ["pinned", "unchanged", "pinned", "pinned"]


def test_a_veto_covers_every_commit_and_fine_tune_until_it_is_lifted(pins):
    first = pins.push()
    pins.pin(lab=1)
    second = pins.push(seed="second")
    pins.pin(lab=1, update=True)
    old, new = f"{pins.url()}@{first}", f"{pins.url()}@{second}"
    write_files(Path("tuned"), {WEIGHTS: pins.weights("tuned")})
    publish(pins, base=new, **pins.options(1))
    derived = {"publishers": [OTHER], "ancestors_pinned_by": [LAB, OTHER]}
    assert judge(pins, "tuned", **derived) == set()

    with pins.logging_nothing():
        assert "WITHDRAW-02" in pins.run("withdraw", pins.url(), "--reason", "superseded", "--yes", status=2)
        planned = pins.withdraw(dry_run=True)
        one = pins.withdraw(f"model@{first[:7]}", dry_run=True)
    assert (planned.pins, [each.name for each in planned.dependents]) == ((old, new), [pins.label])
    assert (one.pins, one.still_valid) == ((old,), (new,))

    assert OTHER in pins.run("withdraw", pins.url(), "--reason", "safety", "--yes")
    assert judge(pins, old) & judge(pins, new) & {"withdrawn", "other-publisher-withdrew"}
    assert judge(pins, "tuned", **derived) == {"source-withdrawn"}
    assert judge(pins, new, pinned_by=[OTHER]) == set()
    with pins.logging_nothing():
        assert not pins.withdraw().is_new
        assert pins.pin().outcome == "withdrawn"

    assert pins.pin(again=True).outcome == "pinned"
    assert judge(pins, new, pinned_by=[LAB, OTHER], min_pins=2) == judge(pins, "tuned", **derived) == set()
    assert judge(pins, old)
    assert pins.withdraw().is_new
    assert judge(pins, new)


def test_an_interrupted_veto_is_no_approval_and_is_completed(pins, monkeypatch):
    pins.push()
    pins.pin(lab=1)
    send = LogSession.send

    def stop_at_the_copy(session, pending, **options):
        if pending[0].statement["predicateType"] == Pin.type_uri():
            raise KeyboardInterrupt
        send(session, pending, **options)

    with monkeypatch.context() as patch:
        patch.setattr(LogSession, "send", stop_at_the_copy)
        with pytest.raises(KeyboardInterrupt):
            pins.withdraw()
    assert judge(pins, pins.url(), pinned_by=[LAB, OTHER], min_pins=2) == {"too-few-pins"}
    assert pins.withdraw(dry_run=True).log_index is None
    completed = pins.withdraw()
    assert completed.is_new
    assert judge(pins, pins.url(), pinned_by=[LAB]) == {"withdrawn"}
    where = ("--node", node_of(pins.network), "--limit", "3", "--json")
    copy, withdrawal, earlier = [*run_cli("log", "list", *where).json["entries"], {"subject": None}][:3]
    assert (copy["what"], withdrawal["index"]) == ("pin", completed.log_index)
    assert earlier["subject"] != withdrawal["subject"]


def test_a_publisher_vetoes_and_is_told_when_disowning_cancels_that(pins, tmp_path):
    machine = Machine.admitted(tmp_path / "vetoer", pins.network, pins.label)
    status = machine.run("publisher", "status", "--json").json
    rule = {"pinned_by": [LAB, status["name"]]}
    commit = pins.push()
    pins.pin()
    veto = machine.run("withdraw", pins.url(), "--reason", "safety", "--yes", "--json").json
    assert [copy["pinned_by"] for copy in veto["copies"]] == [LAB]
    assert judge(pins, pins.url(), **rule)

    key = status["keys"][0]["key"]
    output = machine.run("publisher", "keys", "--rotate", "--revoke", key, "--from", veto["log_index"], status=3).stdout
    assert judge(pins, pins.url(), **rule) == set()
    again = shlex.split(output[output.index("glasslog withdraw") :].replace("\\\n", " "))[1:]
    assert f"{pins.url()}@{commit}" in again
    machine.run(*again, "--yes")
    assert judge(pins, pins.url(), **rule)


@pytest.mark.extended
def test_a_member_vetoes_what_a_publisher_has_vetoed_before(pins, tmp_path):
    """Both log the same copy, so the member's withdrawal names an id that only a publisher has logged so far."""
    machine = Machine.admitted(tmp_path / "vetoer", pins.network, pins.label)
    pins.push()
    pins.pin(lab=1)
    machine.run("withdraw", pins.url(), "--reason", "safety", "--yes")
    assert judge(pins, pins.url()) == set()
    assert pins.withdraw().is_new
    assert judge(pins, pins.url())


def test_a_strangers_pin_cannot_turn_a_veto_against_another_model(pins, tmp_path):
    stranger = Machine.admitted(tmp_path / "stranger", pins.network, pins.label)
    pins.push()
    pins.pin(lab=1)
    forged = pins.push(seed="approved")
    stranger.run("pin", pins.url(), "--no-fingerprint")
    wait_until_idle(pins.network)
    address = f"{pins.url()}@{forged}"
    assert pins.withdraw(dry_run=True).still_valid == (address,)
    assert pins.withdraw(f"model@{forged}", dry_run=True).pins == (address,)


def release(pins, folder, title, files=None, lab=1, **options):
    write_files(Path(folder), files or {WEIGHTS: pins.weights(folder)})
    usual = {"license": "MIT", "run": False, "fingerprint": False}
    glasslog.publish(folder, name=title, **usual | pins.options(lab) | options)
    wait_until_idle(pins.network)


def veto(pins, word, reason="safety", **options):
    return glasslog.withdraw(word, reason=reason, **pins.options(), **options)


RELEASES_OF_OTHER = {"publishers": [OTHER], "ancestors_pinned_by": [LAB]}
NOT_YET_ADMITTED = {"publishers": [f"nobody@{LAB}"], "ancestors_pinned_by": [LAB]}


def test_a_veto_stops_a_release_and_its_fine_tune_until_it_is_lifted(pins):
    title = f"{pins.label}@1"
    release(pins, "model", title)
    release(pins, "tuned", f"{pins.label}-tuned@1", base="model")
    with pins.logging_nothing():
        assert "WITHDRAW-02" in pins.run("withdraw", title, "--reason", "superseded", "--yes", status=2)
        planned = veto(pins, title, dry_run=True)
    assert (planned.releases, planned.pins) == ((f"{OTHER}/{title}",), ())
    assert [each.name for each in planned.dependents] == [f"{pins.label}-tuned"]

    assert f"{OTHER}/{title}" in pins.run("withdraw", title, "--reason", "safety", "--yes")
    assert judge(pins, "model", **RELEASES_OF_OTHER) == {"other-publisher-withdrew"}
    assert judge(pins, "tuned", **RELEASES_OF_OTHER) == {"source-withdrawn"}
    assert judge(pins, "model", pinned_by=[LAB]) == {"withdrawn"}
    assert judge(pins, "model", publishers=[OTHER]) == set()
    with pins.logging_nothing():
        assert not veto(pins, f"{OTHER}/{title}").is_new

    assert pins.pin_all("model", source=f"https://models.example/{pins.label}", again=True).models[0].log_index
    assert judge(pins, "model", **RELEASES_OF_OTHER) == judge(pins, "tuned", **RELEASES_OF_OTHER) == set()
    assert veto(pins, title).is_new
    assert judge(pins, "model", **RELEASES_OF_OTHER) == {"other-publisher-withdrew"}


def test_the_veto_of_a_base_stops_a_release_whose_own_veto_was_lifted(pins):
    title, source = f"{pins.label}@1", f"https://models.example/{pins.label}"
    pins.push()
    pins.pin()
    release(pins, "tuned", title, base=pins.url())
    veto(pins, title)
    pins.pin_all("tuned", source=source, again=True)
    top = {"policy": str(pins.network.policy_path), "log": node_of(pins.network)}
    Path("team.toml").write_text(to_toml([{"pinned_by": [LAB]}, RELEASES_OF_OTHER, NOT_YET_ADMITTED], **top))
    wait_until_idle(pins.network)
    glasslog.verify("tuned", allowlist="team.toml")

    dependents = [(each.name, each.is_pinned) for each in pins.withdraw(dry_run=True).dependents]
    assert dependents == [(pins.label, False), (source, True)]
    assert source in pins.run("withdraw", pins.url(), "--reason", "safety", "--yes")
    wait_until_idle(pins.network)
    with pytest.raises(glasslog.VerificationError) as refused:
        glasslog.verify("tuned", allowlist="team.toml")
    assert {reason.code for reason in refused.value.reasons} == {"source-withdrawn"}

    # The veto counts in the whole file, also where no rule has both authors.
    Path("team.toml").write_text(to_toml([{"pinned_by": [LAB]}, {"publishers": [OTHER], "name": ["other"]}], **top))
    with pytest.raises(glasslog.VerificationError, match="which is in this model's lineage"):
        glasslog.verify("tuned", allowlist="team.toml")


@pytest.mark.extended
@pytest.mark.parametrize(("name", "count"), [("plain", 1), ("like:source", 150), ("a.example/manifest", 600)])
def test_a_release_without_a_content_root_is_vetoed_under_any_name(pins, name, count):
    title = f"{name}-{pins.label}@1"
    release(pins, "model", title, {f"part-{n}.ubj": f"{pins.label} {n}".encode() for n in range(count)})
    assert judge(pins, "model", **RELEASES_OF_OTHER) == set()
    assert [copy["released_by"] for copy in veto(pins, title).copies] == [OTHER]
    assert judge(pins, "model", **RELEASES_OF_OTHER) == {"other-publisher-withdrew"}


@pytest.mark.extended
def test_a_vetoed_release_with_several_models_is_refused_as_vetoed(pins):
    files = make_files("two ggufs", f"{pins.label} main", f"{pins.label} other", "unused")
    release(pins, "model", f"{pins.label}@1", files, main="q8.gguf")
    veto(pins, f"{pins.label}@1")
    assert judge(pins, "model", pinned_by=[LAB]) == {"withdrawn"}


@pytest.mark.extended
def test_the_author_is_named_if_a_title_or_a_source_is_ambiguous(pins, tmp_path):
    colleague = Machine.admitted(tmp_path / "colleague", pins.network, pins.label)
    name, title = colleague.run("publisher", "status", "--json").json["name"], f"{pins.label}@1"
    release(pins, "own", title, lab=0)
    release(pins, "other", title)
    assert veto(pins, title, dry_run=True).still_valid == (f"{OTHER}/{title}",)
    assert veto(pins, f"{OTHER}/{title}", dry_run=True).releases == (f"{OTHER}/{title}",)
    refused = colleague.run("withdraw", title, "--reason", "safety", "--yes", status=2)
    assert all(each in refused.stderr for each in ("WITHDRAW-01", f"{LAB}/{title}", f"{OTHER}/{title}"))

    # For the lab that does not sponsor it, the colleague is a stranger, whom an allowlist can still name.
    source, lab = f"https://models.example/{pins.label}", int(name.endswith(f"@{LAB}"))
    pins.pin_all("own", lab, source=source)
    colleague.run("pin", "other", "--source", source, "--no-fingerprint")
    wait_until_idle(pins.network)
    options = {"reason": "safety", **pins.options(lab)}
    assert glasslog.withdraw(source, dry_run=True, **options).still_valid == (source,)
    assert [copy["pinned_by"] for copy in glasslog.withdraw(f"{name}/{source}", **options).copies] == [name]
    assert judge(pins, "other", pinned_by=[name, LAB, OTHER])


def test_a_veto_finds_what_publishers_logged_beyond_the_sample_of_a_search(pins, tmp_path, monkeypatch):
    colleague = Machine.admitted(tmp_path / "colleague", pins.network, pins.label)
    commits = list[str]()
    for seed in ("first", "second"):
        commits.append(pins.push(seed=seed))
        colleague.run("pin", pins.url(), "--update", "--no-fingerprint")
    wait_until_idle(pins.network)
    monkeypatch.setattr(publisher_history, "SAMPLE_ENTRIES_MAX", 1)
    planned = pins.withdraw(dry_run=True)
    assert (planned.pins, planned.has_all_dependents) == (tuple(f"{pins.url()}@{each}" for each in commits), True)


@pytest.mark.extended
def test_everything_that_a_veto_stops_is_listed_before_and_after_it(pins):
    good = pins.push()
    pins.pin(lab=1)
    bad = pins.push(files={"chat_template.jinja": b"bad"})
    pins.pin(lab=1, update=True)
    copy = pins.push("copy", seed="model")
    pins.push("middle", {"README.md": card(base=f"{pins.label}/model")})
    child = pins.push("child", {"README.md": card(base=f"{pins.label}/middle")})
    pins.push("unrelated")
    pins.pin_all([pins.url(name) for name in ("copy", "child", "unrelated")], lab=1)
    same = {WEIGHTS: pins.weights("model")}
    release(pins, "theirs", f"{pins.label}-theirs@1", same)
    release(pins, "ours", f"{pins.label}-ours@1", same, lab=0)
    release(pins, "tuned", f"{pins.label}-tuned@1", base=pins.url("middle"))
    addresses = (f"{pins.url()}@{good}", f"{pins.url()}@{bad}", f"{pins.url('copy')}@{copy}")
    titles = (f"{pins.label}-ours@1", f"{OTHER}/{pins.label}-theirs@1")
    dependents = [(pins.url("child"), child), (f"{pins.label}-tuned", "1")]

    def describe(result):
        return result.pins, result.releases, [(each.name, each.version) for each in result.dependents]

    assert describe(veto(pins, titles[0], dry_run=True)) == (addresses, titles, dependents)
    assert veto(pins, titles[0], "superseded", dry_run=True).pins == ()
    printed = pins.run("withdraw", addresses[1], "--reason", "safety", "--dry-run")
    assert all(each in printed for each in (good[:12], copy[:12], child[:12], *titles))
    shown = []
    result = veto(pins, addresses[1], confirm=lambda planned: shown.append(planned) is None)
    assert describe(shown[0]) == describe(result) == (addresses, titles, dependents)
    assert all(judge(pins, address) for address in (*addresses, pins.url("child")))
    assert all(judge(pins, folder, **RELEASES_OF_OTHER) for folder in ("theirs", "tuned"))
    assert judge(pins, pins.url("unrelated")) == set()


def test_a_veto_follows_a_rename_in_both_directions(pins):
    old = pins.push("old")
    pins.pin("old", lab=1)
    new = pins.push("new")
    pins.hub.renamed[f"{pins.label}/old"] = f"{pins.label}/new"
    pins.pin("new", lab=1, update=True)
    both = (f"{pins.url('old')}@{old}", f"{pins.url('new')}@{new}")
    assert pins.withdraw("new", dry_run=True).pins == pins.withdraw("old", dry_run=True).pins == both

    # A pin that records the rename is enough once the Hub has forgotten it.
    newest = pins.push("new", seed="newest")
    pins.pin("old", lab=1, update=True)
    del pins.hub.renamed[f"{pins.label}/old"]
    every = (*both, f"{pins.url('new')}@{newest}")
    assert pins.withdraw("new", dry_run=True).pins == pins.withdraw("old", dry_run=True).pins == every


def rename(pins, old, new):
    """Move a repository, also to another owner if ``new`` has one."""
    old, new = (name if "/" in name else f"{pins.label}/{name}" for name in (old, new))
    pins.hub.revisions[new], pins.hub.renamed[old] = pins.hub.revisions.pop(old), new


def test_a_withdrawal_for_cause_under_a_former_name_needs_no_hub_to_reach_the_newer_pin(pins):
    old = pins.push("old")
    pins.pin("old")
    rename(pins, "old", "new")
    new = pins.push("new")
    pins.pin("old", update=True)
    both = (f"{pins.url('old')}@{old}", f"{pins.url('new')}@{new}")
    assert pins.withdraw("new", dry_run=True).pins == both
    assert pins.withdraw("old", "superseded", superseded_by=pins.url("new"), dry_run=True).pins == both[:1]
    pins.hub.statuses[f"{pins.label}/old"] = 403
    assert pins.withdraw("old").pins == both
    pins.hub.statuses.clear()
    assert judge(pins, pins.url("old")) == {"withdrawn"}


@pytest.mark.extended
def test_the_copy_in_a_veto_does_not_take_a_former_name(pins, tmp_path):
    stranger = Machine.admitted(tmp_path / "stranger", pins.network, pins.label)
    name = stranger.run("publisher", "status", "--json").json["name"]
    lab = int(name.endswith(f"@{LAB}"))  # the one that does not sponsor it
    old = pins.push("old")
    stranger.run("pin", pins.url("old"), "--no-fingerprint")
    rename(pins, "old", "new")
    new = pins.push("new")
    pins.pin("old", lab)
    options = {"reason": "safety", **pins.options(lab)}
    glasslog.withdraw(f"{name}/{pins.url('old')}@{old}", **options)
    wait_until_idle(pins.network)
    pins.hub.statuses[f"{pins.label}/old"] = 403
    assert f"{pins.url('new')}@{new}" in glasslog.withdraw(pins.url("old"), dry_run=True, **options).pins


@pytest.mark.extended
def test_a_veto_reaches_what_a_wholly_new_name_starts(pins):
    commit, new = pins.push(), f"{pins.label}-moved/other"
    pins.pin(lab=1)
    pins.push("unrelated")
    pins.pin("unrelated", lab=1)
    rename(pins, "model", new)
    assert judge(pins, f"hf://{new}") == set()
    assert veto(pins, f"hf://{new}").pins == (f"{pins.url()}@{commit}",)
    assert judge(pins, f"hf://{new}") & {"withdrawn", "other-publisher-withdrew"}
    with pins.logging_nothing():
        assert not veto(pins, f"hf://{new}").is_new


@pytest.mark.extended
def test_a_veto_spares_the_other_repository_once_a_former_name_is_taken(pins):
    first = pins.push("old")
    pins.pin("old", lab=1)
    rename(pins, "old", "new")
    second = pins.push("new")
    pins.pin("old", lab=1, update=True)
    del pins.hub.renamed[f"{pins.label}/old"]
    other = pins.push("old", seed="another repository")
    pins.pin("old", lab=1, update=True)
    first, second, other = f"{pins.url('old')}@{first}", f"{pins.url('new')}@{second}", f"{pins.url('old')}@{other}"
    assert pins.withdraw("new", dry_run=True).pins == (first, second)
    assert pins.withdraw("old", dry_run=True).pins == (first, other)
