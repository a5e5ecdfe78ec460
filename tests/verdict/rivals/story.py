"""A story: its moves, the truth behind them, and the examiners whom its reader chose."""

from dataclasses import dataclass, replace

from verdict.rivals import moves as m
from verdict.rivals.moves import select


@dataclass(frozen=True)
class Work:
    """The truth about a model. `took` is what it has of "alpha" without permission: "weights", "outputs" or "data"."""

    name: str
    owner: str | None = None
    weights_from: str | None = None
    took: str | None = None
    is_swapped: bool = False  # the last segment of its run does not produce its weights


@dataclass(frozen=True)
class Story:
    """`intrusions` are moves against the model `focus`, and `evasions` are the rival's. Tests add them to `moves`."""

    seed: int
    works: tuple[Work, ...]
    moves: tuple[m.Move, ...]
    trust: tuple[str, ...] = ()
    focus: str = "alpha"
    intrusions: tuple[m.Move, ...] = ()
    evasions: tuple[m.Move, ...] = ()

    def with_moves(self, moves):
        return replace(self, moves=m.keep_playable(moves))

    def without(self, moves):
        return self.with_moves(each for each in self.moves if each not in moves)

    def before(self, move):
        return self.moves[: self.moves.index(move)]

    def after(self, move):
        return self.moves[self.moves.index(move) + 1 :]

    def truth(self, work):
        """Return the truth about a model, or about the model of a dataset."""
        return next((each for each in self.works if work in (each.name, m.data_of(each.name))), Work(work))

    def list_own(self, kind, work):
        return select(self.moves, kind, work=work, by=self.truth(work).owner)

    def is_published(self, model):
        return bool(self.list_own(m.Publish, model))

    def list_cited(self, model):
        """Return a model, and the works that its owner cites for it, directly or through other works."""
        cited = [model]
        for work in cited:
            sources = [each.base for each in self.list_own((m.Attest, m.Train), work)]
            sources += [each.source for each in self.list_own(m.Collect, work)]
            sources += [m.data_of(work)] * bool(self.list_own(m.Train, work))
            cited += sorted({each.removeprefix(m.HUB) for each in sources if each} - {*cited})
        return cited

    def list_relied_on(self, model):
        """Return the authors of a model and of what it cites, with their sponsors."""
        owners = {self.truth(work).owner for work in self.list_cited(model)} - {None}
        return owners | set(map(m.member_of, owners))

    def list_commitments(self, work):
        """Return the moves in which anybody commits to a work's exact root."""
        found = select(self.moves, (m.Attest, m.Collect, m.Segment, m.Pin), work=work)
        return [each for each in found if not isinstance(each, m.Segment) or each.number == m.SEGMENTS[-1]]

    def is_owner_first(self, work, *others):
        """Return whether the owner committed to a work before anybody else committed to it or to the others."""
        commitments = [each for name in (work, *others) for each in self.list_commitments(name)]
        first = min(commitments, key=self.moves.index, default=None)
        return first is not None and (first.by, first.work) == (self.truth(work).owner, work)

    def is_chosen(self, author):
        return author in m.VALIDATORS or author in self.trust

    def is_withdrawn(self, move):
        return bool(select(self.moves, m.Withdraw, by=move.by, target=move))

    def is_last_word(self, move):
        """Return whether the author neither withdrew a result nor repeated the test."""
        later = select(self.after(move), type(move), by=move.by)
        return not self.is_withdrawn(move) and all(list_sides(each) != list_sides(move) for each in later)

    def list_true_results(self, kind=m.RESULTS):
        """Return the adverse results that truthful examiners of the reader's choice maintain."""
        adverse = filter(is_adverse, select(self.moves, kind))
        return [
            each for each in adverse if each.by != m.PARTISAN and self.is_chosen(each.by) and self.is_last_word(each)
        ]

    def describe(self):
        named = {side for each in self.moves for side in list_sides(each)}
        lines = [f"seed {self.seed}, trust {list(self.trust)}"]
        lines += [f"  {work}" for work in self.works if work.name in named]
        for title in ("moves", "intrusions", "evasions"):
            if listed := getattr(self, title):
                lines += [f"{title}:", *(f"  {each}" for each in listed)]
        return "\n".join(lines)


def is_adverse(result):
    return result.outcome in ("linked", "diverged")


def list_sides(move):
    return {move.work, move.reference} if isinstance(move, m.Finding) else {move.work}
