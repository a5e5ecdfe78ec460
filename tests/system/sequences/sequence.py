"""Draw one sequence of operations, run it through the Python API, and compare the verdicts with the model."""

from collections import Counter
from dataclasses import dataclass, field, replace
from pathlib import Path
from random import Random
from typing import ClassVar

import glasslog
from support.approved_models import to_toml
from support.single_operator import OPERATOR
from system.sequences.forms import PAIRS, WITH_ROOT, WITHOUT_ROOT, make_files
from system.sequences.invariants import find_standing_veto
from system.sequences.model import NOT_FOR_CAUSE, Approval, Folder, Log, Withdrawal, expect
from system.sequences.services import AUTHORS

_FAVOUR = 5
TIMEOUT_SECONDS = 60


@dataclass(frozen=True)
class Download:
    """A model's files. ``weights`` are its main ones, and ``main`` is their file if it has to be named."""

    folder: Folder
    path: Path
    weights: str
    main: str | None


@dataclass
class Repository:
    """A repository on the Hub. ``names`` ends with its present name, and ``head`` is on its main branch."""

    key: str
    names: list[str]
    head: Download | None = None
    commits: dict[str, Download] = field(default_factory=dict)


@dataclass(frozen=True)
class Copy:
    """A copy of the log with ``size`` of the sequence's events, of which the witness cosigned ``witnessed``."""

    location: str
    size: int
    witnessed: int


@dataclass
class Report:
    """What a sequence did, and each way in which glasslog differed from the model."""

    steps: list[str] = field(default_factory=list)
    failures: list[str] = field(default_factory=list)
    counts: Counter = field(default_factory=Counter)


class Sequence:
    """One seed's authors, models and reader. Its names start with the seed, so that sequences can share a log."""

    STEPS = 8
    OPERATIONS: ClassVar = {
        "pin": 5,
        "pin a fine-tune": 4,
        "publish": 4,
        "update": 2,
        "withdraw": 6,
        "supersede": 2,
        "pin again": 6,
        "rename": 4,
        "move a branch": 1,
        "export": 4,
        "roll back": 12,
        "stop or start the witness": 2,
        "withdraw during an update": 2,
        "withdraw during a publication": 1,
        "pin during a withdrawal": 1,
    }
    """The relative frequency of each operation, among those that are possible."""

    THEMES = (
        ("pin", "publish", "withdraw", "pin again"),
        ("pin a fine-tune", "rename", "withdraw"),
        ("export", "roll back", "stop or start the witness", "withdraw"),
        ("supersede", "withdraw during an update", "withdraw during a publication", "pin during a withdrawal"),
    )
    """Each sequence favours one group of operations, because most defects need several related ones in a row."""

    TEAMS = (
        [OPERATOR],
        [OPERATOR],
        ["red"],
        [OPERATOR, "red"],
        [OPERATOR, "blue"],
        ["red", "blue"],
        [OPERATOR, "blue", "red"],
        ["red", "blue", OPERATOR],
    )
    CAUSES = frozenset({"withdrawn", "source-withdrawn", "other-publisher-withdrew", "not-witnessed", "LIGHT-05"})
    """The codes with which an approved model may be refused."""

    def __init__(self, seed, services):
        self.seed, self.services, self.random, self.report = seed, services, Random(seed), Report()
        self.top = services.log.top / f"sequence-{seed}"
        self.authors = self.random.choice(self.TEAMS)
        self.rule = frozenset(self.authors[:2])  # a third author's entries must change nothing
        self.min_pins = 1
        self.events, self.repositories, self.downloads, self.copies = [], [], [], []
        self.bases = {}  # a fine-tune's weights: the repository and the weights of its base
        self.without_root = set()
        self.addresses = {}  # an approval: what `withdraw` calls it
        self.mirror, self.seen, self.serial = None, 0, 0

    @property
    def log(self):
        return Log(self.events)

    def run(self):
        self.top.mkdir()
        self.services.hub.patch.setenv("XDG_STATE_HOME", str(self.top / "state"))
        self.services.witness.is_stopped = False
        self.say(f"the rule names {', '.join(sorted(self.rule))}, with min_pins = {self.min_pins}")
        theme = self.random.choice(self.THEMES)
        for _ in range(self.STEPS):
            self.begin_step()
            possible = self.list_possible()
            frequencies = [self.OPERATIONS[name] * (_FAVOUR if name in theme else 1) for name in possible]
            (name,) = self.random.choices(list(possible), frequencies)
            before = len(self.events)
            self.report.counts[name] += 1
            possible[name]()
            has_new_mirror = name in ("export", "roll back")
            if has_new_mirror or self.log.withdrawals:  # the time is better spent where a refusal is possible
                self.check(self.events[before:], has_new_mirror=has_new_mirror)
        if not self.log.withdrawals:
            self.check(self.events, has_new_mirror=False)

    def begin_step(self):
        """Do nothing, unless a subclass has to know where each step began."""

    def list_possible(self):
        log = self.log
        has_pins = any(each.is_pin for each in self.list_standing())
        operations = {
            "pin": (True, self.pin_any),
            "pin a fine-tune": (self.repositories, self.pin_fine_tune),
            "publish": (True, lambda: self.publish(self.draw_author(), self.draw_download())),
            "update": (has_pins, lambda: self.update(self.draw_pin())),
            "withdraw": (self.list_withdrawable(), self.withdraw_any),
            "supersede": (self.list_standing(), self.supersede),
            "pin again": (log.withdrawals, self.pin_again),
            "rename": (self.repositories, self.rename),
            "move a branch": (self.repositories, lambda: self.move(self.random.choice(self.repositories))),
            "export": (len(self.events) > (self.mirror.size if self.mirror else 0), self.export),
            "roll back": (any(copy.size < self.seen for copy in self.copies), self.roll_back),
            "stop or start the witness": (self.copies, self.switch_witness),
            "withdraw during an update": (has_pins, self.withdraw_during_update),
            "withdraw during a publication": (self.list_standing(), self.withdraw_during_publication),
            "pin during a withdrawal": (self.list_standing(), self.pin_during_withdrawal),
        }
        return {name: operation for name, (is_possible, operation) in operations.items() if is_possible}

    def say(self, step):
        self.report.steps.append(step)

    def fail(self, kind, detail):
        self.report.failures.append(kind)
        self.say(f"FAILED, {kind}: {detail}")

    def make_name(self, prefix):
        self.serial += 1
        return f"{prefix}{self.serial}"

    # --- drawing ---

    def draw_author(self):
        return self.random.choice(self.authors)

    def draw_pin(self):
        return self.random.choice([each for each in self.list_standing() if each.is_pin])

    def list_standing(self):
        log = self.log
        return [each for each in log.approvals if not log.list_ending(each)]

    def list_withdrawable(self):
        """Return the approvals that no withdrawal names for cause or as an error. A superseded one may be unsafe."""
        log = self.log
        return [each for each in log.approvals if all(one.reason == "superseded" for one in log.list_naming(each))]

    def draw_weights(self, among):
        if among and self.random.random() < 0.65:
            return self.random.choice(sorted(among))
        return self.make_name("w")

    def draw_download(self, weights=None):
        """Return new files, which often have known weights in another form; or sometimes files that exist already."""
        known = {name for each in self.downloads for name in each.folder.weights}
        weights = weights or self.draw_weights(known)
        same = [each for each in self.downloads if each.weights == weights]
        if same and self.random.random() < 0.3:
            return self.random.choice(same)
        if weights not in known and self.random.random() < 0.2:
            self.without_root.add(weights)
        has_root = weights not in self.without_root
        form = self.random.choice(WITH_ROOT if has_root else WITHOUT_ROOT)
        alike = known - self.without_root if has_root else known & self.without_root
        other = self.draw_weights(alike - {weights}) if form in PAIRS else weights
        if not has_root:
            self.without_root.add(other)
        return self.write_download(form, weights, other)

    def write_download(self, form, weights, other):
        name, card = self.make_name("folder"), "license: mit\n"
        files = make_files(form, *(f"{self.seed} {each}" for each in (weights, other, "component")))
        main = next(iter(files)) if len(files) > 1 and form not in ("shards", *WITHOUT_ROOT) else None
        description = f"{name} has {' and '.join(dict.fromkeys([weights, other]))} ({form})"
        if weights in self.bases:
            base = self.random.choice(self.bases[weights][0].names)
            card += f"base_model: {base}\n"
            description += f", and declares {base} ({self.bases[weights][1]})"
        self.write_files(name, files | {"README.md": f"---\n{card}---\n# {self.seed} {name}\n".encode()})
        self.say(description)
        self.report.counts[f"form: {form}"] += 1
        self.downloads.append(Download(Folder(name, frozenset({weights, other})), self.top / name, weights, main))
        return self.downloads[-1]

    def write_files(self, folder, files):
        for name, data in files.items():
            path = self.top / folder / name
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_bytes(data)

    def draw_alike(self, approval):
        return self.draw_download(self.random.choice(sorted(approval.folder.weights)))

    # --- the Hub ---

    def host(self, download):
        key = self.make_name("repo")
        self.repositories.append(Repository(key, [f"s{self.seed}/{key}-{self.seed}"]))
        self.move(self.repositories[-1], download)
        return self.repositories[-1]

    def move(self, repository, download=None):
        download = download or self.draw_download()
        is_own_base = self.bases.get(download.weights, [None])[0] is repository
        if download != repository.head and not is_own_base:
            repository.head = download
            repository.commits[self.services.hub.push(repository.names[-1], download.path)] = download
            self.say(f"main of {repository.names[-1]} has {download.folder.name}")

    def rename(self):
        repository, hub = self.random.choice(self.repositories), self.services.hub
        owner, _, name = repository.names[-1].partition("/")
        name = self.random.choice([f"{owner}{self.make_name('-')}/{name}", f"{owner}/{name}{self.make_name('-')}"])
        hub.revisions[name] = hub.revisions.pop(repository.names[-1])
        hub.renamed |= dict.fromkeys(repository.names, name)
        self.say(f"{repository.names[-1]} is renamed to {name}")
        repository.names.append(name)

    def find_repository(self, pin):
        """Return a pin's repository; None for the copy with which a release was vetoed."""
        return next((each for each in self.repositories if each.key == pin.repository), None)

    def list_declared_bases(self, download):
        """Return the repository that a download's card declares, the one that its present card declares, and so on."""
        keys = []
        while download.weights in self.bases and (base := self.bases[download.weights][0]).key not in keys:
            keys.append(base.key)
            download = base.head
        return keys

    def find_commit(self, approval):
        return self.addresses[approval].rpartition("@")[2]

    # --- approvals ---

    def pin_any(self):
        is_known = self.repositories and self.random.random() < 0.3
        repository = self.random.choice(self.repositories) if is_known else self.host(self.draw_download())
        self.pin(self.draw_author(), repository)

    def pin_fine_tune(self):
        base, weights = self.random.choice(self.repositories), self.make_name("w")
        self.bases[weights] = (base, base.head.weights)
        self.pin(self.draw_author(), self.host(self.draw_download(weights)))

    def update(self, pin, download=None, meanwhile=None):
        repository = self.find_repository(pin)
        self.move(repository, download)
        self.pin(pin.author, repository, update=True, meanwhile=meanwhile)

    def pin_again(self):
        withdrawn = self.random.choice(self.log.withdrawals).target
        is_same = withdrawn.is_pin and self.random.random() < 0.5
        repository = (is_same and self.find_repository(withdrawn)) or self.host(self.draw_alike(withdrawn))
        author = withdrawn.author if self.random.random() < 0.85 else self.draw_author()
        self.pin(author, repository, update=True, again=True)

    def pin(self, author, repository, *, commit=None, update=False, again=False, meanwhile=None):
        log, head, source = self.log, repository.head, f"hf://{self.random.choice(repository.names)}"
        if commit is not None:
            head, source = repository.commits[commit], f"{source}@{commit}"
        base, *ancestors = self.list_declared_bases(head) or [None]
        wanted = Approval(len(self.events), author, head.folder, repository.key, base, ancestors=tuple(ancestors))
        earlier = [each for each in log.approvals if (each.author, each.repository) == (author, repository.key)]
        same = [each for each in earlier if each.folder == head.folder]
        blocking = [each.at for pin in (wanted, *same) for each in log.list_ending(pin)]
        self.say(f"{author} pins {source}{' --update' * update}{' --again' * again}")
        self.services.act_as(author)
        (result,) = glasslog.pin(
            source,
            update=update,
            again=again,
            main=head.main,
            fingerprint=False,
            timeout=TIMEOUT_SECONDS,
            on_note=self.call_once(meanwhile, author),
        ).models
        self.say(f"  {result.outcome}")
        self.report.counts[f"pin: {result.outcome}"] += 1
        if result.outcome == "pinned":
            # Only the withdrawals that the author could know when the command began are overridden.
            logged = replace(wanted, at=len(self.events), overrides=max(blocking, default=-1) if again else -1)
            self.events.append(logged)
            self.addresses[logged] = f"{result.source}@{result.commit}"
        is_justified = {
            "pinned": again or not log.list_ending(wanted),
            "unchanged": any(not log.list_ending(each) for each in same),
            "withdrawn": not again and (blocking or self.log.list_ending(wanted)),
            "moved": not update and commit is None and earlier,
        }
        if not is_justified.get(result.outcome):
            self.fail(f"pin is wrongly {result.outcome}", result.problem)

    def publish(self, author, download, meanwhile=None):
        base = self.bases.get(download.weights, (None, None))[1]
        base = None if {base, download.weights} & self.without_root else base
        if base is not None:
            self.write_files(base, make_files("one file", *[f"{self.seed} {base}"] * 3))
        title = f"s{self.seed}-model@{self.make_name('')}"
        wanted = Approval(len(self.events), author, download.folder, base=base)
        was_withdrawn = self.log.list_ending(wanted)
        self.say(f"{author} publishes {download.folder.name} as {title}")
        self.services.act_as(author)
        try:
            glasslog.publish(
                download.path,
                name=title,
                license="MIT",
                run=False,
                base=None if base is None else self.top / base,
                main=download.main,
                fingerprint=False,
                proof=self.top / f"{title}.proof",
                timeout=TIMEOUT_SECONDS,
                on_progress=self.call_once(meanwhile, author),
                confirm=lambda *_: "yes",  # the readers must cope with a withdrawn base, too
                again=True,
            )
        except glasslog.OperatingError as error:
            self.say(f"  {error.code}")
            self.report.counts["publish: refused"] += 1
            if error.code != "PUBLISH-05" or not self.log.list_ending(replace(wanted, at=len(self.events))):
                self.fail("publish wrongly fails", error)
            return
        self.report.counts["publish: released"] += 1
        self.events.append(replace(wanted, at=len(self.events)))
        self.addresses[self.events[-1]] = title
        if was_withdrawn:
            self.fail("publish accepts withdrawn weights", title)

    # --- withdrawals ---

    def withdraw_any(self):
        approvals = self.list_withdrawable()
        # The most telling withdrawals are those that must reach other forms or fine-tunes.
        folders, bases = [each.folder for each in self.downloads], [base for _, base in self.bases.values()]
        reach = [
            sum(bool(each.folder.weights & other.weights) for other in folders)
            + 3 * len(each.folder.weights & {*bases})
            for each in approvals
        ]
        (approval,) = self.random.choices(approvals, reach)
        is_error = not self.log.list_naming(approval) and self.random.random() < 0.15
        self.withdraw(approval, "error" if is_error else self.random.choice(["safety", "rights"]))

    def supersede(self):
        old, before = self.random.choice(self.list_standing()), len(self.events)
        if old.is_pin:
            self.update(old)
        else:
            self.publish(old.author, self.draw_download())
        # An update may pin the same commit under the repository's new name, which cannot be its own successor.
        is_new = len(self.events) > before and self.find_commit(self.events[-1]) != self.find_commit(old)
        self.withdraw(old, "superseded", successor=self.addresses[self.events[-1]] if is_new else None)

    def withdraw(self, approval, reason="safety", *, successor=None, meanwhile=None):
        """Withdraw a release, or an author's pins of one commit under each name that the repository has had."""
        log, commit = self.log, self.find_commit(approval)
        own = (each for each in log.approvals if each.author == approval.author)
        same = [each for each in own if self.addresses[each].endswith(f"@{commit}")]
        targets = tuple(each for each in same if not log.list_naming(each)) or (approval,)
        is_final = not approval.is_pin and reason not in NOT_FOR_CAUSE and self.random.random() < 0.5
        confirm = self.call_once(meanwhile, approval.author)
        for address in dict.fromkeys(self.addresses[each] for each in targets):
            self.say(f"{approval.author} withdraws {address}: {reason}{' --weights' * is_final}")
            self.services.act_as(approval.author)
            glasslog.withdraw(
                address,
                reason=reason,
                weights=is_final,
                superseded_by=successor,
                timeout=TIMEOUT_SECONDS,
                confirm=confirm,
            )
        self.events.append(Withdrawal(len(self.events), targets, reason, is_final))

    # --- overlapping commands ---

    def call_once(self, command, author):
        """Return a callback that runs another command to its end, while one of this author is under way."""
        waiting = [] if command is None else [command]

        def callback(*_):
            if waiting:
                self.say("meanwhile:")
                self.report.counts["overlapping commands"] += 1
                waiting.pop()()
                self.services.act_as(author)
            return True

        return callback

    def withdraw_during_update(self):
        pin = self.draw_pin()
        self.update(pin, self.draw_alike(pin), meanwhile=lambda: self.withdraw(pin))

    def withdraw_during_publication(self):
        approval = self.random.choice(self.list_standing())
        self.publish(approval.author, self.draw_alike(approval), meanwhile=lambda: self.withdraw(approval))

    def pin_during_withdrawal(self):
        approval = self.random.choice(self.list_standing())
        repository = self.host(self.draw_alike(approval))
        self.withdraw(approval, meanwhile=lambda: self.pin(approval.author, repository, again=True))

    # --- copies of the log ---

    def export(self):
        folder, size = self.top / self.make_name("mirror"), len(self.events)
        self.services.export(folder)
        witnessed = self.copies[-1].witnessed if self.services.witness.is_stopped else size
        self.mirror = Copy(str(folder), size, witnessed)
        self.copies.append(self.mirror)
        self.say(f"the log is exported as {folder.name}")

    def roll_back(self):
        self.mirror = self.random.choice([copy for copy in self.copies if copy.size < self.seen])
        self.say(f"the mirror is rolled back to {Path(self.mirror.location).name}")

    def switch_witness(self):
        witness = self.services.witness
        witness.is_stopped = not witness.is_stopped
        self.say(f"the witness {'stops' if witness.is_stopped else 'starts'}")

    # --- verdicts ---

    def check(self, new_events, *, has_new_mirror):
        """Verify each approved model that the new events or the new mirror can affect, and sometimes another one."""
        approved = {each.folder for each in self.events if isinstance(each, Approval)}
        candidates = [each for each in self.downloads if each.folder in approved]
        size = len(self.events)
        if has_new_mirror:
            copy, touched = self.mirror, self.events[self.mirror.witnessed :]
        else:
            copy, touched = Copy(self.services.url, size, size), new_events
        affected = [each for each in candidates if any(self.concerns(event, each) for event in touched)]
        others = [each for each in candidates if each not in affected]
        if others and (has_new_mirror or any(isinstance(event, Withdrawal) for event in new_events)):
            affected.append(self.random.choice(others))
        for download in affected:
            is_unwitnessed = copy.witnessed < copy.size
            needs_witness = has_new_mirror and self.random.random() < (0.8 if is_unwitnessed else 0.4)
            self.verify(download, copy, needs_witness=needs_witness)

    def concerns(self, event, download):
        if isinstance(event, Withdrawal):
            return self.can_affect(event.target.folder, download)
        if event.overrides >= 0:
            return self.can_affect(event.folder, download)
        is_base = download.weights in self.bases and self.bases[download.weights][0].key == event.repository
        return event.folder == download.folder or is_base

    def can_affect(self, withdrawn, download):
        """Return whether a download shares weights with a folder, or is a fine-tune that might descend from it."""
        return bool(withdrawn.weights & download.folder.weights) or download.weights in self.bases

    def expect(self, folder, copy, witnessed):
        sizes = {"size": copy.size, "witnessed": witnessed, "seen": self.seen}
        return expect(self.events, self.rule, folder, min_pins=self.min_pins, **sizes)

    def write_allowlist(self, copy, *, needs_witness):
        policy = self.services.witnessed_policy if needs_witness else self.services.log.policy
        names, allowlist = [AUTHORS[author] for author in sorted(self.rule)], self.top / "allowlist.toml"
        rules = [{"pinned_by": names, "min_pins": self.min_pins}, {"publishers": names}]
        allowlist.write_text(to_toml(rules, policy=str(policy), log=copy.location))
        return allowlist

    def check_vetoes(self, started, copy):
        if veto := find_standing_veto(self.events[: copy.size], self.rule, started):
            self.fail("vetoed files start", f"{veto.target.author} vetoed {started.name}")

    def verify(self, download, copy, *, needs_witness):
        """Compare the verdict on some files with the model, and return whether they are allowed."""
        witnessed = copy.witnessed if needs_witness else copy.size
        expected = self.expect(download.folder, copy, witnessed)
        reader = "an old mirror" if copy.size < self.seen else "a mirror" if copy is self.mirror else "the node"
        reader += " with a witness" * needs_witness
        self.seen = max(self.seen, copy.size)
        try:
            glasslog.verify(download.path, allowlist=self.write_allowlist(copy, needs_witness=needs_witness))
            codes, detail = set(), ""
        except glasslog.VerificationError as error:
            codes, detail = {reason.code for reason in error.reasons}, str(error)
        outcome = "refused" if codes else "allowed"
        self.report.counts[f"verdict: {outcome}" if expected is not None else "verdict: either is right"] += 1
        self.report.counts[f"reader: {reader}"] += 1
        self.report.counts.update(f"refusal: {code}" for code in codes)
        self.say(f"  {download.folder.name} is {outcome} by {reader} {' '.join(sorted(codes))}")
        if not codes:
            self.check_vetoes(download.folder, copy)
        approvals = Log(self.events[:witnessed]).approvals
        is_approved = any(each.folder == download.folder and each.author in self.rule for each in approvals)
        if expected is not None and expected != (not codes):
            self.fail(f"wrongly {outcome} by {reader}", f"{download.folder.name} {detail}")
        elif codes and is_approved and not codes & self.CAUSES:
            self.fail("refused for another reason", detail)
        return not codes
