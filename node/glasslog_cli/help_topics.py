"""``glasslog help exit-codes``, ``environment`` and ``errors``."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Annotated

import typer

from glasslog.audit.report import RULES
from glasslog.codes import Code, Family, list_families
from glasslog_cli import output
from glasslog_cli.help_format import format_rows
from glasslog_cli.options import JsonFlag
from glasslog_cli.output import print_json, print_lines, print_result

EXIT_CODES = {
    0: "Success. For a check: it passed.",
    output.EXIT_BROKEN: "A check failed: a proof, a log or a model is not what it claims to be.",
    output.EXIT_UNABLE: "The command could not run: wrong usage, or something is missing or unreadable.",
    output.EXIT_UNCONFIRMED: "Undetermined: nothing failed, but information or a trusted signature is missing.",
    4: "A detection test ran and found nothing.",
    output.EXIT_BUG: "A bug in glasslog. The message says where the details are.",
    output.EXIT_AGAIN: "A temporary failure of a node or of the log. Try again.",
    output.EXIT_INTERRUPTED: "Interrupted by Ctrl-C.",
    output.EXIT_UNREAD: "The program that read the output closed it, as `| head` does.",
}
VARIABLES = {
    "GLASSLOG_CONTEXT": "The context to use instead of the current one, or none.",
    "GLASSLOG_NODE": "Default for --node. Unlike a context, it makes `attest` without -o submit, but never a test.",
    "GLASSLOG_LOG": "Default for --log.",
    "GLASSLOG_POLICY": "Default for --policy.",
    "GLASSLOG_ALLOWLIST": "Default for --allowlist. While it is set, `verify` takes only models.",
    "GLASSLOG_TOKEN_FILE": "Default for --token-file.",
    "GLASSLOG_SPOOL": "Default for --spool, unless the command has -o.",
    "GLASSLOG_AUTHOR": "Default for --author.",
    "GLASSLOG_EVIDENCE": "Default for --store of `vault originals`.",
    "GLASSLOG_PASSPHRASE_FILE": "A file whose first line is the passphrase of encrypted keys.",
    "GLASSLOG_RUN_NAME": "Default for --name of `record`.",
    "GLASSLOG_RUN_DATASETS": "Default for --dataset of `record`.",
    "GLASSLOG_RUN_DATA_ORDER": "Default for --data-order of `record`.",
    "GLASSLOG_RUN_SEED": "Default for --seed of `record`.",
    "GLASSLOG_RUN_HYPERPARAMETERS": "Default for --hyperparameter of `record`.",
    "GLASSLOG_COINS_KEY": "The watermark key files of a vLLM server.",
    "GLASSLOG_COINS_TRUST_REQUESTS": "1 lets a request to a vLLM server choose or disable the watermark.",
    "GLASSLOG_COMMAND": "The program name to print in next steps, instead of glasslog.",
    "GLASSLOG_INSTALL_HINT": "The next step to print instead of `pip install`; {} stands for the missing packages.",
    "GLASSLOG_DEBUG": "1 prints a traceback with every error.",
    "SSL_CERT_FILE": "A PEM file of further certificate authorities to trust.",
    "HTTPS_PROXY": "The proxy for https:// addresses. HTTP_PROXY, ALL_PROXY and NO_PROXY are read too.",
    "NO_COLOR": "Any value disables colour.",
    "XDG_CONFIG_HOME": "Contexts are stored in its subfolder glasslog. Default: ~/.config.",
    "XDG_DATA_HOME": "`glasslog init` stores logs in its subfolder glasslog. Default: ~/.local/share.",
    "XDG_CACHE_HOME": "Digests are cached in its subfolder glasslog. Default: ~/.cache.",
}


def show_exit_codes(json: JsonFlag = False) -> None:
    """List the exit codes. A command's help says where it uses them differently."""
    _print_table("Exit codes", "exit_codes", {str(code): meaning for code, meaning in EXIT_CODES.items()}, json=json)


def show_environment(json: JsonFlag = False) -> None:
    """List the environment variables. An option overrides a variable, and a variable overrides the context."""
    _print_table("Environment variables", "variables", VARIABLES, json=json)


def _print_table(heading: str, field: str, rows: Mapping[str, str], *, json: bool) -> None:
    if json:
        print_json({field: rows})
    else:
        output.print_text("\n".join(format_rows(heading, list(rows.items()))) + "\n")


def explain_error(
    code: Annotated[str | None, typer.Argument(help="A code such as FILE-01, or a family such as FILE.")] = None,
    json: JsonFlag = False,
) -> None:
    """Explain an error code and its next step. Without a code, list the families of codes."""
    families, query = list_all(), (code or "").upper()
    found = find_codes(families, query)
    if query and not found:
        raise typer.BadParameter(f"there is no code {query}; `glasslog help errors` lists the families")
    if not query and not json:
        print_lines(f"{name:<10}  {family.about}" for name, family in families.items())
        return
    codes = [{"code": name, "means": error.meaning, "next": error.next_step} for name, error in found.items()]
    lines = [
        line for name, error in found.items() for line in (f"{name}  {error.meaning}", f"  Next: {error.next_step}")
    ]
    print_result({"codes": codes}, lines, json=json)


def list_all() -> Mapping[str, Family]:
    """Return all error families, including the audit rules, which are defined in code (specs/protocol/auditing.md)."""
    step = "audit another copy; if it has the same finding, the log itself is broken"
    rules = {code: Code(f"an audit found a violation of this rule: {rule.holds}", step) for code, rule in RULES.items()}
    families = {**list_families(), "AUDIT": Family("violations that an audit finds in a log", rules)}
    return dict(sorted(families.items()))


def find_codes(families: Mapping[str, Family], query: str) -> dict[str, Code]:
    """Return one code, a family's codes, or all codes for an empty query."""
    name, _, number = query.partition("-")
    family = families.get(name)
    if family is None:
        return {} if query else {code: error for family in families.values() for code, error in family.codes.items()}
    if not number:
        return dict(family.codes)
    return {query: family.codes[query]} if query in family.codes else {}
