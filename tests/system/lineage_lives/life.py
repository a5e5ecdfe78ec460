"""Play one generated story of labs that learn from each other, and compare what readers say with the truth."""

import json
import re
from collections import Counter
from contextlib import chdir
from datetime import UTC, datetime
from enum import Enum
from pathlib import Path
from random import Random

import glasslog
from glasslog_lab.recorder import Recorder
from support.running_testnet import wait_for_replicas
from system.lineage_lives.truth import Dataset, Model
from system.training_lives.lab import SIZE, add, as_tensors, find_root, save_weights

LABS = 3
REASONS = ("safety", "rights", "consent-revoked", "order", "contamination", "other")
EVENTS = {"collect": 1, "derive": 3, "generate": 3, "train": 3, "prohibit": 3, "withdraw": 1, "interfere": 2}
_ABOUT_TERMS = re.compile(r"licence-forbids|prohibit")


class Promise(Enum):
    LINEAGE = "a lineage has exactly what went into the model"
    WITHDRAWAL = "`verify --strict` refuses exactly the models that an owner's withdrawal reached"
    TERMS = "exactly the models that broke an owner's prohibition are flagged"
    TOLD = "a lab is told of a broken prohibition before anything is sent, and of no other"
    WORKS = "the documented commands work"


class CommandError(Exception):
    """A command failed, so the log and the truth differ and the life cannot go on."""


class Life:
    def __init__(self, seed, network, parties):
        self.violations, self.story, self.figures = [], [], Counter()
        self._seed, self._network = seed, network
        self._random = Random(f"lineage life {seed}")
        self._forms = Random(f"forms {seed}")  # chooses among equivalent commands, which leaves the story the same
        self._parties = {party.name: party for party in parties}
        # The third party trains nothing, because its own terms and withdrawals would apply to its own models.
        self._third_party, *self._labs = self._random.sample([*self._parties], LABS + 1)
        self._log, self._policy = network.nodes[0].config.data, network.policy_path
        self._datasets, self._models = [], []

    def run(self, events):
        drawn = self._random.choices([*EVENTS], [*EVENTS.values()], k=events)
        drawn.insert(self._random.randrange(events), "prohibit")
        last = self._random.choice(["withdraw", "withdraw", "prohibit", "interfere"])
        try:
            for event in ("collect", "train", *drawn, "train", last):
                getattr(self, event)()
        except CommandError:
            return
        for model in self._models:
            self._check_verdict(model)
            self._check_assessment(model)

    # --- events -----------------------------------------------------------------------------------

    def collect(self):
        self._attest_dataset("raw", "--source", "crawled")

    def derive(self):
        sources = self._draw(self._datasets, self._random.choice([1, 1, 2]))
        words = [f"--derived-from={source.index}" for source in sources]
        kind = self._random.choice(["filtered", "tokenized"])
        self._attest_dataset(kind, "--source", "other", *words, derived_from=sources)

    def generate(self):
        (generator,) = self._draw(self._models, 1)
        words = "--source", "synthetic", "--generated-by", self._name_model(generator)
        self._attest_dataset("generated", *words, generators=(generator,))

    def train(self):
        model = Model(self._name("model"), self._random.choice(self._labs))
        model.datasets = self._draw(self._datasets, self._random.choice([1, 1, 2]))
        roles = {"base": [], "teacher": [], "evaluator": [], "unused": []}
        for other in self._models:
            (role,) = self._random.choices([*roles], [3, 4, 2, 2])
            roles[role].append(other)
        model.base = next(reversed(roles["base"]), None)
        model.teachers, model.evaluators = tuple(roles["teacher"]), tuple(roles["evaluator"])
        model.broken = model.find_broken_now()
        self.story.append(
            f"{model.owner} trains {model} from {model.base} on {model.datasets}, with the teachers {model.teachers} "
            f"and the evaluators {model.evaluators}; that breaks {set(model.broken) or 'nothing'}"
        )
        for action, work in model.broken:
            how = "directly" if work in model.list_inputs() else "indirectly"
            self.figures[f"prohibitions of {action} that are broken {how}"] += 1
        if self._forms.random() < 0.3:
            teachers, evaluators = ([each.name for each in named] for named in (model.teachers, model.evaluators))
            self._record(model, teachers=teachers, evaluators=evaluators)
            self._release(model, [])
        else:
            others = [f"--teacher={self._name_model(teacher)}" for teacher in model.teachers]
            others += [f"--evaluator={self._name_model(evaluator)}" for evaluator in model.evaluators]
            self._record(model)
            self._release(model, others)
        self._models.append(model)

    def prohibit(self):
        (work,) = self._draw(self._random.choice([self._datasets, self._models]), 1)
        action = self._draw_action(work)
        self._state_terms(work.owner, work, action)
        work.prohibited.add(action)

    def withdraw(self):
        work = self._draw_work()
        if work.is_withdrawn:
            return
        if isinstance(work, Model):
            target = f"{work.name}@1"
        else:
            target = self._forms.choice([work.name, f"{work.name}.jsonl", f"{work.name}.records", work.root])
        self._succeed(work.owner, "withdraw", target, "--reason", self._random.choice(REASONS), "--yes")
        work.is_withdrawn = True

    def interfere(self):
        """Let the third party state terms for another's work, or attest the same digest and withdraw that."""
        work = self._draw_work()
        if work.is_copied or self._random.random() < 0.4:
            self._state_terms(self._third_party, work, self._draw_action(work))
            return
        if isinstance(work, Model):
            words = "model", work.name
        else:  # for raw data, this is the owner's statement again, with the same id
            words = "dataset", "--from-index", f"{work.name}.records", "--source", "crawled"
        copy = self._attest(self._third_party, *words, "--name", work.name, "--license", "MIT")
        work.is_copied = True
        index, today = _find_index(copy), datetime.now(UTC).date()
        self._attest(self._third_party, "withdrawal", "--target", index, "--reason", "rights", "--since", today)

    # --- steps ------------------------------------------------------------------------------------

    def _name(self, kind):
        return f"{kind}-{self._seed}-{len(self._datasets) + len(self._models)}"

    def _draw(self, works, count):
        """Draw up to `count` works. Recent ones are likelier, so that long chains arise."""
        weights = [2**position for position in range(len(works))]
        return tuple(dict.fromkeys(self._random.choices(works, weights, k=count)))

    def _draw_work(self):
        return self._random.choice([*self._datasets, *self._models])

    def _draw_action(self, work):
        """Draw an action to prohibit. No lab indexes anything, so that prohibition must flag nobody."""
        if isinstance(work, Model):
            return self._random.choices(["distil", "finetune", "index"], [6, 2, 1])[0]
        return self._random.choices(["train", "index"], [8, 1])[0]

    def _name_model(self, model):
        """Name a model by its log index, or by its download, which has its proof."""
        return self._forms.choice([model.index, model.name])

    def _attest_dataset(self, kind, *words, **inputs):
        dataset = Dataset(self._name(kind), self._random.choice(self._labs), **inputs)
        file = Path(f"{dataset.name}.jsonl")
        file.write_text(json.dumps({"text": dataset.name}))
        facts = "--name", dataset.name, "--license", "MIT", "--index", f"{dataset.name}.records", "--jobs", 1
        sent = self._attest(dataset.owner, "dataset", file, *facts, *words)
        (dataset.root,) = sent.json["statements"][0]["statement"]["predicate"]["recordsRoot"]["digest"].values()
        dataset.index = _find_index(sent)
        self._datasets.append(dataset)
        self.figures[f"datasets {kind}"] += 1

    def _state_terms(self, author, work, action):
        Path("terms.toml").write_text(
            f'kind = "offer"\nassigner = {{ name = "{author}" }}\n'
            f'permissions = [{{ action = "evaluate" }}]\nprohibitions = [{{ action = "{action}" }}]\n'
        )
        self.story.append(f"{author} prohibits {action} of {work}")
        self._attest(author, "rights", "--about", work.index, "--facts", "terms.toml")

    def _record(self, model, **named):
        random = Random(model.name)

        def draw_values():
            return tuple(float(random.randrange(1, 4096)) for _ in range(SIZE))

        values = draw_values() if model.base is None else model.base.values
        only_dataset = bytes.fromhex(model.datasets[0].root) if len(model.datasets) == 1 else None
        with Recorder(f"{model.name}.run", dataset=only_dataset, **named).begin(as_tensors(values)) as recorder:
            for _ in range(2):
                values = add(values, draw_values())
                recorder.step(as_tensors(values))
        model.values, model.root = values, find_root(values).hex()
        save_weights(Path(model.name), values)

    def _release(self, model, others):
        """Declare a model's inputs, and publish it. A lab that is stopped for a true reason logs its run anyway."""
        publish = ["publish", model.name, "--name", f"{model.name}@1", "--license", "MIT", "--no-fingerprint"]
        publish += ["--run", f"{model.name}.run", "--json", "--yes"]
        base = [] if model.base is None else ["--base", self._name_model(model.base)]

        # The Python recorder knows only a records root, so another author's dataset is cited through `attest run`.
        has_own_data = [dataset.owner for dataset in model.datasets] == [model.owner]
        done = None
        if has_own_data and self._forms.random() < 0.7:
            done = self._try(model, "publish", *publish, *base, *others)
        if done is None:
            self._attest_run(model, others)
            done = self._succeed(model.owner, *publish, *([] if model.has_objection() else base))
            self._check_told(model, "publish", done)
        attestations = done.json["attestations"]
        model.index = next(each["log_index"] for each in reversed(attestations) if each["kind"] == "model")

    def _attest_run(self, model, others):
        words = ["attest", "run", f"{model.name}.run", *others]
        words += [f"--dataset={dataset.index}" for dataset in model.datasets]
        if model.base is not None:
            words += ["--parent", model.base.index]
        if self._try(model, "attest run", *words, "--node", self._parties[model.owner].node, "--wait") is None:
            self._succeed(model.owner, *words, "--log", self._log, "-o", "run.jsonl")
            self._succeed(model.owner, "log", "submit", "run.jsonl", "--wait")

    def _try(self, model, command, *words):
        """Run a command that sends a model's run. Return None if it refuses because of a true objection."""
        done = self._run(model.owner, *words)
        self._check_told(model, command, done)
        if model.has_objection() and "PUBLISH-04" in done.stderr:
            self.figures[f"runs that {command} refuses"] += 1
            return None
        stopping = set(model.broken)
        if model.base is not None and model.base.name in words:  # the manual promises only a warning for a download
            stopping.discard(("finetune", model.base))
        if stopping and done.returncode == 0:
            self._report(Promise.TOLD, f"{command} sends a prohibited run", f"{model} breaks {set(model.broken)}")
        self.figures[f"runs that {command} sends"] += 1
        return self._require_success(command, done)

    def _attest(self, author, *words):
        return self._succeed(author, "attest", *words, "--node", self._parties[author].node, "--wait", "--json")

    def _succeed(self, author, *words):
        command = " ".join(words[:2]) if words[0] in ("attest", "log") else words[0]
        return self._require_success(command, self._run(author, *words))

    def _require_success(self, command, done):
        if done.returncode:
            self._report(Promise.WORKS, f"{command} fails", done.stderr)
            raise CommandError
        wait_for_replicas(self._network)  # the next party may use another node
        return done

    def _run(self, author, *words):
        self.story.append(f"  {author}: glasslog {' '.join(map(str, words))}")
        return self._parties[author].run(*words)

    # --- the promises -----------------------------------------------------------------------------

    def _check_told(self, model, command, done):
        if model.broken and not _ABOUT_TERMS.search(done.stderr):
            self._report(Promise.TOLD, f"{command} is silent", f"{model} breaks {set(model.broken)}: {done.stderr}")
        if _ABOUT_TERMS.search(done.stderr) and not model.is_flagged():
            self._report(Promise.TOLD, f"{command} accuses an honest lab", f"{model}: {done.stderr}")

    def _check_verdict(self, model):
        words = "--publisher", model.owner, "--log", self._log, "--policy", self._policy, "--strict"
        done = self._run(self._third_party, "verify", model.name, *words)
        said = done.stdout + done.stderr
        self.figures["models that are refused" if model.is_refused() else "models that verify"] += 1
        if not model.is_refused() and done.returncode != 0:
            self._report(Promise.WITHDRAWAL, "a model is refused without a cause", f"{model}: {said}")
        if model.is_refused() and (done.returncode != 1 or "withdrawn" not in said):
            withdrawn = [work for work in (model, *model.find_sources()) if work.is_withdrawn]
            self._report(Promise.WITHDRAWAL, "a withdrawal does not reach a model", f"{model} has {withdrawn}: {said}")

    def _check_assessment(self, model):
        assessed = glasslog.assess(model.name, publisher=model.owner, log=self._log, policy=self._policy)
        self._check_lineage(model, assessed.to_dict()["lineage"])

        self.figures["models that are flagged" if model.is_flagged() else "models without a flag"] += 1
        flags = {notice.kind for notice in assessed.details.assessment.notices}
        failures = {failure["rule"] for failure in assessed.failures}
        for name, found in (("prohibited", flags), ("licence-forbids", failures)):
            if model.is_flagged() and name not in found:
                self._report(Promise.TERMS, f"{name} is missing", f"{model}")
            if name in found and not model.is_flagged():
                self._report(Promise.TERMS, f"an honest model has {name}", f"{model}: {assessed.failures}")
        if others := failures - {"licence-forbids", "withdrawn-used"}:
            self._report(Promise.WORKS, f"{min(others)} fails", f"{model}: {assessed.failures}")
        if "withdrawn-used" in failures and not model.is_refused():
            self._report(Promise.WITHDRAWAL, "an honest model has withdrawn-used", f"{model}: {assessed.failures}")

    def _check_lineage(self, model, lineage):
        names = {work.root: work.name for work in (*self._datasets, *self._models)}
        nodes = [node for node in lineage["nodes"] if node["kind"] != "training run"]
        shown = {(names.get(node["digest"], node["digest"]), node["author"]) for node in nodes}
        true = {(work.name, work.owner) for work in (model, *model.find_sources())}
        if true - shown:
            self._report(Promise.LINEAGE, "a source is missing", f"{model} lacks {sorted(true - shown)}")
        if shown - true:
            self._report(Promise.LINEAGE, "a source is added", f"{model} has {sorted(shown - true)}")

    def _report(self, promise, cause, detail):
        self.violations.append((promise, cause, detail.strip()[:900]))
        self.story.append(f"  VIOLATION: {cause}")


def _find_index(sent):
    return sent.json["submissions"][0]["runs"][0]["index"]


def run_life(folder, seed, network, parties, events=4):
    life = Life(seed, network, parties)
    with chdir(folder):
        life.run(events)
    return life
