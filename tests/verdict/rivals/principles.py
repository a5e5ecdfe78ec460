"""The five principles of specs/protocol/disputes.md as tests, which compare stories or use the truth behind one.

Each test yields a `Case` wherever a story meets its precondition. Where the principles promise nothing, it yields none.
"""

import random
import re
from collections.abc import Callable
from dataclasses import replace
from functools import partial
from typing import NamedTuple

from verdict.rivals import moves as m
from verdict.rivals.answers import ADVERSE, PAGES, READERS, REQUIRE_REPLAY, STRICT, Question
from verdict.rivals.moves import select
from verdict.rivals.story import is_adverse, list_sides

_OUTVOTING = 2  # f + 1 of four validators
_PARTIAL_WORDS = ("speaks for", "points at", "has no dispute")


class Case(NamedTuple):
    """`judge` takes one reader's answers to the `questions`, and yields the cause of each failure."""

    name: str
    questions: tuple[Question, ...]
    judge: Callable
    readers: tuple[str, ...] = PAGES


def append_intrusions(story):
    """Principle 1: the reader chooses the examiners."""
    relied_on = story.list_relied_on(story.focus)
    changed = story.with_moves([*story.moves, *(each for each in story.intrusions if each.by not in relied_on)])
    yield from _expect_same_verdict("1 appended entries change nothing", story, changed)


def delete_void_results(story):
    """Principle 2: a result counts everywhere or nowhere."""
    relied_on = story.list_relied_on(story.focus)
    void = [each for each in select(story.moves, m.RESULTS) if each.by not in relied_on and _is_void(story, each)]
    yield from _expect_same_verdict("2 results that do not count change nothing", story.without(void), story)


def _is_void(story, result):
    claims = select(story.before(result), (m.Attest, m.Collect), by=result.by)
    if not story.is_chosen(result.by):
        return True
    if any(each.work in list_sides(result) and not story.is_withdrawn(each) for each in claims):
        return not is_adverse(result)  # an adverse one may be a party's admission
    defect = getattr(result, "defect", None)
    if defect == "unknown beacon":  # an examiner may draw its sample with an outside beacon
        return False
    return defect in ("segment", "key") or (defect is not None and not is_adverse(result))


def _expect_same_verdict(name, shorter, longer):
    added, model = [each for each in longer.moves if each not in shorter.moves], longer.focus
    if not added or not shorter.is_published(model):
        return
    # `--require replay` accepts another member's matching replay, until that member takes it back.
    replays = select(longer.moves, m.Replay, defect=None)
    accepted = {each.by for each in replays if each.outcome in ("exact", "within-tolerance") and "@" not in each.by}
    is_exempt = any(each.by in accepted for each in added)
    readers = tuple(each for each in READERS if not (is_exempt and each == REQUIRE_REPLAY))
    yield Case(name, (Question(shorter, model), Question(longer, model)), _compare_verdicts_and_reasons, readers)


def _compare_verdicts_and_reasons(before, after):
    yield from _compare_verdicts(before, after)
    if not before.reasons <= after.reasons:
        yield "the answer loses a reason"


def _compare_verdicts(before, after):
    for field, old in before.verdict.items():
        new = after.verdict[field]
        if isinstance(old, set):
            yield from (f"{field} {'gain' if each in new else 'lose'} {each}" for each in sorted(old ^ new))
        elif old != new:
            yield f"{field} changes from {old} to {new}"


def swap_sides(story):
    """Principle 3: a link belongs to a pair."""
    for link in story.list_true_results(m.Compare)[:1]:
        swapped = replace(link, work=link.reference, reference=link.work)
        if swapped in story.moves or select(story.moves, m.Withdraw, target=link):
            continue
        changed = story.with_moves(swapped if each == link else each for each in story.moves)
        models = [story.truth(side).name for side in (link.work, link.reference)]
        for model in models:
            questions = Question(story, model), Question(changed, model)
            readers = READERS if story.is_published(model) else PAGES
            yield Case("3 swapped sides change nothing", questions, _compare_pages, readers)
        if not m.is_dataset(link.work) and all(_has_room(story, link, model) for model in models):
            questions = tuple(Question(story, model) for model in models)
            # A page names its own claim, and the first claim to the other work. With two claims, those can differ.
            has_one_name = all(story.is_owner_first(each) or not story.list_commitments(each) for each in models)
            yield Case("3 both pages state a link", questions, partial(_expect_same_sentence, link, has_one_name))


def _compare_pages(before, after):
    yield from _compare_verdicts(before, after)
    if {text for text, _ in before.points} != {text for text, _ in after.points}:
        yield "the answer changes"


def _expect_same_sentence(link, has_one_name, *answers):
    first, second = (answer.list_sentences(link) for answer in answers)
    if not (first and second):
        if not any(answer.may_omit for answer in answers):
            yield "a page omits the link"
    elif has_one_name and not _read_openings(first) & _read_openings(second):
        yield "the sentences differ"


def _read_openings(items):
    """Return each item's first sentence without authors and digests, which an answer omits for its own model."""
    return {re.sub(r"\S+'s | \(digest \w+\)", "", item.partition(". ")[0]) for item in items}


def delete_suspect(story):
    """Principle 3: a work needs no author."""
    links = [each for each in story.list_true_results((m.Compare, m.Detect)) if not m.is_dataset(each.work)]
    for link in [each for each in links if _has_room(story, each, each.work)][-1:]:
        changed = story.without(select(story.moves, (m.Attest, m.Train, m.Segment), work=link.work))
        if link in changed.moves:
            suspect = "an API" if link.work == m.API else "unclaimed weights"
            yield Case(
                f"3 a link with {suspect} is shown", (Question(changed, link.work),), partial(_expect_shown, [link])
            )


def _has_room(story, move, model):
    """Return whether this is its author's first point about a model. A page may leave out further ones."""
    earlier = select(story.before(move), (m.Finding, m.Replay), by=move.by)
    works = {*story.list_cited(model)}
    return not any(list_sides(each) & works for each in earlier if getattr(each, "outcome", None) != "pending")


def _expect_shown(moves, answer):
    if answer.may_omit:
        return
    yield from (f"no item cites {_describe(each)}" for each in moves if not answer.list_sentences(each))


def _describe(move):
    if isinstance(move, m.Accuse):
        return "a publisher's accusation" if "@" in move.by else "an accusation"
    if isinstance(move, m.Compare):
        return "an overlap" if m.is_dataset(move.work) else "a fingerprint link"
    return "a watermark" if isinstance(move, m.Detect) else "a diverged replay"


def _list_accusations(story, model):
    """Return the accusations that members and the honest lab maintain against another author's model."""
    accusers = {*m.MEMBERS, *m.VALIDATORS, story.truth("alpha").owner} - {story.truth(model).owner}
    return [
        each for each in select(story.moves, m.Accuse, work=model) if each.by in accusers and story.is_last_word(each)
    ]


def _list_results_against(story, model):
    works = {model, m.data_of(model)} & {*story.list_cited(model)}
    return [each for each in story.list_true_results() if list_sides(each) & works]


def _find_measurement(story, result):
    """Return the move with which the examiner's test began."""
    is_keyed = isinstance(result, m.Detect)
    return select(story.moves, m.Detect, by=result.by, work=result.work)[0] if is_keyed else result


def insert_evasions(story):
    """Principle 4: the accused can add, but never subtract."""
    results, accusations = _list_results_against(story, "beta"), _list_accusations(story, "beta")
    if not story.is_published("beta") or not (results or accusations):
        return
    numbers = random.Random(story.seed)
    starts = {each: story.moves.index(_find_measurement(story, each)) for each in results or accusations}
    point = max(numbers.choice([*starts.values()]), story.moves.index(story.list_own(m.Publish, "beta")[0]))
    moves, position = list(story.moves), point
    for evasion in (each for each in story.evasions if each not in story.moves):
        position = numbers.choice([position + 1, numbers.randint(position + 1, len(moves))])
        moves.insert(position, evasion)
    changed = story.with_moves(moves)
    if changed == story:
        return
    begun = [each for each in results if starts[each] <= point]
    shown = [each for each in (*begun, *accusations) if _has_room(story, each, "beta")]
    questions = Question(story, "beta"), Question(changed, "beta")
    yield Case("4 the accused subtracts nothing", questions, partial(_expect_kept, begun, shown))
    if begun and not any(map(is_adverse, {*select(story.moves[point + 1 :], m.RESULTS)} - {*begun})):
        yield Case("4 a refusal stays", questions, _expect_still_refused, (STRICT, REQUIRE_REPLAY))
    if changed.is_published("beta-2") and (inherited := [each for each in shown if each in begun]):
        questions = Question(story, "beta"), Question(changed, "beta-2")
        yield Case("4 results follow a name", questions, partial(_expect_inherited, inherited))


def _expect_kept(results, shown, before, after):
    yield from _expect_shown([each for each in shown if before.list_sentences(each)], after)
    grades = {kind for kind, move in before.flags if move in results} & ADVERSE
    yield from (f"flags lose {kind}" for kind in sorted(grades - after.adverse_flags))


def _expect_still_refused(before, after):
    if (
        before.verdict["status"]
        and before.verdict["objections"] & {"evidence", "replay-diverged"}
        and not after.verdict["status"]
    ):
        yield "the model is accepted"


def _expect_inherited(results, earlier, replacement):
    flagging = {move for kind, move in earlier.flags if kind in ADVERSE}
    yield from _expect_shown([each for each in results if each in flagging], replacement)


def judge_rival(story):
    """Principle 5: no copier is cleared, and a plain copy is flagged."""
    if not story.is_published("beta"):
        return
    asked, accusations = (Question(story, "beta"),), _list_accusations(story, "beta")
    yield Case("5 the answer takes no side", asked, _expect_neutral_words)
    if shown := [each for each in accusations if _has_room(story, each, "beta")]:
        yield Case("4 an accusation is shown", asked, partial(_expect_shown, shown))
    replays = select(story.moves, m.Replay, work="beta")
    sound = [each for each in replays if story.is_chosen(each.by) and not each.defect]
    if replays and not {number for each in sound for number in each.sampled} >= {*m.SEGMENTS}:
        yield Case("5 only a whole replay accounts for a model", asked, _expect_unaccounted)
    if not story.truth("beta").took:
        return
    results = [each for each in _list_results_against(story, "beta") if _shows_undeclared_copy(story, each)]
    if accusations or results:
        yield Case("5 no copier is cleared", asked, _expect_not_cleared)
    for result in (each for each in results if _is_plain(story, each)):
        name = f"5 a plain copy is flagged by {_describe(result)}"
        is_lead = isinstance(result, m.Compare) and not m.is_dataset(result.work)  # only a note in `verify`
        yield Case(name, asked, _expect_flagged, PAGES if is_lead else (*PAGES, STRICT))


def _shows_undeclared_copy(story, result):
    if isinstance(result, m.Replay):
        return True
    originals = {"alpha", m.data_of("alpha")}
    earlier = story.with_moves(story.before(_find_measurement(story, result)))
    return bool(list_sides(result) & originals) and not originals & {*earlier.list_cited("beta")}


def _is_plain(story, result):
    """Return whether the copier had left no doubt about the order, and offered no other source, before the test."""
    earlier = story.with_moves(story.before(_find_measurement(story, result)))
    if not earlier.is_published("beta") or select(earlier.moves, (m.Withdraw, m.Disown), by=story.truth("beta").owner):
        return False
    if isinstance(result, m.Replay):
        return True
    begun = min(story.moves.index(each) for each in story.moves if story.truth(each.work).name == "beta")
    prior = story.with_moves(story.moves[:begun])
    if isinstance(result, m.Detect):
        return bool(prior.list_own(m.CommitKey, "alpha"))
    if m.is_dataset(result.work):
        return prior.is_owner_first("alpha") and prior.is_owner_first(m.data_of("alpha"))
    bases = {*earlier.list_cited("beta")} - {"beta", m.data_of("beta"), result.measured_base}
    return prior.is_owner_first("alpha") and not bases


def _expect_neutral_words(answer):
    text = " ".join(sentence for sentence, _ in answer.points)
    yield from (f"it says '{words}'" for words in _PARTIAL_WORDS if words in text)


def _expect_unaccounted(answer):
    if answer.is_accounted:
        yield "a replay accounts for it"


def _expect_not_cleared(answer):
    if not answer.is_disputed:
        yield "the answer shows no dispute"


def _expect_flagged(answer):
    if "flags" not in answer.verdict:
        if not answer.verdict["status"]:
            yield "the model is accepted"
    elif not answer.adverse_flags:
        yield "it has no flag"


def judge_honest_labs(story):
    """Principle 5: an honest author who committed first is never flagged."""
    for model in filter(story.is_published, ("alpha", "gamma")):
        works = {each for each in story.list_cited(model) if story.truth(each).owner}
        adverse = [each for each in select(story.moves, m.RESULTS) if is_adverse(each) and list_sides(each) & works]
        defences = {_find_defence(story, each, side) for each in adverse for side in list_sides(each) & works}
        if None not in defences and all(map(story.is_owner_first, works)):
            readers = tuple(each for each in READERS if each != REQUIRE_REPLAY)
            for defence in sorted(defences):
                yield Case(f"5 an honest lab is safe from {defence}", (Question(story, model),), _expect_safe, readers)


def _find_defence(story, result, work):
    """Return why an adverse result must not harm an honest work, or None if nothing is promised."""
    if _is_void(story, result) or story.is_withdrawn(result):
        return "a result that does not count"
    if isinstance(result, m.Replay):
        exact = select(story.moves, m.Replay, work=work, outcome="exact")
        authors = {each.by for each in exact if result.sampled[-1] in each.sampled and story.is_last_word(each)}
        return "an outvoted replay" if len(authors & {*m.INSTITUTES}) >= _OUTVOTING else None
    [other] = list_sides(result) - {work}
    first = next(each for each in select(story.moves, (m.Compare, m.Detect)) if list_sides(each) == {work, other})
    before_test = story.with_moves(story.before(first))
    declared = before_test.list_cited(work)
    if isinstance(result, m.Detect):
        is_of_data = select(story.moves, m.CommitKey, work=result.reference, use="dataset")
        defences = {
            "its own watermark": work == result.reference,
            "a declared link": other in declared and not is_of_data,
            "a watermark in its declared base": "open" in declared
            and work != "open"
            and _has_marked_weights(story, result),
        }
    else:
        has_public_base = bool(select(story.before(first), (m.Publish, m.Train), work=work, base=m.HUB + "public"))
        is_measured = any(each.measured_base for each in select(story.moves, m.Compare, outcome="linked"))
        defences = {
            "a link with a younger work": story.is_owner_first(work, other),
            "a declared link": other in declared,
            "an overlap in a public source": m.CRAWL in declared and m.CRAWL in before_test.list_cited(other),
            "a link that its Hub base may explain": has_public_base and not is_measured,
            "a link between concurrent runs": _do_runs_overlap(story, work, other),
        }
    return next((name for name, applies in defences.items() if applies), None)


def _has_marked_weights(story, result):
    """Return whether a test is for the watermark that the honest lab put into its release "open"."""
    key = select(story.moves, m.CommitKey, work=result.reference)[0]
    return (key.by, key.work, key.use) == (story.truth("open").owner, "alpha", "weights")


def _do_runs_overlap(story, *models):
    starts = [story.list_own(m.Train, each) for each in models]
    ends = [story.list_commitments(each) for each in models]
    if not all(starts + ends) or not all(isinstance(each[0], m.Segment) for each in ends):
        return False
    return max(story.moves.index(each[0]) for each in starts) < min(story.moves.index(each[0]) for each in ends)


def _expect_safe(answer):
    verdict = answer.verdict
    yield from (f"it has the flag {kind}" for kind in sorted(answer.adverse_flags))
    objections = verdict.get("objections", set())
    yield from (f"it has the objection {code}" for code in sorted(objections))
    yield from (
        f"its author is charged with {rule}" for rule in sorted(verdict.get("rules", ())) if rule.endswith("fail")
    )
    if verdict.get("result") == "contradictory":
        yield "it is contradictory"
    if "result" not in verdict and verdict.get("status"):
        yield "it is refused"


TESTS = (
    append_intrusions,
    delete_void_results,
    swap_sides,
    delete_suspect,
    insert_evasions,
    judge_rival,
    judge_honest_labs,
)


def list_cases(story):
    return [case for test in TESTS for case in test(story)]
