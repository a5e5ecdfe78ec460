"""``glasslog coins new``: what an owner fixes before anybody can have learned from its answers (specs/coins.md)."""

from __future__ import annotations

import json
import time
from dataclasses import dataclass, replace
from difflib import get_close_matches
from pathlib import Path
from typing import Annotated, cast

import typer

from glasslog.dating import show_time
from glasslog.detection.announced import Announced
from glasslog.detection.tries import KEYS
from glasslog.policy import Policy
from glasslog.predicates.values import STATEMENT
from glasslog_cli.lab.emit import AsJson, Destination, NodeAddress, TokenFile, Waivers, check_destination
from glasslog_cli.lab.own_log import list_beacons, open_own_log
from glasslog_cli.location_parameters import location_option
from glasslog_cli.node.connection import find_policy
from glasslog_cli.reading.find import POLICY_HELP
from glasslog_host.commands import spell_command
from glasslog_host.errors import refuse
from glasslog_host.node_address import UNIX_PREFIX
from glasslog_host.texts import quote
from glasslog_lab.client import Client
from glasslog_lab.coins.beacons import PERIOD_MS, Drawn, find_drawn
from glasslog_lab.coins.key import ServingKey, Use
from glasslog_lab.coins.plan import Plan, read_plan
from glasslog_lab.coins.preparing import Preparation, Wanted, await_drawn
from glasslog_lab.coins.settings import find_given_model
from glasslog_lab.sealing.vault import Vault
from glasslog_reader.files import load_policy
from glasslog_reader.listing import CheckedLog


def new(  # noqa: PLR0913 - a command's options
    *,
    model: Annotated[
        str,
        location_option("The model that you serve, also by its content root or its statement's file.", metavar="MODEL"),
    ],
    plan: Annotated[
        Path, typer.Option(metavar="FOLDER", help="Texts and settings to measure suspects with: specs/coins.md, B2.")
    ],
    vault: Annotated[Path, typer.Option(help="Where the secret is kept: `glasslog vault new` makes one.")],
    institute: Annotated[
        str | None, typer.Option(metavar="NAME", help="The member whose random bytes go into the key. Not you.")
    ] = None,
    without_institute: Annotated[
        bool, typer.Option("--without-institute", help="Use nobody's: a finding then takes a far clearer result.")
    ] = False,
    group: Annotated[
        str | None,
        typer.Option(
            metavar="NAME", help="Serve one group of accounts alone with this key: its name, sealed with the secret."
        ),
    ] = None,
    use: Annotated[
        str | None,
        typer.Option(metavar="text|labels|dataset", help="What the coins choose. Left out: what the plan is for."),
    ] = None,
    output: Annotated[
        Path, typer.Option("--output", "-o", metavar="KEYFILE", help="Where to write the key to serve with.")
    ] = Path("coins.key"),
    anew: Annotated[
        bool, typer.Option("--anew", help="Make another secret than these options made before. It counts as a try.")
    ] = False,
    node: NodeAddress = None,
    token_file: TokenFile = None,
    policy: Annotated[
        Path | None, typer.Option(help=f"{POLICY_HELP} Left out: the one beside your node's genesis.")
    ] = None,
    waive: Waivers = None,
    as_json: AsJson = False,
) -> None:
    """Prepare to find your answers in others' models: fix a plan and a secret, then make the key to serve with.

    It waits for random bytes that the institute draws after your secret is in the log, mostly within an hour. Stop it
    whenever you like: the same words go on from there, and enter nothing twice.
    """
    _check_institute_options(institute, without_institute=without_institute)
    check_destination(Destination(), output)  # before anything is announced: each secret counts as a try
    if node is None:
        refuse("CLIENT-03", "no node is named", "add --node CONFIG, where CONFIG is your node's configuration file")
    found = read_plan(plan)
    wanted = Wanted(find_given_model(model, "--model")[0], _choose_use(use, found), institute, group)
    opened, trusted = Vault.open(vault), _load_policy(node, policy)
    with Client(node, token_file=token_file) as client:
        if institute is not None:
            _require_institute(node, institute, str(json.loads(client.fetch("/v1/status"))["name"]))
        prepared = Preparation.begin(opened, wanted, found, anew=anew)
        if output.exists() and not prepared.announced:  # afterwards it may be this very key
            refuse("FILE-10", f"{output} is there already", "name another file for the key with -o")
        for gap in () if prepared.announced else found.list_gaps(wanted.use):
            typer.echo(f"warning: {gap}", err=True)
        made = _make(prepared, client, node, trusted, waive)
    is_new = not output.exists()
    made = replace(made, key=_write(made.key, output))
    prepared.finish()
    value = {"key": str(output), "written": is_new, **made.to_value()}
    typer.echo(json.dumps(value) if as_json else "\n".join(made.describe(output, vault, plan, is_new=is_new)))


def _check_institute_options(institute: str | None, *, without_institute: bool) -> None:
    if (institute is None) != without_institute:
        fact = "no institute is named" if institute is None else "an institute is named beside --without-institute"
        step = "name one with --institute NAME; where nobody's bytes are to be had, --without-institute"
        refuse("COINS-19", fact, step)


@dataclass(frozen=True, slots=True)
class _Made:
    """A key, and what it rests on: the vault's ID of the secret, the announcement, an institute's random bytes."""

    key: ServingKey
    secret: str
    announced: Announced
    drawn: Drawn | None

    def to_value(self) -> dict[str, object]:
        """Return it as members of a JSON object, but for the key itself."""
        plan = cast("bytes", (self.announced.coins.plan.digest or {})[STATEMENT])
        return {
            "coins": self.key.coins.hex(), "index": self.announced.verified.index, "plan": plan.hex(),
            "secret": self.secret, "institute": self.announced.coins.institute,
            "drawn": None if self.drawn is None else self.drawn.first, "quality": self.key.quality,
        }  # fmt: skip

    def describe(self, output: Path, vault: Path, plan: Path, *, is_new: bool) -> list[str]:
        """Return what was made, what is not known of it, and what to do next."""
        if is_new:
            lines = [f"{output}: the key to serve with. Whoever has it can write text that passes for yours"]
        else:
            lines = [f"{output} has the key already. For another secret, which counts as a try: --anew and another -o"]
        lines.append(f"statement {self.key.coins.hex()} announced its secret, which the vault has as {self.secret}")
        if self.drawn is None:
            searched = f"2^{KEYS.bit_length() - 1}"
            lines.append(f"No institute drew bytes for this key; the bound allows for {searched} keys searched")
        else:
            lines.append(f"random bytes of log index {self.drawn.first} are in it")
        opening = spell_command("opening", self.secret, "-o", "secret.opening", vault=vault)
        lines.append(f"For a case, once a suspect was measured and logged: {opening}, and then `glasslog coins open`")
        return [*lines, self._say_next(output, plan)]

    def _say_next(self, output: Path, plan: Path) -> str:
        """Return what to do with the key first."""
        if self.key.use == "text":
            step = spell_command("coins", "quality", output, "MODEL", "TASKS")
            what = "MODEL is yours, and TASKS has an object with `prompt` and `answer` in each line"
            if self.key.quality is not None:
                return f"What your answers lose under this key was measured: {self.key.quality}"
            return f"What your answers lose under this key is unmeasured. Next, before you serve: {step}, where {what}"
        versions = ("FIRST", "SECOND") if self.key.use == "dataset" else ()
        step = spell_command("coins", "pick", *versions, "-o", "picked.jsonl", plan=plan, key=output)
        return f"Next: {step}{', where FIRST and SECOND are the two versions' if versions else ''}"


def _make(prepared: Preparation, client: Client, node: str, policy: Policy, waive: list[str] | None) -> _Made:
    """Announce the secret, wait for the institute's random bytes, and make the key."""
    announced = prepared.announce(client, policy, waive)
    if not prepared.finished:
        typer.echo(f"the secret is sealed, and announced at log index {announced.verified.index}", err=True)
    institute, drawn = announced.coins.institute, None
    if institute is not None:
        drawn = await_drawn(
            lambda: _look(node, institute, announced.ending), lambda seen: _tell_waiting(institute, seen)
        )
    key = prepared.make_key(client, policy, announced, drawn)
    return _Made(key, prepared.entry, announced, drawn)


def _load_policy(node: str, policy: Path | None) -> Policy:
    """Return the policy that is named, or the one beside the node's genesis."""
    found = policy or (None if "://" in node or node.startswith(UNIX_PREFIX) else find_policy(Path(node)))
    if found is None:
        refuse("VERIFY-02", f"no policy is named, and none lies beside the genesis of {node}")
    return load_policy(found)


def _choose_use(use: str | None, plan: Plan) -> Use:
    """Return what the coins choose: words where the plan has texts; else labels, or versions of records if said so."""
    fitting: tuple[Use, ...] = ("labels", "dataset") if plan.inputs else ("text",)
    chosen: Use | None = next((one for one in fitting if use in (None, one)), None)
    if chosen is None:
        what = "inputs with two candidates" if plan.inputs else "texts"
        fact = f"--use {quote(use)} does not go with {plan.folder}, which has {what}"
        refuse("COINS-10", fact, f"write --use {' or --use '.join(fitting)}")
    return chosen


def _require_institute(node: str, institute: str, own: str) -> None:
    """Refuse an institute whose random bytes would never come, or would be the owner's own.

    Raises:
        OperatingError: COINS-19.
    """
    if institute == own:
        refuse("COINS-19", f"{own} is you: whoever draws the bytes must not be who keeps the secret")
    with open_own_log(node) as source:
        log = CheckedLog(source)
        members = log.members()
        if institute not in members:
            near = get_close_matches(institute, members, 1)
            others = ", ".join([one for one in members if one != own][:20])
            step = f"did you mean {near[0]}?" if near else f"its other members are {others}"
            refuse("COINS-19", f"{institute} is no member of {log.origin}", step)
        if next(list_beacons(log, institute), None) is None:
            command = spell_command("attest", "beacon", "--hourly", node="CONFIG")
            step = f"ask it to run {command}, where CONFIG is its node's configuration file; or name another"
            refuse("COINS-19", f"{institute} has entered no random bytes yet, so nobody knows when it will", step)


def _look(node: str, institute: str, ending: int) -> Drawn:
    """Return the institute's random bytes around the end of a height."""
    with open_own_log(node) as source:
        return find_drawn(list_beacons(CheckedLog(source), institute), ending)


def _tell_waiting(institute: str, seen: Drawn) -> None:
    """Say what is waited for, until when, and that it can be stopped."""
    now = time.time_ns() // 1_000_000
    due = 0 if seen.newest is None else (seen.newest // PERIOD_MS + 1) * PERIOD_MS
    if now < due:
        until = f"They are due at {show_time(due)}"
    else:
        last = "" if seen.newest is None else f", and the last came at {show_time(seen.newest)}"
        until = f"They are overdue{last}: ask whether `glasslog attest beacon --hourly` runs there"
    typer.echo(f"waiting for the next random bytes of {institute}. {until}", err=True)
    typer.echo("Ctrl-C stops it and loses nothing: the same command goes on from here", err=True)


def _write(key: ServingKey, output: Path) -> ServingKey:
    """Write the key's file, and return what is in it: where it was there already, the measured quality too.

    Raises:
        OperatingError: FILE-10, there is another key.
    """
    if not output.exists():
        key.write(output)
        return key
    there = ServingKey.read(output)
    if (there.key, there.coins) != (key.key, key.coins):
        refuse("FILE-10", f"{output} has another key", "name another file with -o")
    return there
