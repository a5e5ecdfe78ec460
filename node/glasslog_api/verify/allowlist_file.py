"""Read an allowlist, and combine it with the caller's options, which can tighten it but not loosen it."""

from __future__ import annotations

import os
from collections.abc import Iterator, Sequence
from dataclasses import replace
from hashlib import sha256
from pathlib import Path

from glasslog.allowlist import ALLOWLIST_BYTES_MAX, Allowlist, parse_allowlist
from glasslog.allowlist_rule import Rule
from glasslog.claims.verdict import copy_age
from glasslog.errors import ProtocolError
from glasslog_api.arguments import StrPath
from glasslog_api.verify.files.comparison import Scope
from glasslog_api.verify.request import Options, Request, find_copies, require_policy
from glasslog_api.verify.result import REFUSED, AllowlistUsed, Reason, VerificationError
from glasslog_api.verify.rules.requirements import Requirements
from glasslog_api.verify.rules.rule_conditions import RuleConditions
from glasslog_host.contexts import ADDRESS_PREFIXES, Setting, describe_policy, is_same_node
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.files.file_io import read_small
from glasslog_host.text_files import TextError, parse_table
from glasslog_reader.trusted_examiners import read_trust

_SOURCE = "the allowlist"
# Advice that names an option, with the key that a rule needs instead.
_KEYS_FOR_OPTIONS = {
    "add --partial": "set partial = true in the rule",
    "add --allow-self-reported": "set allow_self_reported = true in the rule",
    "with --partial": "with partial = true in the rule",
    "with --weights-only": "with weights_only = true in the rule",
    "leave out --weights-only": "remove weights_only from the rule",
    "--follow-links": "follow_links = true in the allowlist",
    "--log ADDRESS": 'log = "ADDRESS" in the allowlist',
    "use a local copy of the log": "set the allowlist's log to a local copy",
    "add --offline": "set offline = true in the allowlist",
    "add --max-age": "set the allowlist's max_age to",
}


def apply_allowlist(path: Path, given: Options, options: Requirements) -> Request:
    """Return the request that an allowlist makes, with one alternative for each rule.

    Raises:
        OperatingError: ALLOWLIST-nn; FILE-nn it cannot be read; VERIFY-02 there is no trust policy.
    """
    allowlist, used = read_allowlist(path)
    named_policy, named_log = _resolve(allowlist.policy, path), _resolve(allowlist.log, path)
    for option in _list_loosening(allowlist, given, options):
        refuse("ALLOWLIST-02", f"{option} would loosen the allowlist {path}")
    if not _is_same_policy(given.policy, named_policy):
        _check_same("policy", given.policy, named_policy, path)
    _check_same("log", given.log, named_log, path)

    policy = require_policy(given.policy) if named_policy is None else Setting(named_policy, _SOURCE)
    log = given.log if given.offline else named_log or given.log
    copies = find_copies(log, policy, offline=given.offline, asks_policy=not allowlist.offline)
    if copies.is_empty and not allowlist.offline:
        fact = f"the allowlist {path} has no log, and without one no withdrawal can be seen"
        refuse("ALLOWLIST-04", fact, 'add log = "URL" at its top; or add offline = true to rely on proof files alone')

    # An option can shorten the file's limit, but not lengthen it. A proof file has no limit by default.
    max_age = allowlist.max_age
    if max_age is None and not copies.is_empty:
        max_age = copy_age.DEFAULT_MAX_AGE
    tightest = min(filter(None, (max_age, options.max_age)), default=None)

    # A veto by any approver stops a model, whichever rule would allow it.
    vetoers = tuple(dict.fromkeys(pinner for rule in allowlist.allow for pinner in rule.pinned_by))
    publishers = tuple(dict.fromkeys(publisher for rule in allowlist.allow for publisher in rule.publishers))
    shared = replace(options, trust=read_trust([*allowlist.trust, *options.trust]), vetoers=vetoers, max_age=tightest)
    return Request(
        policy=policy,
        copies=copies,
        allows_offline=allowlist.offline,
        follows_links=allowlist.follow_links,
        alternatives=[_apply_rule(rule, shared, publishers) for rule in allowlist.allow],
        allowlist=used,
        isolates=allowlist.isolate,
    )


def read_allowlist(path: Path) -> tuple[Allowlist, AllowlistUsed]:
    """Return a parsed allowlist, and how verdicts name it. Errors as ``apply_allowlist``."""
    data = read_small(path, ALLOWLIST_BYTES_MAX)
    try:
        return parse_allowlist(parse_table(data)), AllowlistUsed(path=str(path), sha256=sha256(data).hexdigest())
    except TextError as error:
        raise OperatingError("ALLOWLIST-01", f"the allowlist {path} {error.fact}", error.next_step) from error
    except ProtocolError as error:
        raise OperatingError(error.code, f"in the allowlist {path}, {error.fact}", error.next_step) from error


def _resolve(value: str | None, allowlist: Path) -> str | None:
    """Return an address as it is, and a path relative to the allowlist's folder."""
    if value is None or value.startswith(ADDRESS_PREFIXES):
        return value
    return str(allowlist.parent / os.path.expanduser(value))  # noqa: PTH111  raises nothing for an unknown user


def _is_same_policy(given: StrPath | None, named: str | None) -> bool:
    """Return whether two files have the same trust policy, so that it does not matter which of them is used."""
    if given is None or named is None or not Path(given).is_file():
        return False
    return describe_policy(given).sha256 == describe_policy(named).sha256


def _check_same(key: str, given: StrPath | None, named: str | None, path: Path) -> None:
    """Refuse another trust policy or log. Even a genuine mirror could be chosen for lacking a recent withdrawal."""
    if given is not None and named is not None and not is_same_node(os.fspath(given), named.rstrip("/")):
        refuse("ALLOWLIST-02", f"--{key} differs from the {key} in the allowlist {path}, which is {named}")


def _list_loosening(allowlist: Allowlist, given: Options, options: Requirements) -> Iterator[str]:
    """Yield the options that permit what the allowlist permits nowhere. Elsewhere the rules alone decide."""
    rules, scope = allowlist.allow, options.scope
    missing = {pattern for rule in rules for pattern in rule.allow_missing}
    for option, is_given, is_permitted in (
        ("--offline", given.offline, allowlist.offline and allowlist.log is None),
        ("--accept", bool(options.rule.accept or options.rule.accept_warnings), False),
        ("--follow-links", given.follow_links, allowlist.follow_links),
        ("--allow-missing", bool(scope.allowed_missing), missing.issuperset(scope.allowed_missing)),
        ("--partial", scope.is_partial, any(rule.partial or rule.allow_missing for rule in rules)),
        ("--weights-only", scope.weights_only, any(rule.weights_only for rule in rules)),
        ("--allow-self-reported", options.allows_self_reported, any(rule.allow_self_reported for rule in rules)),
        # A further examiner can only object to a model, unless its matching replay would meet a requirement.
        (
            "--trust",
            not set(options.trust) <= set(allowlist.trust),
            all("replay" not in rule.require for rule in rules),
        ),
    ):
        if is_given and not is_permitted:
            yield option


def _apply_rule(rule: Rule, options: Requirements, publishers: tuple[str, ...]) -> Requirements:
    """Return a rule's requirements. ``publishers`` are those of all rules.

    All of its authors are searched even if an option names one of them, because the others' withdrawals still count.
    """
    asks_for_run = options.needs_run and not options.allows_self_reported
    return replace(
        options,
        publishers=rule.publishers,
        pinners=rule.pinned_by,
        accepted=tuple(dict.fromkeys((*rule.publishers, *rule.pinned_by, *rule.ancestors_pinned_by))),
        # The withdrawal of a base stops a release, so no rule may admit a pin of the same weights instead.
        releasers=publishers if rule.pinned_by else (),
        scope=Scope.parse(rule.allow_missing, weights_only=rule.weights_only, partial=rule.partial),
        required=options.required.union(rule.require),
        allows_self_reported=rule.allow_self_reported and not asks_for_run,
        is_strict=True,
        may_accept=not options.is_strict,
        conditions=RuleConditions(rule, options.publishers, options.pinners, options.rule.licenses),
    )


def add_refusal(nearest: VerificationError, others: Sequence[VerificationError]) -> VerificationError:
    """Return the nearest rule's failure. One that only lacks a log also says why another rule refuses the release."""
    refusal = next((each for each in others if each.status == REFUSED and each.release is not None), None)
    if refusal is None or any(reason.code != "no-log" for reason in nearest.reasons):
        return nearest
    explained = VerificationError(nearest.status, [*nearest.reasons, *refusal.reasons])
    explained.allowlist = nearest.allowlist
    return explained


def advise_keys(reason: Reason) -> Reason:
    """Return a reason whose advice names the allowlist's keys, because the options would be refused as loosening it."""
    step, option, _ = reason.next_step.partition("add --allow-missing")
    step += "list them in allow_missing in the rule" if option else ""
    for advice, key in _KEYS_FOR_OPTIONS.items():
        step = step.replace(advice, key)
    return replace(reason, next_step=step)
