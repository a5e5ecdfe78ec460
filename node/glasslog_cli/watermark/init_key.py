"""``glasslog watermark init``: commit to a test plan and a secret, and derive the watermark key (watermark.md)."""

from __future__ import annotations

import time
from collections.abc import Callable
from dataclasses import dataclass, replace
from difflib import get_close_matches
from functools import cache, partial
from pathlib import Path
from typing import Annotated, cast

import typer

from glasslog.detection.watermark.key_commitment_proof import Announcement
from glasslog.detection.watermark.multiple_testing import KEYS
from glasslog.gate.rejections_and_waivers import read_waivers
from glasslog.ledger.timestamps import format_timestamp
from glasslog.predicates.field_types import STATEMENT
from glasslog.publishers.statements import sponsor_of
from glasslog.text.sentences import say
from glasslog.trust.policy import Policy
from glasslog_artifacts.files.locations import is_url
from glasslog_artifacts.progress import show_steps
from glasslog_cli.attest.destination import Destination, NodeAddress, TokenFile, check_destination
from glasslog_cli.node.beacon import TESTNET_LOCK, list_beacons, open_own_log
from glasslog_cli.node.client import find_policy
from glasslog_cli.options import POLICY_HELP, JsonFlag, Waivers, location_option
from glasslog_cli.output import print_error, print_result
from glasslog_host.errors import refuse
from glasslog_host.files.locks import is_held
from glasslog_host.install_hints import lacks_package
from glasslog_host.node_address import UNIX_PREFIX
from glasslog_host.shell_commands import format_command
from glasslog_host.text_files import quote
from glasslog_host.unchecked_witnesses import skip_witnesses
from glasslog_lab.client import Client
from glasslog_lab.detection.watermark.key_file import ServingKey, Use
from glasslog_lab.detection.watermark.key_setup import (
    KeySetup,
    fetch_beacon_value,
    fetch_bundle,
    wait_for_beacon,
)
from glasslog_lab.detection.watermark.measurement_plan import (
    PROBABILITIES,
    PROMPTS,
    SETTINGS,
    TEXTS,
    Plan,
    PlanGap,
    add_prompts,
    choose_owner_weighting,
    read_plan,
)
from glasslog_lab.detection.watermark.plan_settings import OWNER_WEIGHTING, find_given_model
from glasslog_lab.detection.watermark.probabilities_file import CANDIDATES, check_prepared
from glasslog_lab.detection.watermark.randomness_beacon_publisher import PERIOD_MS, BeaconSearch, find_first_beacon
from glasslog_lab.detection.watermark.setup_progress import KeyPurpose
from glasslog_lab.sealing.vault import Vault
from glasslog_reader.log_view import open_lookup
from glasslog_reader.trust_files import load_policy

_PlanOption = Annotated[
    Path,
    typer.Option(metavar="FOLDER", help="The test plan: a folder with the texts and settings for measuring suspects."),
]
NewSecretOption = Annotated[
    bool,
    typer.Option(
        "--new-secret",
        help="Make a new secret even if these options made one before. Each extra secret weakens later tests' "
        "p-values.",
    ),
]

VaultOption = Annotated[
    Path, typer.Option(help="The vault that keeps the secret. Create one with `glasslog vault new`.")
]
InstituteOption = Annotated[
    str | None, typer.Option(metavar="NAME", help="Another member, whose randomness beacon is mixed into the key.")
]
WithoutInstituteOption = Annotated[
    bool, typer.Option("--without-institute", help="Use no beacon. A test then needs a much stronger signal.")
]
NodePolicyOption = Annotated[
    Path | None, typer.Option(help=f"{POLICY_HELP} Default: the one beside your node's genesis.")
]


def init(  # noqa: PLR0913 - a command's options
    *,
    model: Annotated[
        str,
        location_option("The model that you serve. A content root or an attestation file also works.", metavar="MODEL"),
    ],
    plan: _PlanOption,
    vault: VaultOption,
    institute: InstituteOption = None,
    without_institute: WithoutInstituteOption = False,
    group: Annotated[
        str | None,
        typer.Option(
            metavar="NAME", help="Make a key for one group of accounts. The group's name is sealed with the secret."
        ),
    ] = None,
    use: Annotated[
        str | None,
        typer.Option(metavar="text|labels|dataset", help="What to watermark. Default: what the plan is for."),
    ] = None,
    output: Annotated[
        Path, typer.Option("--output", "-o", metavar="KEYFILE", help="Where to write the watermark key.")
    ] = Path("coins.key"),
    new_secret: NewSecretOption = False,
    node: NodeAddress = None,
    token_file: TokenFile = None,
    policy: NodePolicyOption = None,
    waive: Waivers = None,
    as_json: JsonFlag = False,
) -> None:
    """Commit to a test plan and a secret in the log, and derive your watermark key.

    Serving with the key watermarks your model's outputs, so that a model distilled from them can be detected. The
    sampling is that of SynthID-Text (Dathathri et al., Nature 2024). glasslog adds the commitment: the key, the test
    plan and the number of attempts are in the log before any suspect exists.

    Given the model's weights, a new text plan gets the weighting owner-v2, unless it names another. The command then
    first runs the model to write the plan's probabilities, and its texts if it has only prompts. That needs PyTorch and
    transformers.

    The command waits for the institute's next beacon value, usually less than an hour, or seconds on a testnet. You can
    interrupt it: the same command resumes, and logs nothing twice.
    """
    check_institute_options(institute, without_institute=without_institute)
    check_destination(Destination(), output)  # before the announcement, because each secret counts as an attempt
    node = require_node(node)
    test_plan = read_plan(plan)
    root, chosen = find_given_model(model, "--model")[0], _choose_use(use, test_plan)
    request = KeyPurpose(root, chosen, institute, group)
    opened, trusted = Vault.open(vault), load_node_policy(node, policy)
    with Client(node, token_file=token_file) as client:
        require_institute(client, node, institute, policy)
        last = KeySetup.find_last(opened, request)
        is_new_secret = new_secret or last is None or not last.announced
        if is_new_secret:
            test_plan = _close_gaps(test_plan, chosen, opened, waive)  # before the model runs, which may take hours
        if test_plan.needs_probabilities or _gets_owner_weighting(test_plan, model, opened):
            test_plan = _prepare_plan(test_plan, model, root)
            if check_prepared(test_plan) != root and is_new_secret:
                fact = f"{plan / PROBABILITIES} was computed with another model, which can weaken the test"
                _refuse_gaps([PlanGap(PROBABILITIES, fact, "copy the plan without that file")], waive)
        prepared = KeySetup.begin(opened, request, test_plan, start_again=new_secret)
        if output.exists() and not prepared.announced:  # once announced, the file may hold this same key
            refuse("FILE-10", f"{output} already exists", "name another file for the key with -o")
        derived = _derive_key(prepared, client, node, trusted, waive, policy)
    is_new = not output.exists()
    derived = replace(derived, key=_write_key(derived.key, output))
    prepared.finish()
    value = {"key": str(output), "written": is_new, **derived.to_value()}
    print_result(value, derived.describe(output, vault, plan, is_new=is_new), json=as_json)


def _close_gaps(plan: Plan, use: Use, vault: Vault, waive: list[str] | None) -> Plan:
    """Return a new plan, with prompts if it has only texts. Raises COINS-10 for other gaps that are not waived."""
    gaps = [gap for gap in plan.list_gaps(use) if gap.waiver not in read_waivers(waive)]
    others = [gap for gap in gaps if gap.part != PROMPTS]
    if gaps == others or not plan.texts or _has_secret(plan, vault):
        _refuse_gaps(gaps, waive)
        return plan
    _refuse_gaps(others, waive)
    plan = add_prompts(plan)
    print_error(f"wrote the openings of the texts into {plan.folder / PROMPTS}, for suspects that return only text")
    return plan


def _has_secret(plan: Plan, vault: Vault) -> bool:
    """Return whether a plan has a key. It must not change then, or suspects could no longer be tested for that key."""
    return any(setup.has_plan(plan) for setup in KeySetup.list_all(vault, "text"))


def _refuse_gaps(gaps: list[PlanGap], waive: list[str] | None) -> None:
    """Raise COINS-10 for gaps that are not waived. A plan cannot be corrected once a key is served with it."""
    waivers = read_waivers(waive)
    unwaived = [gap for gap in gaps if gap.waiver not in waivers]
    if unwaived:
        remedies = " and ".join(gap.remedy for gap in unwaived)
        option = f"--waive {','.join(gap.waiver for gap in unwaived)}"
        step = f"{remedies}; or, to commit to the plan as it is, add {option}"
        refuse("COINS-10", "; ".join(gap.fact for gap in unwaived), step)


def _gets_owner_weighting(plan: Plan, model: str, vault: Vault) -> bool:
    """Return whether a plan is a new one for text, which names no weighting and can get the stronger one (B20)."""
    if plan.inputs or plan.names_weighting or not _has_weights(model):
        return False
    if _has_secret(plan, vault):
        print_error(
            f"the vault already has a secret for this plan, so it keeps the weighting {plan.settings.weighting}. For "
            f'the stronger one, copy the folder, and begin its {SETTINGS} with weighting = "{OWNER_WEIGHTING}"'
        )
        return False
    return True


def _has_weights(model: str) -> bool:
    return is_url(model) or Path(model).is_dir()


def _prepare_plan(plan: Plan, model: str, root: str) -> Plan:
    """Return the plan with the served model's probabilities, which are computed unless its folder has them."""
    if plan.probabilities is not None:
        return plan
    _compute_probabilities(plan, model, root)
    return read_plan(plan.folder)


def _compute_probabilities(plan: Plan, model: str, root: str) -> None:
    if not _has_weights(model):
        fact = f"{plan.folder} has no {PROBABILITIES} yet, and computing it needs the model's weights"
        refuse("COINS-10", fact, "give the model's folder or URL as --model")
    try:
        from glasslog_lab.detection.watermark.language_models import LanguageModel
        from glasslog_lab.detection.watermark.plan_preparation import prepare_plan
    except ImportError as error:
        raise lacks_package(PROBABILITIES, error.name or "numpy") from None

    served = LanguageModel.open(model)  # before the plan changes, so that a model that cannot run leaves it as it was
    if not plan.needs_probabilities:
        plan = choose_owner_weighting(plan)
        print_error(f"wrote the weighting {plan.settings.weighting} into {plan.folder / SETTINGS}")
    if plan.probabilities is not None:
        return
    missing = PROBABILITIES if plan.texts else f"{TEXTS} and {PROBABILITIES}"
    print_error(f"running the model to write {missing} in {plan.folder}. If you interrupt it, the same command resumes")
    with show_steps() as steps:
        prepare_plan(plan, served, root, steps)
    print_error(
        f"the plan is prepared. An examiner will see its texts, and your model's {CANDIDATES} likeliest tokens at each "
        "position in them"
    )


def require_node(node: str | None) -> str:
    """Return the node that was given, or raise CLIENT-03."""
    step = "add --node CONFIG, where CONFIG is your node's configuration file, or a publisher's sponsor's URL"
    return node or refuse("CLIENT-03", "no node is given", step)


def check_institute_options(institute: str | None, *, without_institute: bool) -> None:
    """Raise COINS-19 unless exactly one of the two options is given."""
    if (institute is None) != without_institute:
        fact = "no institute is given" if institute is None else "--institute and --without-institute are both given"
        step = "add --institute NAME, or --without-institute if no member runs a beacon"
        refuse("COINS-19", fact, step)


@dataclass(frozen=True, slots=True)
class _DerivedKey:
    """A watermark key with its inputs: the secret's vault ID, its announcement and the beacon value."""

    key: ServingKey
    secret: str
    announced: Announcement
    drawn: BeaconSearch | None

    def to_value(self) -> dict[str, object]:
        """Return the JSON fields, without the key itself."""
        plan = cast("bytes", (self.announced.predicate.plan.digest or {})[STATEMENT])
        return {
            "coins": self.key.coins.hex(),
            "index": self.announced.verified.index,
            "plan": plan.hex(),
            "secret": self.secret,
            "institute": self.announced.predicate.institute,
            "drawn": None if self.drawn is None else self.drawn.first,
            "quality": self.key.quality,
        }

    def describe(self, output: Path, vault: Path, plan: Path, *, is_new: bool) -> list[str]:
        """Return the lines that describe the key and the next steps."""
        if is_new:
            lines = [f"{output}: your watermark key. Keep it secret: anyone who has it can forge your watermark"]
        else:
            lines = [
                (
                    f"{output} already has this key. For another secret, which counts as an attempt, add --new-secret "
                    "and change -o"
                )
            ]
        lines.append(f"attestation {self.key.coins.hex()} announced its secret, which is {self.secret} in the vault")
        if self.drawn is None:
            searched = f"2^{KEYS.bit_length() - 1}"
            lines.append(
                f"This key includes no beacon value, so the p-value bound assumes that you tried {searched} keys"
            )
        else:
            lines.append(f"the key includes the beacon value at log index {self.drawn.first}")
        if self.key.publisher is not None:
            lines.append(say("detection.publisher.key", id=self.key.publisher))
        opening = format_command("vault", "reveal", self.secret, "-o", "secret.opening", vault=vault)
        lines.append(f"Once a suspect's measurement is logged, run {opening}, then `glasslog watermark reveal`")
        return [*lines, self._describe_next_step(output, plan)]

    def _describe_next_step(self, output: Path, plan: Path) -> str:
        """Return the first step to suggest to the user of a new watermark key."""
        if self.key.use == "text":
            step = format_command("watermark", "evaluate", output, "MODEL", "TASKS")
            what = "MODEL is your model, and TASKS is a JSONL file with `prompt` and `answer` fields"
            if self.key.quality is not None:
                return f"Measured effect of this key on output quality: {self.key.quality}"
            return (
                f"This key's effect on output quality is not measured yet. Next, before you serve: {step}, where {what}"
            )
        versions = ("FIRST", "SECOND") if self.key.use == "dataset" else ()
        step = format_command("watermark", "apply", *versions, "-o", "picked.jsonl", plan=plan, key=output)
        return f"Next: {step}{', where FIRST and SECOND are the two versions' if versions else ''}"


def _derive_key(
    prepared: KeySetup, client: Client, node: str, policy: Policy, waive: list[str] | None, policy_path: Path | None
) -> _DerivedKey:
    """Log a commitment to the secret, wait for the institute's randomness beacon, and derive the watermark key."""
    [announced] = KeySetup.announce([prepared], client, policy, waive, find_prover(client, node))
    if not prepared.finished:
        print_error(f"the secret is sealed, and announced at log index {announced.verified.index}")
    drawn = await_beacon(node, announced, policy_path)
    key = prepared.make_key(announced, fetch_beacon_value(client, policy, announced, drawn))
    return _DerivedKey(key, prepared.entry, announced, drawn)


def await_beacon(node: str, announced: Announcement, policy: Path | None) -> BeaconSearch | None:
    """Wait for the first beacon value after an announcement; return None if it names no institute."""
    institute = announced.predicate.institute
    if institute is None:
        return None
    on_demand, tell = _has_testnet_beacons(node, policy), cache(print_error)  # each line is printed once

    def print_waiting(seen: BeaconSearch) -> None:
        tell(f"waiting for the next beacon value of {institute}. {_describe_due(seen, on_demand=on_demand)}")
        tell("It is safe to press Ctrl-C: the same command resumes from here")

    return wait_for_beacon(lambda: _find_beacon_values(node, institute, announced.ending), print_waiting)


def find_prover(client: Client, node: str) -> Callable[[int], bytes]:
    """Return the function that fetches the dated bundle of the client's own entry at a log index."""
    publisher = client.identity()[1]
    return partial(fetch_bundle, client) if publisher is None else partial(_prove, node, publisher)


def _prove(log: str, publisher: bytes, index: int) -> bytes:
    """Return the dated bundle of a publisher's own entry, because its sponsor's receipt proves nothing."""
    with open_lookup(log, None, at_least=index + 1) as lookup:  # the caller verifies the announcement's bundle
        entry = lookup.entry(index)
        if entry is None or entry.credit is None or entry.credit.publisher != publisher:
            fact = (
                f"the sponsor reported your entry at log index {index}, but the log does not credit that entry to you"
            )
            refuse("COINS-15", fact, format_command("publisher", "status"))
        return lookup.bundle(index)


def _list_sponsors(client: Client, log: str) -> set[str | None]:
    """Return the members that admitted the client's publisher, or that its key set names; none for a member."""
    name, publisher, _ = client.identity()
    if publisher is None:
        return set()
    with open_lookup(log, None) as lookup:
        record = lookup.publisher(publisher)
    if record is None or (key_set := record.registry.key_set(publisher)) is None:
        return {sponsor_of(name)}
    return {*record.registry.sponsors(publisher), *map(sponsor_of, key_set.names)}


def load_node_policy(node: str, policy: Path | None) -> Policy:
    """Load the given trust policy, or else the one beside the node's genesis."""
    found = policy or _find_own_policy(node)
    if found is None:
        refuse("VERIFY-02", f"no trust policy is given, and there is none beside the genesis of {node}")
    reason = "this command writes to the log, and a test of the watermark checks the witnesses later"
    return skip_witnesses(load_policy(found, witnesses=True), found, reason)


def _find_own_policy(node: str) -> Path | None:
    return None if "://" in node or node.startswith(UNIX_PREFIX) else find_policy(Path(node))


def _has_testnet_beacons(node: str, policy: Path | None) -> bool:
    """Return whether the node or the given policy belongs to a testnet that is running its beacons on demand."""
    found = _find_own_policy(node) or policy
    return found is not None and is_held(found.resolve().with_name(TESTNET_LOCK))


def _choose_use(use: str | None, plan: Plan) -> Use:
    """Return what to watermark: text if the plan has texts, otherwise labels or dataset records."""
    fitting: tuple[Use, ...] = ("labels", "dataset") if plan.inputs else ("text",)
    chosen: Use | None = next((candidate for candidate in fitting if use in (None, candidate)), None)
    if chosen is None:
        what = "inputs with two candidates" if plan.inputs else "texts"
        fact = f"--use {quote(use)} does not fit the plan {plan.folder}, which has {what}"
        refuse("COINS-10", fact, f"write --use {' or --use '.join(fitting)}")
    return chosen


def require_institute(client: Client, node: str, institute: str | None, policy: Path | None) -> None:
    """Reject an institute that runs no beacon, or that is the key's owner or its sponsor.

    Raises:
        OperatingError: COINS-19.
    """
    if institute is None:
        return
    own, sponsors = client.identity()[0], _list_sponsors(client, node)
    if institute == own:
        refuse("COINS-19", f"{own} is you, and the beacon must come from another member")
    if institute in sponsors:
        fact = f"{institute} is a sponsor of yours, and the beacon must come from an independent member"
        refuse("COINS-19", fact, "give another member as --institute")
    with open_own_log(node) as log:
        members = log.list_members()
        if institute not in members:
            near = get_close_matches(institute, members, 1)
            others = ", ".join([member for member in members if member not in (own, *sponsors)][:20])
            step = f"did you mean {near[0]}?" if near else f"the other members are {others}"
            refuse("COINS-19", f"{institute} is not a member of {log.origin}", step)
        if not _has_testnet_beacons(node, policy) and next(list_beacons(log, institute), None) is None:
            command = format_command("node", "beacon", "--hourly", node="CONFIG")
            step = (
                f"ask it to run {command}, where CONFIG is its node's configuration file; or choose another institute"
            )
            refuse("COINS-19", f"{institute} has not published a beacon value yet", step)


def _find_beacon_values(node: str, institute: str, ending: int) -> BeaconSearch:
    """Return the institute's beacon values just before and after the log index ``ending``."""
    with open_own_log(node) as log:
        return find_first_beacon(list_beacons(log, institute), ending)


def _describe_due(seen: BeaconSearch, *, on_demand: bool) -> str:
    """Say when the next beacon value is due."""
    if on_demand:
        return "The testnet logs one within seconds, if that member and a quorum of validators are running"
    due = 0 if seen.newest is None else (seen.newest // PERIOD_MS + 1) * PERIOD_MS
    if time.time_ns() // 1_000_000 < due:
        return f"It is due at {format_timestamp(due)}"
    last = "" if seen.newest is None else f", and the last one came at {format_timestamp(seen.newest)}"
    return f"It is overdue{last}: ask whether `glasslog node beacon --hourly` is running there"


def _write_key(key: ServingKey, output: Path) -> ServingKey:
    """Write the key file and return its contents. An existing file keeps its quality measurement.

    Raises:
        OperatingError: FILE-10 if the file holds a different key.
    """
    if not output.exists():
        key.write(output)
        return key
    existing = ServingKey.read(output)
    if (existing.key, existing.coins) != (key.key, key.coins):
        refuse("FILE-10", f"{output} holds a different key", "name another file with -o")
    return existing
