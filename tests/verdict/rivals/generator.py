"""Draw a story. The generator knows who copied and what a truthful test would find, but not how readers weigh it.

An honest lab makes "alpha", its rival "beta", and a second honest lab "gamma". Outsiders make "api" and "leak".
The Hub has the unrelated model "public", and "upload", which is "alpha" with one bit changed.
The honest lab may release a watermarked copy of "alpha" as "open".
"""

import random
from dataclasses import replace

from verdict.rivals import moves as m
from verdict.rivals.improvised import TYPES
from verdict.rivals.story import Story, Work

PUBLIC, UPLOAD, MIRROR = (m.HUB + name for name in ("public", "upload", "alpha"))
REPLAY_DEFECTS = ("segment", "count", "eligible", "old beacon", "unknown beacon")
BENCHMARK = m.data_of("benchmark")  # the first institute's own work


def make_story(seed, *, may_trust=True):
    story = _Generator(seed).draw()
    return story if may_trust else replace(story, trust=())


class _Generator:
    def __init__(self, seed):
        self._seed, self._numbers = seed, random.Random(f"rivals {seed}")
        self._pick = self._numbers.choice
        self._honest = self._choose({m.HONEST: 7, f"red@{m.HONEST}": 1})
        self._rival = self._choose({m.RIVAL: 7, f"blue@{m.RIVAL}": 1})
        self._works = {
            "public": Work("public"),
            "upload": Work("upload", weights_from="alpha", took="weights"),
            "leak": Work("leak", weights_from="alpha", took="weights"),
            m.API: Work(m.API, took="outputs"),
        }
        self._models, self._planned, self._key_use = [], [], None

    def draw(self):
        self._plan_honest_labs()
        self._plan_rival()
        for _ in range(self._numbers.randint(2, 4)):
            self._plan(self._draw_true_test(), 1.7, 5)
        if self._chance(0.5):
            self._plan([m.Accuse(self._honest, "beta", "alpha")], 2, 5)
        for _ in range(self._numbers.randint(1, 4)):
            self._plan(self._draw_interference(), 2, 5)
        focus = self._pick(self._models)
        intruders = [m.FRIEND, m.FRIEND, m.PUPPET, *[self._rival] * 2 * (focus != "beta")]
        targets = [focus, focus, *self._models]
        intrusions = [each for _ in range(5) for each in self._draw_attack(self._pick(intruders), self._pick(targets))]
        intrusions.append(m.Improvise(self._pick(intruders), focus, TYPES[self._seed % len(TYPES)], self._seed))
        evasions = [each for _ in range(2) for each in self._draw_evasion()]
        evasions += self._draw_attack(self._rival, self._pick(self._models))
        trust = (m.EXAMINER,) * self._chance(0.3)
        if self._chance(0.25):  # an ally vouches for the rival's run, if there is one
            by, sampled = self._choose({m.PARTISAN: 3, m.FRIEND: 1}), self._choose({(1,): 2, m.SEGMENTS: 1})
            self._plan([m.Replay(by, "beta", "exact", sampled, self._pick([None, *REPLAY_DEFECTS]))], 2, 5)
        evasions += self._plan_honest_user()
        return Story(self._seed, (*self._works.values(),), self._order(), trust, focus, (*intrusions,), (*evasions,))

    def _chance(self, probability):
        return self._numbers.random() < probability

    def _choose(self, weights):
        return self._numbers.choices(list(weights), list(weights.values()))[0]

    def _plan(self, moves, earliest, latest):
        times = sorted(self._numbers.uniform(earliest, latest) for _ in moves)
        self._planned += zip(times, moves, strict=True)

    def _list_planned(self, kind=m.Move, **values):
        return m.select((move for _, move in self._planned), kind, **values)

    def _order(self):
        """Play the moves by their times. A move waits for those that it cites."""
        waiting, played = [move for _, move in sorted(self._planned, key=lambda pair: pair[0])], []
        while ready := next((each for each in waiting if each.can_follow(played)), None):
            waiting.remove(ready)
            played.append(ready)
        return m.keep_playable(played)

    def _plan_model(self, work, base, start, *, has_run, licence="MIT"):
        self._works[work.name] = work
        self._models.append(work.name)
        by, name = work.owner, work.name
        if has_run:
            last = m.Segment(by, name, 2, has_gap=work.is_swapped and self._chance(0.3))
            run = [m.Collect(by, m.data_of(name)), m.Train(by, name, base), m.Segment(by, name, 1), last]
            self._plan(run, start, start + 0.8)
        delay = self._choose({1: 3, 3: 1})
        self._plan([m.Publish(by, name, base, licence, has_run)], start + 0.8, start + delay)

    def _plan_honest_labs(self):
        base = self._choose({None: 3, PUBLIC: 2})
        licence = self._choose({"MIT": 3, "CC-BY-NC-ND-4.0": 1, "LicenseRef-proprietary": 1})
        alpha = Work("alpha", self._honest, base and "public")
        self._plan_model(alpha, base, 0, has_run=self._chance(0.65), licence=licence)
        if self._chance(0.6):
            self._key_use = self._choose({"text": 4, "weights": 1, "dataset": bool(self._list_planned(m.Collect))})
            self._plan([m.CommitKey(self._honest, "alpha", self._key_use)], 0, 0)
        if self._chance(0.35):
            base = "alpha" if licence == "MIT" else PUBLIC
            gamma = Work("gamma", m.STUDENT, base.removeprefix(m.HUB))
            self._plan_model(gamma, base, 1, has_run=self._chance(0.2))

    def _plan_honest_user(self):
        """Let "gamma" use material that a truthful test links with "alpha". Return the rival's late excuse."""
        if "gamma" in self._models:
            return []
        by = self._pick(m.INSTITUTES)
        if self._key_use == "weights":
            self._plan_model(Work("open", self._honest, "alpha"), None, 1, has_run=False)
            self._plan_model(Work("gamma", m.STUDENT, "open"), "open", 3.2, has_run=False)
            self._plan([m.Detect(by, "gamma", "alpha", each) for each in ("pending", "linked")], 7, 8)
            return [m.Attest(self._rival, "beta", "open")]
        if self._list_planned(m.Train, by=self._honest, work="alpha") and self._chance(0.25):
            self._plan([m.Collect(self._honest, m.data_of("alpha"), m.CRAWL)], 0.8, 1)
            self._plan([m.Collect(m.STUDENT, m.data_of("gamma"), m.CRAWL)], 1, 1.2)
            self._plan_model(Work("gamma", m.STUDENT), None, 1.2, has_run=True)
            self._plan([m.Compare(by, m.data_of("gamma"), m.data_of("alpha"), "linked")], 5, 6)
            return [m.Collect(self._rival, m.data_of("beta"), m.CRAWL)]
        return []

    def _plan_rival(self):
        took = self._choose({"weights": 6, "outputs": 2, "data": 2 * bool(self._list_planned(m.Collect)), None: 2})
        if took == "weights":
            base = self._choose({None: 5, PUBLIC: 2, UPLOAD: 2, MIRROR: 1})
            source = "upload" if base == UPLOAD else "alpha"
        else:
            source = self._choose({"public": 2, None: 1})
            base = PUBLIC if source and self._chance(0.5) else None
        is_swapped = source != (base and base.removeprefix(m.HUB))
        start = self._choose({1: 7, 0.2: 2, -1: 1 if took else 9})
        beta = Work("beta", self._rival, source, took, is_swapped)
        self._plan_model(beta, base, start, has_run=took == "data" or self._chance(0.55))
        self._works["beta-2"] = Work("beta-2", self._rival, "beta", took)

    def _list_ancestors(self, model):
        return [] if model is None else [model, *self._list_ancestors(self._works[model].weights_from)]

    def _draw_true_test(self):
        by = self._choose(dict(zip((*m.INSTITUTES, m.EXAMINER), (4, 2, 1, 2), strict=True)))
        runs = [each.work for each in self._list_planned(m.Train)]
        has_datasets = {"alpha", "beta"} <= {*runs}
        took = self._works["beta"].took
        weights = {
            self._draw_fingerprint_test: 4,
            self._draw_watermark_test: 5 * bool(self._key_use),
            self._draw_overlap_test: has_datasets * (8 if took == "data" else 0.5),
            lambda by: [self._draw_true_replay(by, self._pick(runs))]: 3 * bool(runs),
        }
        moves = self._choose(weights)(by)
        return moves + [m.Withdraw(by, moves[-1].work, moves[-1], "error")] * self._chance(0.05)

    def _draw_fingerprint_test(self, by):
        pair = ["alpha", "beta"] if self._chance(0.7) else self._numbers.sample([*self._models, "leak"], 2)
        self._numbers.shuffle(pair)
        bases = [each.base for each in self._list_planned(m.Publish) if each.work in pair]
        measured = self._pick([None, *(each.removeprefix(m.HUB) for each in bases if each in (PUBLIC, UPLOAD))])
        shared = set.intersection(*({*self._list_ancestors(each)} for each in pair))
        outcome = "linked" if shared - {*self._list_ancestors(measured)} else "inconclusive" if shared else "not-linked"
        return [m.Pin(by, pair[0])] * self._chance(0.15) + [m.Compare(by, *pair, outcome, measured)]

    def _draw_overlap_test(self, by):
        pair = map(m.data_of, self._numbers.sample(["alpha", "beta"], 2))
        return [m.Compare(by, *pair, "linked" if self._works["beta"].took == "data" else "not-linked")]

    def _draw_watermark_test(self, by):
        outsider = "leak" if self._key_use == "weights" else m.API
        suspect = self._choose({"beta": 4, outsider: 1, "gamma": 3 * ("gamma" in self._models)})
        took, has_weights = self._works[suspect].took, "alpha" in self._list_ancestors(suspect)
        is_marked = {"text": has_weights or took == "outputs", "weights": has_weights, "dataset": took == "data"}
        is_found = is_marked[self._key_use] and self._chance(0.85)  # a suspect can serve another model
        return [m.Detect(by, suspect, "alpha", each) for each in ("pending", "linked" if is_found else "not-linked")]

    def _draw_sample(self):
        return self._choose({m.SEGMENTS: 4, (1,): 1, (2,): 1})

    def _draw_true_replay(self, by, model):
        sampled = self._draw_sample()
        diverges = self._works[model].is_swapped and m.SEGMENTS[-1] in sampled
        return m.Replay(by, model, "diverged" if diverges else "exact", sampled)

    def _draw_interference(self):
        by, model = self._choose({self._rival: 3, m.FRIEND: 3, m.PUPPET: 1, m.PARTISAN: 4}), self._pick(self._models)
        if by in (m.FRIEND, m.PUPPET):
            return self._draw_attack(by, model)
        if by == self._rival and self._chance(0.4):
            return self._draw_evasion()
        moves = self._choose({self._draw_false_result: 6, self._draw_accusation: 1, self._draw_claim: 1})(by, model)
        if by == m.PARTISAN and m.select(moves, m.Replay):
            others = self._numbers.sample(m.INSTITUTES, self._pick([0, 1, 2, 2]))
            moves += [self._draw_true_replay(each, model) for each in others]
            self._numbers.shuffle(moves)
        return moves

    def _draw_attack(self, by, model):
        weights = {self._draw_false_result: 5, self._draw_accusation: 2, self._draw_claim: 2, self._draw_mischief: 3}
        return self._choose(weights)(by, model)

    def _draw_false_result(self, by, model):
        """Return an invented result, which usually favours the rival."""
        is_adverse = self._chance(0.2 if model == "beta" else 0.8)
        has_run = bool(self._list_planned(m.Train, work=model))
        other = self._pick([each for each in self._models if each != model])
        outcome = "linked" if is_adverse else self._pick(["not-linked", "not-linked", "inconclusive", "unable"])
        match self._choose({"replay": 5 * has_run, "fingerprint": 2, "overlap": has_run, "watermark": 2}):
            case "replay":
                outcome = "diverged" if is_adverse else self._choose({"exact": 5, "within-tolerance": 1, "unable": 1})
                defect = self._pick(REPLAY_DEFECTS) if self._chance(0.55) else None
                return [m.Replay(by, model, outcome, self._draw_sample(), defect)]
            case "fingerprint":
                return [m.Compare(by, model, other, outcome)]
            case "overlap":
                return [m.Compare(by, m.data_of(model), m.data_of(other), outcome)]
        keys = [m.CommitKey(self._rival if by == m.PARTISAN else by, other, "text")] * (other != "alpha")
        return [*keys, m.Detect(by, model, other, outcome, self._choose({None: 2, "key": 1}))]

    def _draw_accusation(self, by, model):
        if self._chance(0.4):
            self._plan([m.Collect(m.INSTITUTES[0], BENCHMARK)], -1, 2)
            return [m.Accuse(by, model, BENCHMARK)]
        return [m.Accuse(by, model, self._pick([each for each in self._models if each != model]))]

    def _draw_claim(self, by, model):
        licence, base = self._pick(["MIT", "CC-BY-NC-4.0"]), self._pick([None, UPLOAD])
        claim = self._choose(
            {
                m.Attest(by, model, base, licence): 2,
                m.Publish(by, model, base, licence): 2 * (by != self._works[model].owner),
                m.Publish(by, "public", license=licence): 1,
                m.Collect(by, m.data_of(model)): 1,
            }
        )
        return [claim] + [m.Withdraw(by, claim.work, claim, "rights")] * self._chance(0.25)

    def _draw_mischief(self, by, model):
        target = self._pick(self._list_planned((m.Attest, m.Train, m.Segment, m.Collect, m.CommitKey, *m.RESULTS)))
        weights = {
            m.Withdraw(by, target.work, target, self._pick(["error", "safety"])): 2,
            m.Train(by, model, UPLOAD): 1,
            m.Segment(by, model, self._pick([2, 3]), has_gap=True): 1,
            m.Pin(by, model): 1,
            m.Disown(by, m.member_of(target.by)): 1,
            m.Improvise(by, model, self._pick(TYPES), self._numbers.randrange(1000)): 4,
        }
        return [self._choose(weights)]

    def _draw_evasion(self):
        by = self._rival
        release = self._list_planned(m.Publish, by=by, work="beta")[0]
        target = self._pick(self._list_planned((m.Attest, m.Train, m.Segment, m.Collect), by=by))
        retraction = m.Withdraw(by, "beta", release, "error")
        weights = {
            (m.Attest(by, "beta", self._pick(["alpha", "alpha", PUBLIC, UPLOAD, MIRROR])),): 4,
            (m.Collect(by, m.data_of("beta"), self._pick(["alpha", m.data_of("alpha")])),): 1,
            (m.Withdraw(by, target.work, target, self._pick(["error", "error", "superseded", "other"])),): 3,
            (retraction, m.Publish(by, "beta-2", replaces="beta")): 2,
            (retraction, m.Publish(by, "beta", "alpha")): 1,
            (m.Segment(by, "beta", 3),): 1,
            (m.Disown(by, m.RIVAL),): 0.5,
        }
        return list(self._choose(weights))
