"""What happens to the network, one thing after another. Each chapter begins where the one before it ended."""

from __future__ import annotations

import shutil
from collections import Counter
from collections.abc import Awaitable, Callable

from glasslog.ledger.entry import Role
from glasslog.rule_versions import FIRST
from glasslog_host.keys.membership_requests import MEMBER_KEYS
from glasslog_store.store import Store
from glasslog_trials.testnet import load_testnet
from support.older_rules import with_rules
from system.chaos.rig import Load, kill
from system.chaos.world import MixedFleet
from system.lifecycle.door import CHANGE, LAB, carry_out, let_follow, read_lightly, settle_in, take_copy
from system.lifecycle.life import Life, side_by_side
from system.lifecycle.outsiders import check_old_key_is_void, publish_as_guest

BR, DE, FR, JP = (f"institute-{code}.example" for code in ("br", "de", "fr", "jp"))
CA, KE, DE_2, JP_2 = (f"institute-{code}.example" for code in ("ca", "ke", "de-2", "jp-2"))
NEW_LABS = tuple(f"lab-{number}.example" for number in range(3, 13))
LATE_LAB = "lab-2.example"
QUOTA_ENTRIES = 3


async def found(life: Life) -> None:
    """The network begins under rules version 1, as the oldest ones did."""
    life.auditor.mkdir(parents=True)
    await life.type(life.folder, "network testnet new net --validators 4 --labs 2")
    testnet = with_rules(load_testnet(life.net), FIRST.version)
    life.members = {node.name: node for node in testnet.nodes}
    life.validators = [node.name for node in testnet.validators]
    life.fleet = MixedFleet(testnet, life.sources)


async def begin(life: Life) -> None:
    """An auditor keeps a bundle, a policy and a light client's memory."""
    await side_by_side(life.start, life.members)
    index = await life.publish(LAB)
    await life.type(LAB, f"log prove {index} -o {life.auditor}/first.bundle --node config.toml")
    for name, copy in (("genesis", "genesis"), ("policy", "policy"), ("policy", "first.policy")):
        shutil.copy(life.net / name, life.auditor / copy)
    await life.type(life.auditor, "verify first.bundle --policy policy")
    await read_lightly(life, f"seen policy first.policy {life.address(LAB)} first.bundle")
    life.loads = [Load(life.members[name], clients=1, batch=2, pause=2.0) for name in (LAB, FR)]


async def adopt_newest_rules(life: Life) -> None:
    """The node's check asks for the newest rules, and a change brings them."""
    file = "../rules.change"
    await life.type_in_vain(BR, "node check --node config.toml", says="RULES-02")
    await life.type(BR, f"{CHANGE} propose -o {file}")
    nameless = f"log submit {life.write_statement(LAB, named=False)} --node config.toml"
    await life.type_in_vain(LAB, nameless, says="name")
    await carry_out(life, "the newest rules", file)
    await life.type(LAB, f"{nameless} --wait", says="published")
    await life.publish(LATE_LAB)
    await life.stop(LATE_LAB)  # until the end


async def grow(life: Life) -> None:
    """A fifth, sixth and seventh validator join at once. One is in the country of a founder, which six do not bear."""
    file = "../seven.change"
    await let_follow(life, {KE: "KE", CA: "CA", DE_2: "DE"})
    six = f"{CHANGE} propose --put ../{KE}.candidate --put ../{DE_2}.candidate"
    await life.type_in_vain(BR, f"{six} -o {file}", says="DE holds 2 of 6 validators and could halt the network")
    assert not (life.net / BR / file).exists()
    await life.type(BR, f"{six} --put ../{CA}.candidate -o {file}", says="a quorum of 5, 2 faults tolerated")
    await carry_out(life, "three validators join", file)


async def replace_the_dead(life: Life) -> None:
    """A validator's machine and keys are gone for good. Another institute of its country takes its place."""
    file = "../heir.change"
    await kill(life.fleet, life.members[JP])
    await life.publish(LAB)
    await let_follow(life, {JP_2: "JP"})
    await life.type(BR, f"{CHANGE} propose --put ../{JP_2}.candidate --drop {JP} -o {file}", says="leaves")
    await carry_out(life, "a dead validator is replaced", file)
    del life.members[JP]


async def rotate(life: Life) -> None:
    """An institute renews all its keys, destroys the old ones, and goes on without them."""
    file, keys = "../keys.change", [purpose.value for purpose in MEMBER_KEYS]
    renewed = " ".join(f"--new-key {key}" for key in keys)
    await life.type(FR, f"{CHANGE} propose --self {renewed} -o ../{FR}.candidate")
    await life.type(BR, f"{CHANGE} propose --put ../{FR}.candidate -o {file}", says=", ".join(keys))
    await carry_out(life, "all keys of a validator are renewed", file)
    await life.type(FR, f"{CHANGE} status", says=f"Your governance key of epoch {life.epoch - 1} is no longer valid")
    old = [life.net / FR / path for path in (await life.ask(FR, f"{CHANGE} status"))["destroy"]]
    assert sorted(path.stem for path in old) == sorted(key for key in keys if key != "governance")
    for path in (*old, life.governance(FR) / "governance.key"):
        path.unlink()
    await life.restart(FR)
    await life.publish(FR)


async def admit_labs(life: Life) -> None:
    """Ten labs join, and the keys of another are replaced, since somebody has a copy of its machine."""
    file, first = "../labs.change", NEW_LABS[0]
    await publish_as_guest(life, first, DE)
    stolen = life.net / "stolen"
    shutil.copytree(life.net / LAB / "keys", stolen)
    await life.type(LAB, f"{CHANGE} propose --self -o ../{LAB}.candidate", says="gets new keys: network, author")
    await life.type(BR, f"{CHANGE} propose -o {file}")
    for name in NEW_LABS:
        settle_in(life, name, Role.AUTHOR, "SE")
    ask = f"{CHANGE} propose {file} --self --role author --jurisdiction SE"
    await side_by_side(lambda name: life.type(name, f"{ask} -o ../{name}.candidate"), NEW_LABS)
    for name in NEW_LABS[1:]:
        del life.members[name]  # they set up their nodes some other day
    puts = " ".join(f"--put ../{name}.candidate" for name in (LAB, *NEW_LABS))
    await life.type(BR, f"{CHANGE} propose {file} {puts}")
    await carry_out(life, "ten labs join, and a lab's stolen keys are replaced", file)
    await check_old_key_is_void(life, stolen)
    await take_copy(life, first)
    await life.start(first)
    await life.publish(first)
    await life.stop(first)
    del life.members[first]


async def lower_quota(life: Life) -> None:
    """A lab's quota is lowered, and heights keep to it."""
    file = "../quota.change"
    await life.type(BR, f"{CHANGE} propose --quota {LAB}={QUOTA_ENTRIES},70000 -o {file}", says="may submit 3 entries")
    await carry_out(life, "a lab's quota is lowered", file)
    folder = life.net / LAB
    many = [(folder / life.write_statement(LAB)).read_text() for _ in range(4 * QUOTA_ENTRIES)]
    (folder / "many.jsonl").write_text("\n".join(many))
    runs = (await life.ask(LAB, "log submit many.jsonl --wait --node config.toml"))["runs"]
    with Store.open(life.members[LAB].config.data, readonly=True) as store:
        heights = Counter(store.height_of_index(run["index"] + at) for run in runs for at in range(run["count"]))
    assert (heights.total(), max(heights.values())) == (len(many), QUOTA_ENTRIES), heights


async def lose_a_jurisdiction(life: Life) -> None:
    """Both validators of one country are gone at once, and the log goes on. No network is founded that would not."""
    await kill(life.fleet, life.members[DE], life.members[DE_2])
    for _ in life.validators:  # whoever leads
        await life.publish(LAB)
    await life.type(BR, "node status --why --node config.toml", says=f"{DE_2} (validator, DE): absent")
    await side_by_side(life.start, (DE, DE_2))
    await life.until_all("it votes", lambda status: status["voting"] and status["ready"], (DE, DE_2))
    others = life.folder / "others"
    others.mkdir()
    for number, place in enumerate(("DE", "DE", "FR", "JP"), 1):
        await life.type(
            others, f"network member new i{number}.example --jurisdiction {place} --address 127.0.0.1:700{number}"
        )
    cards = " ".join(path.name for path in others.glob("*.card"))
    await life.type_in_vain(
        others, f"network genesis create other.example {cards}", says="DE holds 2 of 4 validators and could"
    )


async def come_back(life: Life) -> None:
    """A lab whose node was off since epoch 2 starts it, crosses every change by itself, and publishes."""
    await life.start(LATE_LAB)
    await life.until_all("it is in the last epoch", lambda status: status["epoch"] == life.epoch, [LATE_LAB])
    await life.publish(LATE_LAB)


async def look_back(life: Life) -> None:
    """Somebody who has only the first day's policy and bundle verifies that, follows all changes, and audits a copy."""
    await life.type(life.auditor, "verify first.bundle --policy first.policy", says="VERIFIED")
    await life.type(
        life.auditor, f"log policy update --policy first.policy --log {life.address(JP_2)} -o updated.policy"
    )
    assert (life.auditor / "updated.policy").read_bytes() == (life.auditor / "policy").read_bytes()
    await life.type(LATE_LAB, f"node backup {life.auditor}/copy --node config.toml")
    await life.type(life.auditor, "audit --log copy --policy updated.policy --since first.bundle", says="INTACT")


CHAPTERS: tuple[Callable[[Life], Awaitable[None]], ...] = (
    adopt_newest_rules,
    grow,
    replace_the_dead,
    rotate,
    admit_labs,
    lower_quota,
    lose_a_jurisdiction,
    come_back,
    look_back,
)
