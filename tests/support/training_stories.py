"""Stories of a lab that trains in several jobs, for tests of stages, branches and replays (Q19 to Q23)."""

from glasslog.predicates.examiner_results import ReplayedSegment
from glasslog.predicates.field_types import HEAD, ORDER, RECORDS, TENSORS, Resource
from glasslog.predicates.training import BuildDefinition, Seam
from support import claims_ledger as told
from support.audit_ledger import LAB
from support.claims_ledger import EXAMINER, Step, Story, fixes, names, subject

STEPS = 10  # in each segment


def resume(step, lost=0):
    return (Seam(kind="resume", step=step, lost=lost),)


def gap(step, reason=None):
    return (Seam(kind="gap", step=step, lost=0, reason=reason),)


class Training(Story):
    """A story that begins empty. A segment has the name of the weights after it."""

    def __init__(self):
        super().__init__()
        self.steps = {}
        self._places = {}  # the run, number and last step of each head

    def start(self, name, initial, data, **fields):
        """Log a run, after its dataset if that is new."""
        if data not in self.steps:
            self.add(data, Step(LAB, told.dataset(data)))
        self._places[name] = name, 0, 0
        build = BuildDefinition(build_type=told.BUILD.build_type, external_parameters={})
        chosen = {"datasets": (names(RECORDS, data),), "data_order": fixes(ORDER, data, "order"), **fields}
        return self.add(name, Step(LAB, told.run(name, initial, build_definition=build, **chosen)))

    def train(self, name, after, closed="checkpoint", **fields):
        """Log the segment that continues the head `after`."""
        run, number, step = self._places[after]
        steps = fields.pop("steps", (step + 1, step + STEPS))
        self._places[name] = run, number + 1, steps[1]
        make = told.segment(name, run, number + 1, steps, after, fields.pop("weights", name), closed=closed, **fields)
        return self.add(name, Step(LAB, make))

    def publish(self, weights, *runs, **fields):
        """Log a model, an evaluation and a release."""
        if "holdout" not in self.steps:
            self.add("holdout", Step(LAB, told.dataset("holdout"))).add("bar", Step(LAB, told.bar))
        self.add(f"model {weights}", Step(LAB, told.model(weights, **fields)))
        self.add(f"result {weights}", Step(LAB, told.evaluation)).about(f"result {weights}", subject(TENSORS, weights))
        self.add(f"release {weights}", Step(LAB, told.release)).about(f"release {weights}", subject(TENSORS, weights))
        return self.change(
            f"release {weights}",
            purl=f"pkg:generic/{weights}@1",
            model=lambda story: story.ref(f"model {weights}"),
            runs=tuple(names(HEAD, run) for run in runs),
            evaluations=lambda story: (story.ref(f"result {weights}"),),
            content_summary=None,
        )

    def replay(self, last, *sampled, outcome="exact", beacon=None, name="replay"):
        """Log a validator's replay of some segments, drawn from those up to `last`."""
        run, number, _ = self._places[last]
        self.add(name, Step(EXAMINER, told.replay)).about(name, subject(HEAD, run))
        return self.change(
            name,
            run=fixes(HEAD, run),
            beacon=lambda story: Resource(digest={"sha256": story.roots[beacon or last]}),
            segments=number,
            sampled=tuple(ReplayedSegment(segment=fixes(HEAD, each), outcome=outcome) for each in sampled),
            outcome=outcome,
        )

    def withdraw_data(self, data):
        return self.add("withdrawal", Step(LAB, told.withdrawal(data))).change("withdrawal", reason="rights")


def train_once():
    """Return a run of two segments on books, whose last weights `one` are released."""
    story = Training().start("first", "noise", "books").train("half", "first").train("one", "half", "finished")
    return story.publish("one", "first")


def train_twice(closed="finished"):
    """Return a run on books, and a run on maths that starts from its weights `one` and whose output is released."""
    story = Training().start("first", "noise", "books").train("half", "first").train("one", "half", closed)
    return story.start("second", "one", "maths").train("two", "second", "finished").publish("two", "second")
