"""The explorer reads logs with the waiver as Python does, labels them, and enforces witnesses (L17, N8, Y18, Z11)."""

from base64 import b64encode
from dataclasses import replace
from hashlib import sha256
from unittest import mock

import pytest

from explorer.browser import host
from explorer.javascript import ask
from explorer.mirrors import write_mirror
from explorer.python_verifier import compare, plain, tell_date, tell_independence
from explorer.sites import write_site
from glasslog.audit import audit
from glasslog.bundle.builder import make_dated_bundle
from glasslog.bundle.encoding import Bundle
from glasslog.bundle.verifier import verify_bundle
from glasslog.crypto.checkpoint import Checkpoint, cosignature_v1_message
from glasslog.crypto.identity import TYPE_COSIGNATURE_V1, Ed25519Key, VerifierKey
from glasslog.crypto.merkle import hash_leaves, root
from glasslog.crypto.signed_note import Note, NoteLine
from glasslog.encoding import codec
from glasslog.ledger.entry import Genesis, MembershipLeaf, encode_leaf, member_value
from glasslog.text.sentences import say
from glasslog.trust.policy import EarlierEpoch
from glasslog.trust.witness_protocol import demand_witnesses
from glasslog_explorer.page import make_page
from glasslog_store.site.mirror_site_builder import read_page_policy
from support.audit_ledger import LAB, NETWORK, ORIGIN, START, World, make_author, make_validator, write_tiles_folder
from support.claims_ledger import root as content_root
from support.command_line import run_cli
from support.grown_log import ONE_OPERATOR, GrownLog

WITNESS = "witness.example"


@pytest.fixture(scope="module")
def grown():
    return GrownLog().grow()


def text_of(policy):
    return policy.format().decode()


# --- the same verdicts as Python ---


def found(jurisdictions, waivers, version):
    validators = [replace(make_validator(at), jurisdiction=place) for at, place in enumerate(jurisdictions)]
    members = [
        replace(one, waives=waives) for one, waives in zip([*validators, make_author(LAB)], waivers, strict=True)
    ]
    leaves = [encode_leaf(MembershipLeaf(1, member)) for member in members]
    return [encode_leaf(Genesis(NETWORK, ORIGIN, START, root(hash_leaves(leaves)), is_waived=version == 2)), *leaves]


def test_memberships_with_and_without_the_waiver():
    cases, expected = [], []
    for places in ("", "DE", "DE FR", "DE FR JP", "DE DE DE DE", "DE DE FR JP", "DE FR JP BR"):
        count = len(places.split())
        for name, waivers in (("all", [True] * 5), ("none", [False] * 5), ("one", [True, False, False, False, False])):
            for version in (1, 2) if count else (2,):
                cases.append(("founding", found(places.split(), waivers[: count + 1], version)))
                is_waived = (name, version) == ("all", 2) and count in (1, 4)
                expected.append(is_waived or (name, version, places) == ("none", 1, "DE FR JP BR"))
    assert compare(cases).taken == expected


def test_encodings_of_the_waiver_and_the_genesis_version():
    member = member_value(make_validator(0))
    waivers = [[], [True], [False], [1], [None], [True, True]]
    cases = [("leaf", codec.encode([5, 1, [*member, *last]])) for last in waivers]
    cases += [("leaf", codec.encode([4, version, NETWORK, ORIGIN, START, bytes(32)])) for version in range(4)]
    assert compare(cases).taken == [True, True, False, False, False, False, False, True, True, False]


def test_bundles_have_the_members_of_an_epoch_with_the_waiver(grown):
    cases, expected = [], []
    for log in (GrownLog(), GrownLog(country="DE"), grown):
        for index in log.at.values():
            bundle = Bundle.decode(make_dated_bundle(log.world.reader(), index))
            variants = bundle, replace(bundle, date=None, members=()), replace(bundle, members=())
            cases += [("bundle", one.encode(), text_of(log.world.policy), None) for one in variants]
            is_waived = log is not grown or index < grown.boundary
            expected += [True, True, not is_waived]
    assert compare(cases).taken == expected


def test_entries_dates_and_proofs_are_pythons(grown, tmp_path):
    for number, log in enumerate((GrownLog(), GrownLog(country="DE"), grown)):
        calls = [[method, index] for index in log.at.values() for method in ("entry", "date", "proof")]
        copy = write_mirror(log.world, tmp_path / str(number)) | {"policy": text_of(log.world.policies[1])}
        (read,) = ask("log", [{**copy, "calls": calls}])
        for place, index in enumerate(log.at.values()):
            entry, date, proof = read["answers"][3 * place : 3 * place + 3]
            bundle = make_dated_bundle(log.world.reader(), index)
            label = audit(log.world.source(), log.world.policy).labels.at(index)
            assert (entry["independence"], entry["hasWaiver"]) == (tell_independence(label), True)
            assert (date, proof) == (tell_date(verify_bundle(bundle, log.world.policy).date), bundle.hex())


def lose_independence(how):
    """Return a log whose corrupt quorum reconfigured it in a way that L17 forbids."""
    is_waived = how != "waiver added"
    country = "DE" if how == "shrunk to one" else None
    world = World(4, speak=True, governs=True, waives=is_waived, country=country)
    world.add_height(world.make_blocks(LAB, (1,)))
    members = [replace(member, waives=True) for member in world.membership.members]
    if how == "shrunk to one":
        members = [members[0], *members[4:]]
    elif how == "concentrated":
        members = [replace(member, jurisdiction="DE") for member in members]
    following = replace(world.membership, epoch=2, members=tuple(members), version=2)
    with (
        mock.patch("support.audit_ledger.decide_members", return_value=following),
        mock.patch("glasslog.reconfiguration.validation.check_independence_kept"),
    ):
        world.change()
    world.add_height(world.make_blocks(LAB, (1,)))
    world.publish()
    return world


@pytest.mark.parametrize("how", ["waiver added", "shrunk to one", "concentrated"])
def test_a_reconfiguration_cannot_lose_independence(how, tmp_path):
    world = lose_independence(how)
    assert audit(world.source(), world.policy).status == 1
    (read,) = ask("log", [write_mirror(world, tmp_path)])
    assert read["refused"] == "epoch"
    # A trust policy does not show the waiver, so a transition proof alone cannot show that it was added.
    transition = ("hand-over", world.hand_overs[1].encode(), text_of(world.policies[1]))
    assert compare([transition]).taken == [how == "waiver added"]


def test_an_old_bundle_verifies_with_an_earlier_epoch_of_the_policy():
    log = GrownLog()
    old, size = make_dated_bundle(log.world.reader(), log.at["model"]), log.world.state.size
    new = make_dated_bundle(log.grow().world.reader(), log.at["model"])
    current, founder = log.world.policy, log.world.policies[1].bft().members
    updated, too_early = (
        text_of(replace(current, earlier=(EarlierEpoch(1, final, founder),))) for final in (log.boundary, size - 1)
    )
    line = updated.splitlines(keepends=True)[-1]
    damaged = [
        updated.replace("@DE ", " ").replace(" 1 ", " 01 "),
        updated + line,
        updated + line.replace(f" 1 {log.boundary} ", " 2 1 "),
        updated.removesuffix(line) + line.rpartition(" ")[0] + "\n",
        updated.removesuffix(line) + f"{line.rpartition(' ')[0]} {b64encode(bytes(5)).decode()}\n",
    ]
    cases = [(old, updated), (new, updated), (old, text_of(current)), (old, too_early)]
    cases += [(new, policy) for policy in damaged]
    assert compare([("bundle", *case, None) for case in cases]).taken == [True, True, *[False] * 7]


def test_findings_have_the_grades_that_python_gives(grown, tmp_path):
    questions = [["entry", grown.at[name]] for name in ("early", "unchecked", "checked")]
    questions += [["objections", str(grown.at["model"])], ["alerts", 10]]
    (answers,) = ask("claims", {"logs": [{**write_mirror(grown.world, tmp_path), "questions": questions}]})["logs"]
    *entries, verdict, alerts = [answer["told"] for answer in answers]
    assert [entry["sentence"].startswith("Evidence") for entry in entries] == [False, False, True]
    conditional = say("finding.chance.doubted", odds="1,000 million")
    assert [conditional in entry["sentence"] for entry in entries] == [True, True, False]
    assert sorted(objection["code"] for objection in verdict["objections"]) == ["evidence", "lead", "lead"]
    assert [alert["indices"] for alert in alerts] == [[grown.at["checked"]]]


# --- witnesses ---


def make_witness(name=WITNESS):
    key = Ed25519Key(sha256(name.encode()).digest())
    return key, VerifierKey.build(name, TYPE_COSIGNATURE_V1, key.public)


def require_witness(policy):
    return demand_witnesses(policy, {WITNESS: [make_witness()[1]]}, 1)


def cosign(note, name=WITNESS, time=START // 1000):
    parsed, (key, verifier) = Note.parse(note), make_witness(name)
    signature = time.to_bytes(8, "big") + key.sign(cosignature_v1_message(time, parsed.text))
    return Note(parsed.text, (*parsed.lines, NoteLine(name, verifier.key_id, signature))).format()


def test_a_policy_with_witnesses_reads_only_what_they_cosigned(tmp_path):
    log = GrownLog()
    world, earlier, size = log.world, log.world.note, log.world.state.size
    write_tiles_folder(world, tmp_path)  # a mirror keeps the witnessed checkpoint's partial tiles
    world.add_height(world.make_blocks(LAB, (1,)))
    world.publish()
    copy = write_mirror(world, tmp_path) | {"policy": text_of(require_witness(world.policy))}
    forged = cosign(world.note)[:-12] + b"AAAAAAAAAA=\n"
    notes = [cosign(world.note), cosign(earlier), None, world.note, cosign(world.note, "other.example"), forged]
    notes.append(cosign(world.sign_note(Checkpoint(ORIGIN, size, bytes(32)))))
    calls = [["witnesses"], ["refresh", str(tmp_path)]]
    cases = [{**copy, "files": plain({"witnessed/checkpoint": note}), "calls": calls} for note in notes]
    current, behind, *refused = ask("log", cases)
    assert (current["size"], current["witnessed"]) == (
        world.state.size,
        {"names": [WITNESS], "time": START, "unread": 0},
    )
    assert (behind["size"], behind["note"], behind["witnessed"]["unread"]) == (size, earlier.hex(), 3)
    assert behind["answers"][0] == {"size": size, "names": [WITNESS], "isVerified": True}
    assert behind["answers"][1]["size"] == size
    assert [one["refused"] for one in refused] == [*["unwitnessed"] * 3, "signature", "fork"]


def test_witnesses_cannot_replace_the_validators(tmp_path):
    world = GrownLog().world
    copy = write_mirror(world, tmp_path) | {"files": plain({"witnessed/checkpoint": cosign(world.note)})}
    policy = text_of(require_witness(world.policy))
    either = policy.replace("group witnessed 2", "group witnessed any")
    weaker = [either, policy.replace("quorum witnessed", "quorum witnesses")]
    assert [one["refused"] for one in ask("log", [{**copy, "policy": text} for text in weaker])] == ["unreadable"] * 2
    bundle = make_dated_bundle(world.reader(), len(world.leaves) - 3)
    assert compare([("bundle", bundle, policy, None)]).taken == [False]


def test_a_site_requires_the_witnesses_of_its_mirrors_policy(tmp_path):
    world, source, site, policy = GrownLog().world, tmp_path / "source", tmp_path / "site", tmp_path / "policy"
    write_mirror(world, source)
    (source / "witnessed").mkdir()
    (source / "witnessed" / "checkpoint").write_bytes(cosign(world.note))
    for given, expected in ((require_witness(world.policy), "witnessed"), (None, "witnessed"), (world.policy, "bft")):
        if given is not None:
            policy.write_bytes(given.format())
        options = () if given is None else ("--policy", policy)
        synced = run_cli("log", "mirror", "sync", site, "--log", source, "--site", *options)
        assert synced.returncode in (0, 3), synced.stderr
        assert read_page_policy((site / "index.html").read_bytes()).quorum == expected
        assert run_cli("log", "mirror", "check", "--log", site, "--json").json["faults"] == []


# --- pages ---

OVERCLAIMS = ("institutes", "several countries", "30 seconds", "1 of 1", "nobody can")


def test_every_page_of_a_single_operator_says_so(reader, tmp_path):
    log = GrownLog()
    places = ("", "record", "wall", "list/model", f"model/{content_root('student').hex()}", f"entry/{log.at['model']}")
    with host(write_site(log.world, tmp_path)) as site:
        for place in places:
            assert reader.open(site.address, place) == "checked"
            assert ONE_OPERATOR in reader.status.inner_text()
            shown = f"{reader.page.locator('main').text_content()} {reader.mark.text_content()}".lower()
            assert [claim for claim in OVERCLAIMS if claim in shown] == [], place
    assert "by the operator's clock" in reader.told


def test_pages_name_the_country_and_the_earlier_operator(reader, grown, tmp_path):
    with host(write_site(GrownLog(country="DE").world, tmp_path / "national")) as site:
        reader.open(site.address)
        assert "All 4 validators are in Germany, which could halt or fork the log." in reader.status.inner_text()
    with host(write_site(grown.world, tmp_path / "grown")) as site:
        reader.open(site.address, f"entry/{grown.at['model']}")
        assert f"For log index 0 to {grown.boundary - 1}: {ONE_OPERATOR}" in reader.status.inner_text()
        assert "by the operator's clock" in reader.told
        reader.go(f"entry/{grown.at['later model']}")
        assert "accurate to 30 seconds" in reader.told


def test_a_page_with_witnesses_shows_nothing_without_them(reader, tmp_path):
    world = GrownLog().world
    with host(write_site(world, tmp_path)) as site:
        policy = text_of(require_witness(world.policy))
        site.changed["index.html"] = make_page(policy, world.membership.genesis_hash, ORIGIN)
        assert (reader.open(site.address, "record"), reader.told) == ("unable", "")
        assert "requires witnesses" in reader.status.inner_text()
        site.changed["witnessed/checkpoint"] = cosign(world.note)
        assert reader.open(site.address, "record") == "checked"
        reader.page.locator("main").get_by_text(f"verified the cosignatures of: {WITNESS}").wait_for()
