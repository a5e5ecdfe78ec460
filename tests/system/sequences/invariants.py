"""Two promises that need no specification. They hold even where ``model.py`` repeats a mistake of the rules."""

from system.sequences.model import NOT_FOR_CAUSE, Log


def find_standing_veto(events, rule, folder):
    """Return a veto of these very files by one of the rule's authors, who has not approved them again; or None.

    Files with such a veto must never start.
    """
    log = Log(events)
    for veto in log.withdrawals:
        vetoed = veto.target
        if veto.reason in NOT_FOR_CAUSE or vetoed.author not in rule or vetoed.folder != folder:
            continue
        later = (each for each in log.approvals if each.at > veto.at and each.author == vetoed.author)
        # An author who withdrew its own release may also take that back with another release.
        if not any(each.folder == folder and (each.is_pin or not vetoed.is_pin) for each in later):
            return veto
    return None


def find_missed_commit(started, commits, is_allowed):
    """Return an allowed commit of a repository whose name ``started`` no commit; or None.

    While some commit is allowed, the name must start one.
    """
    return None if started else next(filter(is_allowed, commits), None)
