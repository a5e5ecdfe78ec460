"""Let a copy of a generated log withhold any entry, with a true notice, a false one or none.

Nothing here knows a rule. Each reader is asked about that copy and about a complete copy of the same log, and the
answers are compared by the promises of `specs/protocol/withholding.md`.
"""

import json
import os
import shutil
import sqlite3
from collections import Counter
from contextlib import closing
from dataclasses import replace
from hashlib import sha256
from random import Random
from unittest.mock import patch

import glasslog
from explorer.indexed_logs import bundles_of
from glasslog.claims.index.stub_description import make_stub
from glasslog.claims.index.typed_attestation import read_entry
from glasslog.crypto.tiles import TILE_WIDTH
from glasslog.encoding.statement import ENVELOPE_TYPE
from glasslog.errors import ProtocolError
from glasslog.publishers.statements import unwrap
from glasslog.withholding.notices import make_notice
from glasslog_host.errors import OperatingError
from glasslog_host.files.static_log_files import LogFolder
from glasslog_store.bundle_files import replace_bundle
from glasslog_store.site.search_index import update_index
from support.command_line import run_cli
from verdict import record
from verdict.downloads import get_download
from verdict.generator import GeneratedLog, Script
from verdict.lives import make_life
from verdict.log_writer import LABS, LogWriter
from verdict.pin_generator import make_pinned_log
from verdict.readers import NEVER_STALE

TRUE, RESTATED, FALSE, FORGED, SILENT, UNRELATED = "true", "restated", "false", "forged", "silent", "unrelated"
MODES = (TRUE, RESTATED, FALSE, UNRELATED, TRUE, RESTATED, SILENT, FORGED)
BYSTANDER = "bystander.example"
_ASKED = 4  # works of one life


def write_log(seed):
    """Return the writer of a generated log, and whether it has a search index. It has a member who does nothing."""
    writers = []

    def make_writer():
        writers.append(LogWriter((*LABS, BYSTANDER)))
        return writers[-1]

    if seed % 3 == 0:
        return make_life(seed, make_writer()).writer, False
    if seed % 3 == 1:
        is_indexed = seed % 21 == 1
        Script(make_writer(), Random(seed), None).play(is_indexed=is_indexed)
        return writers[0], is_indexed
    with patch("verdict.pin_generator.LogWriter", make_writer):
        is_indexed = make_pinned_log(seed, is_dishonest=seed % 2 == 0).is_indexed
    return writers[-1], is_indexed


class WithheldLife:
    """One log, its complete copy, and a copy with a stub. `reached` counts the situations that have occurred."""

    def __init__(self, seed, folder):
        self.seed, self.folder, self.random = seed, folder, Random(f"withheld {seed}")
        self.mode = MODES[seed // 3 % len(MODES)]
        self.reached = Counter()
        self.faults = []
        self.writer, is_indexed = write_log(seed)
        self.works = [each for each in self.writer.entries if isinstance(each.body, record.Release | record.Pin)]
        self.target = self._choose_target()
        self.stub = self._announce()
        generated = GeneratedLog(seed, self.writer.world, (), (), (), is_indexed)
        self.complete, self.policy = generated.write(folder)
        self.withholding = self._withhold(is_indexed)

    def _choose_target(self):
        if self.mode == UNRELATED:
            return self._describe_unrelated_work()
        entries = self.writer.entries
        adverse = [each for each in entries if not isinstance(each.body, record.Model | record.Release | record.Pin)]
        return self.random.choice(self.random.choice([entries, adverse or entries]))

    def _describe_unrelated_work(self):
        """Log a bystander's dataset, or its fine-tune of somebody's model, which mentions that model's weights."""
        models = [
            each for each in self.writer.entries if isinstance(each.body, record.Model) and each.body.contents.root
        ]
        if not models or self.random.random() < 0.3:
            return self.writer.attest(BYSTANDER, record.Dataset("notes", sha256(b"notes").digest()))
        base = self.random.choice(models)
        cited = record.Reference(record.MODEL, base.body.contents.root, base.id)
        return self.writer.attest(BYSTANDER, record.Model("tuned", get_download("tensors-77-plain").listed, (cited,)))

    def _announce(self):
        """Log the notices, and return the stub that the copy will serve."""
        world, index = self.writer.world, self.target.index
        stub = make_stub(world.leaves[index], self.writer.log.genesis_hash)
        first, second = self.random.sample(self.writer.validators, 2)
        harmless = replace(stub, type="urn:glasslog:predicate:dataset:v1", terms=b"", envelope=None, length=1)
        if self.mode == SILENT:
            return self.random.choice([stub, harmless])
        if self.mode == FALSE:  # one dishonest validator says it twice, and the author and the other labs agree
            for member in (first, first, self.target.member, *LABS):
                if member == first or member not in self.writer.validators:
                    self._say(member, make_notice("withhold", index, harmless, "order 1"))
            return harmless
        self._say(first, make_notice("withhold", index, stub, "order 1"))
        self._say(second, make_notice("confirm", index, stub))
        if self.mode == RESTATED:
            self._restate(stub)
        return harmless if self.mode == FORGED else stub

    def _say(self, member, statement):
        if self.writer.world.membership.member(member) is not None:
            self.writer.world.add_height([self.writer.world.say(member, statement)])

    def _restate(self, stub):
        statement = read_entry(self.writer.world.leaves[self.target.index])[2]
        is_envelope = statement["predicateType"] == ENVELOPE_TYPE
        inner = unwrap(statement) if is_envelope else statement
        can_log = self.writer.world.membership.member(self.target.member) is not None
        if is_envelope:
            envelope = self.target.envelope
            publisher = self.writer.publishers[envelope.publisher]
            can_log &= stub.envelope is not None and envelope.name not in publisher.suspended
        if stub.structure is None or not can_log:
            self.mode = TRUE
            return
        restated = inner | {"predicate": inner["predicate"] | {"description": "Other words."}}
        if is_envelope:
            seq = publisher.keys.seq[publisher.key]
            restated = publisher.keys.envelope(restated, key=publisher.key, name=envelope.name, seq=seq)
        self._say(self.target.member, restated)

    def _withhold(self, is_indexed):
        site = shutil.copytree(self.complete, self.folder / "withholding")
        leaves, number = list(self.writer.world.leaves), self.target.index // TILE_WIDTH
        leaves[self.target.index] = self.stub.encode()
        replace_bundle(LogFolder(site), number, bundles_of(leaves)(number))
        if is_indexed and self.mode in (TRUE, RESTATED, UNRELATED):  # a mirror builds the index from the stub
            shutil.rmtree(site / "index")
            built = update_index(site, len(leaves), bundles_of(leaves))
            if sha256((self.complete / f"index/list/{built.size}").read_bytes()).digest() != built.digest:
                self.faults.append("the index that is built from the stub is not the attested one")
            self.reached["index built from a stub"] += 1
        return site

    # --- the readers ---

    def run(self):
        """Return the broken promises, as sentences."""
        with patch("time.time", lambda: self.writer.world.state.time / 1000 + 60):  # the log's clock is fixed
            self._ask_readers()
        kind = type(self.target.body).__name__
        return [f"seed {self.seed}, {self.mode} stub of {kind} {self.target.index}: {each}" for each in self.faults]

    def _ask_readers(self):
        self._compare_audits()
        self._compare("register", self._read_register)
        nearby = sorted(self.works, key=lambda work: (work.index != self.target.index, self.random.random()))
        for work in nearby[:_ASKED]:
            for strict in (False, True):
                self._compare(f"verify of {work.index}, strict={strict}", self._verify, work, strict)
            if isinstance(work.body, record.Release) and work.body.contents.root:
                is_indexed = self.random.random() < 0.5
                self._compare(f"assess of {work.index}, indexed={is_indexed}", self._assess, work, is_indexed)
        for work in [work for work in nearby if isinstance(work.body, record.Release) and work.body.contents.root][:1]:
            self._compare(f"report on {work.index}", self._report, work)
            self._compare(f"SBOM of {work.index}", self._read_sbom, work)

    def _compare(self, reader, ask, *arguments):
        """Compare two tables of answers. An answer is "good", "bad" or "unknown", and has the reader's details."""
        complete, withheld = ask(self.complete, *arguments), ask(self.withholding, *arguments)
        for key, answer in withheld.items():
            truth = complete.get(key)
            self.reached[f"{reader.split()[0]}: {truth and truth[0]} became {answer[0]}"] += 1
            if answer[0] == "good" and answer != truth:
                self.faults.append(f"{reader}: {key} is more favourable: {answer}, and not {truth}")
            elif self.mode in (UNRELATED, RESTATED) and answer != truth:
                self.faults.append(f"{reader}: {key} has changed: {answer}, and not {truth}")
            elif answer[0] == "bad" and truth is not None and truth[0] == "good":
                self.faults.append(f"{reader}: {key} is refused for the stub: {answer}")
        if self.mode in (UNRELATED, RESTATED) and complete.keys() - withheld.keys() - {self.target.index}:
            self.faults.append(f"{reader}: answers are missing")

    def _name_author(self, work):
        return work.member if work.envelope is None else work.envelope.publisher

    def _verify(self, site, work, strict):
        folder = get_download(work.body.contents.download).write(self.folder / "downloads")
        role = {"pinned_by" if isinstance(work.body, record.Pin) else "publisher": self._name_author(work)}
        # What a machine has seen of the complete copy would protect it.
        with patch.dict(os.environ, {"XDG_STATE_HOME": f"{site}.state"}):
            try:
                model = glasslog.verify(
                    folder, log=site, policy=self.policy, strict=strict, max_age=NEVER_STALE, **role
                )
            except glasslog.VerificationError as error:
                return {"": ("bad" if error.status == 1 else "unknown", {reason.code for reason in error.reasons})}
        return {"": ("good", {warning.code for warning in model.warnings})}

    def _assess(self, site, work, indexed):
        options = {"publisher": self._name_author(work), "indexed": indexed, "max_age": NEVER_STALE}
        try:
            result = glasslog.assess(work.body.contents.root.hex(), log=site, policy=self.policy, **options)
        except (OperatingError, ProtocolError) as error:
            return {"": ("unknown", error.code)}
        return {"": _grade(result.answer["state"])}

    def _report(self, site, work):
        path = site.with_suffix(".json")
        model = "--model", work.body.contents.root.hex(), "--publisher", self._name_author(work)
        asked = "--question", "Is it flagged?", "--policy-source", "a letter", "-o", path
        run_cli("log", "report", "--log", site, "--policy", self.policy, *model, *asked)
        if not path.exists():
            return {"": ("unknown", "no report")}
        return {"": _grade(json.loads(path.read_text())["summary"]["answer"]["state"])}

    def _read_sbom(self, site, work):
        options = {"publisher": self._name_author(work), "format": "cyclonedx"}
        try:
            sbom = glasslog.lineage(work.body.contents.root.hex(), log=site, policy=self.policy, **options).to_dict()
        except OperatingError, ProtocolError:
            return {"": ("unknown", "no SBOM")}
        if "components" not in sbom:
            return {"": ("unknown", "no SBOM")}
        components = {"": sbom["metadata"]["component"]} | {each["bom-ref"]: each for each in sbom["components"]}
        return {
            key: _grade(each["value"])
            for key, component in components.items()
            for each in component.get("properties", ())
            if each["name"] == "glasslog:state"
        }

    def _read_register(self, site):
        path = site.with_suffix(".sqlite")
        try:
            glasslog.register(path, log=site, policy=self.policy)
        except OperatingError, ProtocolError:
            return {}
        with closing(sqlite3.connect(path)) as register:
            rows = register.execute("SELECT log_index, state FROM releases UNION SELECT log_index, state FROM datasets")
            return {index: _grade(state) for index, state in rows}

    def _compare_audits(self):
        complete, withheld = (glasslog.audit(site, policy=self.policy) for site in (self.complete, self.withholding))
        value = withheld.to_dict()
        is_explained = self.mode in (TRUE, RESTATED, UNRELATED)
        expected = "intact-except-withheld" if is_explained else "unable"
        listed = [(each["index"], each["author"], each["number"]) for each in value.get("withheld", ())]
        if value["verdict"] != expected or listed != [(self.target.index, self.target.member, self.target.number)]:
            self.faults.append(f"the audit says {value['verdict']} and lists {listed}: {value['findings']}")
        if not is_explained and withheld.status != 3:
            self.faults.append(f"the audit of an unexplained stub has status {withheld.status}")
        if accusations := _list_accusations(withheld) - _list_accusations(complete):
            self.faults.append(f"the audit accuses an author for the stub: {accusations}")


def _list_accusations(audit):
    results = audit.details.judgement.results
    return {(each.rule.name, kept.indices) for each in results for kept in each.kept if kept.outcome.value == "fail"}


def _grade(state):
    return {"not-flagged": "good", "unknown": "unknown"}.get(state, "bad"), state
