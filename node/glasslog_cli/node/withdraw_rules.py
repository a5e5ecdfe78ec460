"""Prepare a validator for a downgrade."""

from __future__ import annotations

from datetime import UTC, datetime

from glasslog.statement import encode_statement
from glasslog_cli.node.connection import connect
from glasslog_cli.node.submit import wait_until_published
from glasslog_cli.options import ConfigOption, JsonFlag
from glasslog_cli.output import print_json, print_line
from glasslog_host.commands import spell_command
from glasslog_host.errors import OperatingError
from glasslog_node.config import load_config


def command(config: ConfigOption, json: JsonFlag = False) -> None:
    """Prepare a validator for running an older release.

    The running node withdraws its declaration that it votes by the clock rule, which older releases do not follow.
    """
    from glasslog_host.genesis import load_genesis
    from glasslog_node.declaring import withdrawal_of_rules

    settings = load_config(config)
    member = load_genesis(settings.genesis).member(settings.name)
    if member.vote_key is None or member.author_key is None:
        fact = f"{settings.name} is not a validator with an author key, so it has declared no voting rules"
        step = (
            "stop the node; after lost state, once it shows a new height: "
            f"{spell_command('node', 'status', node=config)}"
        )
        raise OperatingError("CONFIG-21", fact, step)
    body = encode_statement(withdrawal_of_rules(member.name, member.vote_key, datetime.now(UTC).date().isoformat()))
    with connect(config, None, None, write=True) as node:
        answer = node.post_json("/v1/submissions", body, {"content-type": "application/cbor"})
        wait_until_published(node, str(answer["submission"]))
    if json:
        print_json({"name": settings.name, "submission": answer["submission"]})
        return
    print_line(f"{settings.name} no longer says that it votes by the clock rule.")
    print_line(
        "Next: stop the node, and start the older software. This release declares the rule again at every start."
    )
