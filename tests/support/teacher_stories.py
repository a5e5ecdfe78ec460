"""Stories of a lab whose model learns from another lab's model or data (Q7, Q24)."""

from glasslog.predicates.field_types import RECORDS, STATEMENT, TENSORS, Resource
from glasslog.predicates.reference_fields import add_role
from glasslog.predicates.training import ModelRole
from glasslog.predicates.usage_terms_and_reports import Rights, Rule
from support import claims_ledger as told
from support.audit_ledger import LAB, OTHER_LAB
from support.claims_ledger import EXAMINER, LAB_ORG, OTHER_ORG, Step, names, root, subject
from support.training_stories import Training

STRANGER = EXAMINER


def cite(story, algorithm, name, step=None):
    """Return a reference with the id of an attestation, as the commands write it."""
    return Resource(name=name, digest={algorithm: root(name), STATEMENT: story.id(step or name)})


class Teaching(Training):
    """`owner` trains the model `teacher` on the dataset `secrets`. Lab 1 then trains and releases `student`."""

    def __init__(self, owner=OTHER_LAB):
        super().__init__()
        self.owner = owner
        self.start("teacher run", "teacher noise", "secrets").train(
            "teacher weights", "teacher run", "finished", weights="teacher"
        )
        self.add("teacher", Step(owner, told.model("teacher", license="CC-BY-NC-4.0")))
        for name in list(self.steps):
            self.by(name, owner)

    def prohibit(self, action, what="teacher", by=None, name="terms", **fields):
        algorithm = TENSORS if what == "teacher" else RECORDS
        stated = {"kind": "policy", "prohibitions": (Rule(action=action),), **fields}
        terms = Rights(assigner=OTHER_ORG, target=(names(algorithm, what),), **stated)
        return self.add(name, Step(by or self.owner, lambda _: (terms, subject(algorithm, what))))

    def agree(self, action):
        permissions = (Rule(action=action),)
        return self.prohibit(
            action, name="agreement", kind="agreement", assignee=LAB_ORG, permissions=permissions, prohibitions=()
        )

    def recall(self, step="teacher", by=None):
        self.add("withdrawal", Step(by or self.owner, told.withdrawal_of(step)))
        return self.change("withdrawal", reason="safety")

    def study(self, data="books", **fields):
        self.start("student run", "noise", data, **fields).train("student", "student run", "finished")
        return self.publish("student", "student run")

    def load(self, role=ModelRole.TEACHER, **fields):
        """Train the student with the teacher loaded in some role."""
        self.study(**fields)
        return self.change("student run", other_models=lambda story: (add_role(cite(story, TENSORS, "teacher"), role),))

    def generate(self):
        """Attest the teacher's outputs, and then their tokens."""
        self.add("outputs", Step(LAB, told.dataset("outputs")))
        self.change("outputs", generated_by=lambda story: (cite(story, TENSORS, "teacher"),))
        return self.tokenize("outputs")

    def tokenize(self, source):
        self.add("tokens", Step(LAB, told.dataset("tokens")))
        return self.change("tokens", derived_from=lambda story: (cite(story, RECORDS, source),))


def withdraw_another_attestation():
    """The owner withdraws a second attestation of the dataset that the student's tokens come from."""
    story = Teaching().tokenize("secrets").study("tokens")
    return story.add("again", Step(OTHER_LAB, told.dataset("secrets", version="2"))).recall("again")


def reach_the_weights_again():
    """A later run on other data ends in the released weights, and that data is withdrawn."""
    story = Teaching().study().start("later run", "noise", "later data")
    return story.train("later", "later run", "finished", weights="student").recall("later data", by=LAB)


def copy_and_object():
    """A stranger attests the teacher's weights too, prohibits their distillation and withdraws them."""
    story = Teaching().add("copy", Step(STRANGER, told.model("teacher", version="copy")))
    return story.prohibit("distil", by=STRANGER).recall("copy", by=STRANGER).load()


def prohibit_the_teachers_data():
    """The teacher was trained against its own lab's terms."""
    return Teaching().prohibit("train", "secrets").move("terms", after="secrets").load()


# Each story, with the flags that the student must have.
STORIES = {
    "a teacher": (lambda: Teaching().load(), []),
    "a withdrawn teacher": (lambda: Teaching().load().recall(), ["source-withdrawn"]),
    "a withdrawn part": (lambda: Teaching().load(ModelRole.PART).recall(), ["source-withdrawn"]),
    "a withdrawn model without a role": (lambda: Teaching().load(ModelRole.UNSTATED).recall(), ["source-withdrawn"]),
    "a teacher's withdrawn data": (lambda: Teaching().load().recall("secrets"), ["source-withdrawn"]),
    "a withdrawn generator": (lambda: Teaching().generate().study("tokens").recall(), ["source-withdrawn"]),
    "another attestation of the data is withdrawn": (withdraw_another_attestation, ["source-withdrawn"]),
    "a later run reaches the weights": (reach_the_weights_again, []),
    "an evaluator": (lambda: Teaching().prohibit("distil").load(ModelRole.EVALUATOR).recall(), []),
    "unnamed models": (lambda: Teaching().study(unnamed_models=2), []),
    "a prohibited teacher": (lambda: Teaching().prohibit("distil").load(), ["prohibited"]),
    "a prohibited part": (lambda: Teaching().prohibit("derive").load(ModelRole.PART), ["prohibited"]),
    "a prohibited generator": (lambda: Teaching().prohibit("distil").generate().study("tokens"), ["prohibited"]),
    "terms between generating and training": (
        lambda: Teaching().generate().prohibit("distil").study("tokens"),
        ["prohibited"],
    ),
    "prohibited raw data": (
        lambda: Teaching().prohibit("train", "secrets").tokenize("secrets").study("tokens"),
        ["prohibited"],
    ),
    "terms after the training": (lambda: Teaching().load().prohibit("distil"), []),
    "terms for a model without a role": (lambda: Teaching().prohibit("distil").load(ModelRole.UNSTATED), []),
    "an agreement": (lambda: Teaching().prohibit("distil").agree("distil").generate().study("tokens"), []),
    "the lab's own teacher": (lambda: Teaching(LAB).prohibit("distil").load(), []),
    "the lab's own generator": (lambda: Teaching(LAB).prohibit("distil").generate().study("tokens"), []),
    "a stranger objects": (copy_and_object, []),
    "the teacher broke terms": (prohibit_the_teachers_data, []),
}
