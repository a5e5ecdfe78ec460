"""``glasslog log witness``: collect and check cosignatures of external witnesses on a log's checkpoints."""

from __future__ import annotations

from contextlib import ExitStack, closing, nullcontext
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from glasslog.crypto.checkpoint import Checkpoint
from glasslog.crypto.signed_note import Note
from glasslog.errors import UnconfirmedError
from glasslog.trust.policy import Evaluation, Policy, select_validators
from glasslog.trust.witness_protocol import demand_witnesses
from glasslog_cli.options import JsonFlag
from glasslog_cli.output import EXIT_UNCONFIRMED, print_document, print_json, print_line
from glasslog_cli.stop_signals import cancel_when_stopped
from glasslog_host.contexts import describe_policy
from glasslog_host.errors import refuse
from glasslog_host.shell_commands import format_command
from glasslog_reader.checkpoint_files import read_checkpoint, read_note_file
from glasslog_reader.light.trust_root import follow_source
from glasslog_reader.sources import open_source
from glasslog_reader.trust_files import read_policy_file
from glasslog_reader.witnessing.witnessed_log import read_witnessed, require_same_log

if TYPE_CHECKING:
    from glasslog_store.witness_config import Witnessing

_CONFIG_HELP = "A file with a [witnessing] table: the node's configuration, or a separate file."


def feed(
    config: Annotated[Path, typer.Option(help=_CONFIG_HELP)],
    source: Annotated[
        str | None,
        typer.Option(
            "--log", metavar="URL|PATH", help="Read checkpoints from this mirror or node instead of your own node."
        ),
    ] = None,
    output: Annotated[
        Path | None,
        typer.Option("--output", "-o", metavar="DIR", help="With --log: where to keep the cosigned checkpoints."),
    ] = None,
    once: Annotated[bool, typer.Option("--once", help="Submit the current checkpoint and exit.")] = False,
) -> None:
    """Submit each new checkpoint to public witnesses and keep their cosignatures.

    This runs beside a node or any copy of the log, until Ctrl-C or SIGTERM.

    Exit status: with --once, 0 if a quorum of witnesses cosigned, otherwise 3.
    """
    import trio

    from glasslog_host.files.checked_folder import CheckedFolder
    from glasslog_host.files.genesis_file import load_genesis
    from glasslog_host.files.static_log_files import LogFolder
    from glasslog_node.config import load_config, load_witnessing
    from glasslog_node.operations.telemetry import configure_logging
    from glasslog_reader.witnessing.feeder import Feeder
    from glasslog_reader.witnessing.published_log import of_source, of_store
    from glasslog_store.followed_store import FollowedStore

    if (source is None) != (output is None):
        refuse("WITNESS-10", "--log and --output must be given together")
    with ExitStack() as stack:
        if source is None or output is None:
            settings = load_config(config)
            configure_logging(settings.log.level, settings.log.format)
            witnessing = settings.witnessing
            folder: LogFolder = CheckedFolder(settings.witnessed)
            genesis = load_genesis(settings.genesis)
            store = stack.enter_context(closing(FollowedStore(settings.data, genesis.leaves, follows=not once)))
            log = of_store(store)
        else:
            configure_logging("info", "auto")
            witnessing, folder = load_witnessing(config), LogFolder(output)
            log = of_source(source)
        _require_witnesses(witnessing, config)
        stack.enter_context(folder.locked())

        async def main() -> bool:
            feeder = Feeder(log, witnessing, folder)
            if once:
                return await feeder.run_once()
            async with trio.open_nursery() as nursery:
                await nursery.start(cancel_when_stopped, nursery.cancel_scope)
                nursery.start_soon(feeder.run)
            return True

        if not trio.run(main):
            raise typer.Exit(EXIT_UNCONFIRMED)


def _require_witnesses(witnessing: Witnessing, config: Path) -> None:
    if not witnessing.witnesses:
        step = 'add [witnessing.witnesses."NAME"] with url and keys'
        refuse("WITNESS-10", f"{config} names no witness", step)


def policy(
    validators: Annotated[Path, typer.Option("--policy", help="The log's trust policy.")],
    config: Annotated[Path | None, typer.Option(help=_CONFIG_HELP)] = None,
) -> None:
    """Print a trust policy that also requires a quorum of the configured witnesses.

    Without --config, print only the validators' part of the policy.
    """
    trusted = select_validators(Policy.parse(read_policy_file(validators)))
    if config is not None:
        from glasslog_node.config import load_witnessing

        witnessing = load_witnessing(config)
        _require_witnesses(witnessing, config)
        keys = {name: witness.verifier_keys for name, witness in witnessing.witnesses.items()}
        addresses = {name: witness.url for name, witness in witnessing.witnesses.items()}
        trusted = demand_witnesses(trusted, keys, witnessing.needed, addresses)
    print_document(trusted.format().decode())


def check(
    target: Annotated[
        str, typer.Option("--log", metavar="PATH|URL", help="The log, or a file with a signed checkpoint.")
    ],
    trusted: Annotated[Path, typer.Option("--policy", help="A trust policy that names witnesses.")],
    json: JsonFlag = False,
) -> None:
    """Check that a policy's witnesses cosigned a checkpoint, and that the served log extends it."""
    rules = Policy.parse(read_policy_file(trusted))
    if select_validators(rules) == rules:
        step = format_command("log", "witness", "policy", policy=trusted, config="CONFIG")
        fact = f"{trusted} names no witness besides the log's validators"
        refuse("WITNESS-10", fact, f"create one that does: {step}, where CONFIG is a file with a [witnessing] table")
    with nullcontext() if Path(target).is_file() else open_source(target) as log:
        data = read_note_file(Path(target)) if log is None else read_witnessed(log)
        if data is None:
            step = "ask its operator to run `glasslog log witness feed`, or give a checkpoint that witnesses cosigned"
            refuse("WITNESS-07", f"{target} has no witnessed checkpoint", step)
        followed = rules if log is None else follow_source(log, rules, data).policy
        checkpoint, names = check_note(data, target, followed)
        if log is not None:
            require_same_log(log, Note.parse(data), rules)
    used = describe_policy(trusted)
    if json:
        value = {"origin": checkpoint.origin, "size": checkpoint.size, "root": checkpoint.root.hex(), "cosigned": names}
        print_json({**value, "trust_policy": used.to_value()})
        return
    print_line(f"WITNESSED  {checkpoint.origin} at size {checkpoint.size}", verdict="pass")
    print_line(f"  satisfied    {', '.join(names)}")
    print_line("  compared     " + ("with the served log, which extends this checkpoint" if log else "with no log"))
    print_line(used.line)


def check_note(data: bytes, where: str, rules: Policy) -> tuple[Checkpoint, list[str]]:
    """Verify a signed checkpoint against a policy; return it and the policy's groups that cosigned it.

    Raises:
        MissingError: NOTE-nn or CHECKPOINT-nn if it is malformed.
        UnconfirmedError: POLICY-nn if the policy is not satisfied.
    """
    note, checkpoint = read_checkpoint(data, where)
    evaluation = rules.evaluate(note)
    evaluation.refuse_incomplete()
    if missing := _list_missing(rules, evaluation):
        raise UnconfirmedError("POLICY-02", f"the checkpoint lacks cosignatures: {missing}")
    rules.check(note)
    groups = {group.name for group in rules.groups}
    return checkpoint, [name for name in evaluation.cosigned if name in groups]


def _list_missing(policy: Policy, evaluation: Evaluation) -> str:
    """Describe the policy's signer groups that lack cosignatures; return an empty string if there are none."""
    cosigned, groups = set(evaluation.cosigned), {group.name: group for group in policy.groups}
    if evaluation.satisfied or policy.quorum not in groups:
        return ""
    parts = [groups[name] for name in groups[policy.quorum].members if name in groups and name not in cosigned]
    return ", ".join(f"{part.name} has {len(cosigned & set(part.members))} of {part.threshold}" for part in parts)
