"""A short log with a withdrawn model far from its dataset, two versions of one model, rivals, pins and a publisher."""

from dataclasses import replace

from explorer.pinned_logs import make_pin, make_withdrawal
from glasslog.predicates.base import list_subjects, statement_id
from glasslog.predicates.field_types import RECORDS, STATEMENT, TENSORS, Organisation, Resource
from glasslog.predicates.network_members import Author
from glasslog.predicates.publishers import Admission, Quota
from glasslog.predicates.release import Release
from glasslog.publishers.statements import make_admission
from support.audit_ledger import LAB, OTHER_LAB
from support.claims_ledger import Story, dataset, model, names, root, run, segment, subject
from support.publisher_log import PublisherLog

ORGANISATION = "Acme Research Ltd"
LAB_ORGANISATION = "Lab One Ltd"


def attest(make, **fields):
    predicate, about = make(Story())
    return replace(predicate, **fields).statement(about)


def make_release(attested, version):
    cited = Resource(digest={STATEMENT: statement_id(attested)})
    purl = f"pkg:generic/{attested['predicate']['name']}@{version}"
    released = Release(purl=purl, version=version, model=cited, license="MIT", placed="2027-02-01", access="weights")
    return released.statement(*list_subjects(attested))


class StateLog:
    """`at` has the log indices of the entries that tests open."""

    def __init__(self):
        self._log = PublisherLog()
        self.world = self._log.world
        self.at = {}

        profile = Author(organisation=Organisation(name=LAB_ORGANISATION), roles=("data-provider",), keys=())
        self._log.add(LAB, profile.statement(subject("sha256", LAB)), attest(dataset("corpus")))
        self._train("base", "noise", "corpus")
        self._log.add(LAB, attest(dataset("recipes")))
        recalled = self._train("recalled", "base", "recipes", parent=names(TENSORS, "base"))
        self._log.add(LAB, make_withdrawal(recalled, "safety"))

        twice = attest(model("twice"))
        first = make_release(twice, "1")
        self._log.add(LAB, twice, first, make_release(twice, "2"), make_withdrawal(first, "superseded"))
        self._log.add(OTHER_LAB, attest(model("twice"), name="rival", license="MIT"))
        self._add_pins()
        self._add_publisher(recalled)
        self.world.publish()

    def _train(self, name, start, data, parent=None):
        """Log a run of one segment, its model and its release, and return the model's attestation."""
        training = attest(run(f"{name}-run", start, datasets=(names(RECORDS, data),), parent=parent))
        last = attest(segment(f"{name}-1", f"{name}-run", 1, (1, 9), f"{name}-run", name, closed="finished"))
        attested = attest(model(name))
        self.at[f"{name}-run"], *_ = self._log.add(LAB, training, last, attested, make_release(attested, "1"))
        return attested

    def _add_pins(self):
        pins = {name: make_pin(f"org/{name}", description="Words. " * 50).to_statement() for name in ("kept", "gone")}
        self.at |= zip(pins, self._log.add(LAB, *pins.values()), strict=True)
        self._log.add(LAB, make_withdrawal(pins["gone"], "safety"))

    def _add_publisher(self, base):
        acme = self._log.admit("acme")
        self.publisher = acme.name
        quota = Quota(entries_per_day=1000, bytes_per_day=4 << 20)
        admission = Admission(status="active", quota=quota, organisation=Organisation(name=ORGANISATION))
        self._log.add(LAB, make_admission(acme.name, acme.id, admission))
        cited = Resource(digest={TENSORS: root("recalled"), STATEMENT: statement_id(base)})
        self._log.relay(acme, attest(model("heir"), base_model=(cited,), base_model_relation="finetune"))
