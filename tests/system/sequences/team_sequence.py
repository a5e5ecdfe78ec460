"""Sequences of a team of approvers: vetoes, ``min_pins``, references, revoked keys, and models started by name."""

import json
from dataclasses import replace

import httpx2

import glasslog
from glasslog_api.arguments import ignore_progress
from glasslog_api.verify.request import Loading, Options
from glasslog_api.verify.verifier import Verifier
from support.command_line import run_cli
from support.single_operator import OPERATOR
from system.sequences.invariants import find_missed_commit
from system.sequences.model import Approval, Disowning, Withdrawal
from system.sequences.sequence import TIMEOUT_SECONDS, Sequence
from system.sequences.services import run_successfully

_REFERENCE_DEPTH_MAX = 4


class TeamSequence(Sequence):
    """A sequence with at least two authors, who also confirm and veto each other's approvals."""

    STEPS = 10
    OPERATIONS = Sequence.OPERATIONS | {
        "confirm": 5,
        "veto": 5,
        "change the template": 4,
        "pin a commit again": 6,
        "add a reference": 3,
        "pin a reference": 4,
        "revoke a key": 1,
        "disown a key": 2,
    }
    THEMES = (
        ("change the template", "veto", "pin a commit again"),
        ("confirm", "update", "veto", "rename"),
        ("add a reference", "pin a reference", "confirm", "withdraw"),
        ("veto", "revoke a key", "disown a key", "pin a commit again"),
        ("pin a fine-tune", "publish", "veto", "pin a commit again"),
    )
    TEAMS = tuple(team for team in Sequence.TEAMS if len(team) > 1)
    CAUSES = Sequence.CAUSES | {"too-few-pins", "outside-reference", "disowned"}

    def __init__(self, seed, services):
        super().__init__(seed, services)
        self.min_pins = self.random.choice([1, 1, 2])
        self.references = {}  # a folder: the repository whose code its configuration names
        self.due_names = {}  # a repository's key: the copy to read it from, and whether that needs the witness
        self.refused = set()  # the folders without references that this step has verified and refused
        self.step_starts = []  # the number of events and the size of the log before each step
        self.key_starts = {}  # an author: the number of events before its present signing key

    def begin_step(self):
        size = int(httpx2.get(f"{self.services.url}/checkpoint").text.splitlines()[1])
        self.step_starts.append((len(self.events), size))

    def list_possible(self):
        has_pins = any(each.is_pin for each in self.list_standing())
        publishers = sorted({each.author for each in self.log.approvals} - {OPERATOR})
        operations = {
            "confirm": (has_pins, lambda: self.confirm(self.draw_pin())),
            "veto": (self.list_vetoes(), self.veto),
            "change the template": (has_pins, self.change_template),
            "pin a commit again": (self.list_withdrawn_pins(), self.pin_commit_again),
            "add a reference": (has_pins, self.add_reference),
            "pin a reference": (self.references, self.pin_reference),
            "revoke a key": (publishers, lambda: self.revoke(self.random.choice(publishers), disown=False)),
            "disown a key": (publishers, lambda: self.revoke(self.random.choice(publishers), disown=True)),
        }
        possible = {name: operation for name, (is_possible, operation) in operations.items() if is_possible}
        return super().list_possible() | possible

    # --- approvals ---

    def pin(self, author, repository, **options):
        """Another author often confirms a pin at once, or a rule with ``min_pins`` would allow almost nothing."""
        before = len(self.events)
        super().pin(author, repository, **options)
        pins = [each for each in self.list_standing() if each.at >= before and each.is_pin]
        if pins and self.random.random() < (0.7 if self.min_pins > 1 else 0.2):
            self.confirm(pins[-1])

    def confirm(self, pin):
        author = self.random.choice([each for each in self.authors if each != pin.author])
        super().pin(author, self.find_repository(pin), commit=self.find_commit(pin))

    def change_template(self):
        """Pin a commit that has the weights files of an earlier one."""
        pin = self.draw_pin()
        changed = self.derive_download(self.find_download(pin.folder), "chat_template.jinja", self.make_name("text"))
        self.update(pin, changed)

    def add_reference(self):
        """Pin a commit whose configuration names another repository's code, which often is not approved yet."""
        pin = self.draw_pin()
        others = [each for each in self.repositories if each.key != pin.repository]
        code = self.random.choice(others) if others and self.random.random() < 0.4 else self.host(self.draw_download())
        configuration = {"auto_map": {"AutoModel": f"{self.random.choice(code.names)}--modeling.Toy"}}
        is_same = self.random.random() < 0.5
        original = self.find_download(pin.folder) if is_same else self.draw_download(self.make_name("w"))
        referring = self.derive_download(original, "config.json", json.dumps(configuration))
        self.references[referring.folder] = code
        self.say(f"{referring.folder.name} refers to {code.names[-1]}")
        self.update(pin, referring)

    def pin_reference(self):
        self.pin(self.draw_author(), self.random.choice(list(self.references.values())), update=True)

    def list_withdrawn_pins(self):
        keys = {each.key for each in self.repositories}
        return [each.target for each in self.log.withdrawals if each.target.repository in keys]

    def pin_commit_again(self):
        """Pin the withdrawn commit again, or another one of its repository."""
        withdrawn = self.random.choice(self.list_withdrawn_pins())
        repository = self.find_repository(withdrawn)
        self.pin(withdrawn.author, repository, commit=self.random.choice(list(repository.commits)), again=True)

    def derive_download(self, original, file, text):
        """Return a copy of some files in which one is added or replaced."""
        files = {path.relative_to(original.path): path for path in original.path.rglob("*") if path.is_file()}
        name = self.make_name("folder")
        contents = {relative.as_posix(): path.read_bytes() for relative, path in files.items()}
        contents["README.md"] += f"{name}\n".encode()  # so that no folder is a partial download of another
        self.write_files(name, contents | {file: text.encode()})
        self.downloads.append(replace(original, folder=replace(original.folder, name=name), path=self.top / name))
        if original.folder in self.references:
            self.references[self.downloads[-1].folder] = self.references[original.folder]
        self.say(f"{name} is {original.folder.name} with another {file}")
        return self.downloads[-1]

    def find_download(self, folder):
        return next(each for each in self.downloads if each.folder == folder)

    # --- vetoes and keys ---

    def list_vetoes(self):
        """Return each author with each standing approval of files that this author has never approved."""
        approved = {(each.author, each.folder) for each in self.events if isinstance(each, Approval)}
        pairs = ((author, approval) for approval in self.list_standing() for author in self.authors)
        return [(author, approval) for author, approval in pairs if (author, approval.folder) not in approved]

    def veto(self):
        """Withdraw another author's approval. The model sees a copy of it, as a pin that is withdrawn at once."""
        author, approval = self.random.choice(self.list_vetoes())
        address = self.addresses[approval]
        self.say(f"{author} vetoes {address}")
        self.report.counts[f"veto of a {'pin' if approval.is_pin else 'release'}"] += 1
        self.services.act_as(author)
        glasslog.withdraw(address, reason="safety", timeout=TIMEOUT_SECONDS)
        pin = approval if approval.is_pin else replace(approval, repository=address, base=None)
        copy = replace(pin, at=len(self.events), author=author, overrides=-1)
        self.addresses[copy] = address
        self.events += [copy, Withdrawal(copy.at + 1, (copy,), "safety")]

    def revoke(self, author, *, disown):
        """Replace a publisher's signing key, and perhaps disown what it signed since an earlier step."""
        self.services.act_as(author)
        keys = json.loads(run_successfully("publisher", "status", "--json"))["keys"]
        (key,) = (each["key"] for each in keys if each["current"])
        options = ["--rotate", "--revoke", key, "--root", self.services.log.top / f"{author}.key"]
        if disown:
            position, log_index = self.random.choice(self.step_starts[:-1])
            since = max(position, self.key_starts.get(author, 0))
            options += ["--from", log_index]
            self.events.append(Disowning(len(self.events), author, since))
            disowned = [each for each in self.events[since:] if self.events[-1].covers(each)]
            self.say(f"{author} disowns its last {len(disowned)} events")
        self.say(f"{author} revokes its signing key")
        outcome = run_cli("publisher", "keys", *options, "--json")
        assert outcome.returncode == (3 if outcome.json["lapsed_withdrawals"] else 0), outcome
        self.key_starts[author] = len(self.events)

    # --- verdicts ---

    def concerns(self, event, download):
        return isinstance(event, Disowning) or download.folder in self.references or super().concerns(event, download)

    def expect(self, folder, copy, witnessed):
        """A model also needs the head of the repository that it refers to, because `verify` follows the branch."""
        chain, is_certain = [folder], True
        while (code := self.references.get(chain[-1])) is not None and code.head.folder not in chain:
            chain.append(code.head.folder)
            is_certain &= self.is_head_pinned(code, witnessed)
        verdicts = [Sequence.expect(self, each, copy, witnessed) for each in chain]
        if False in verdicts:
            return False
        return True if all(verdicts) and is_certain and len(chain) <= _REFERENCE_DEPTH_MAX else None

    def is_head_pinned(self, repository, size):
        """Return whether enough authors pinned this very commit. Pins of its files elsewhere need not count."""
        head = next(reversed(repository.commits))
        pins = (each for each in self.list_standing() if each.at < size and self.find_commit(each) == head)
        return len({each.author for each in pins} & self.rule) >= self.min_pins

    def check(self, new_events, *, has_new_mirror):
        """Also start each repository by its name, if the files of one of its commits were verified."""
        super().check(new_events, has_new_mirror=has_new_mirror)
        pins = [each for each in self.log.approvals if each.author in self.rule]
        for repository in self.repositories:
            commits = [self.find_commit(each) for each in pins if each.repository == repository.key]
            if commits and repository.key in self.due_names:
                copy, needs_witness = self.due_names[repository.key]
                self.start_by_name(repository, list(dict.fromkeys(commits)), copy, needs_witness=needs_witness)
        self.due_names.clear()
        self.refused.clear()

    def verify(self, download, copy, *, needs_witness):
        is_allowed = super().verify(download, copy, needs_witness=needs_witness)
        if not is_allowed and not needs_witness and download.folder not in self.references:
            self.refused.add(download.folder)
        keys = (each.repository for each in self.log.approvals if each.folder == download.folder)
        self.due_names |= dict.fromkeys(keys, (copy, needs_witness))

    def start_by_name(self, repository, commits, copy, *, needs_witness):
        """Check what an isolated command gets for one of a repository's names, given its pinned commits."""
        address = f"hf://{self.random.choice(repository.names)}"
        allowlist = self.write_allowlist(copy, needs_witness=needs_witness)
        started, codes = _start(address, allowlist)
        self.say(f"  {address} starts {repository.commits[started].folder.name if started else sorted(codes)}")
        self.report.counts[f"name: {'starts' if started else 'starts nothing'}"] += 1
        if started:
            folder = repository.commits[started].folder
            self.report.counts["name: starts an earlier commit"] += started != commits[-1]
            self.check_vetoes(folder, copy)
            if super().expect(folder, copy, copy.witnessed if needs_witness else copy.size) is False:
                self.fail("a name starts a refused commit", started)
        if "LIGHT-05" in codes:
            return  # a name never falls back to an earlier commit for lack of a verdict
        untried = [commit for commit in commits if repository.commits[commit].folder not in self.refused]
        if missed := find_missed_commit(started, untried, lambda commit: _start(f"{address}@{commit}", allowlist)[0]):
            self.fail("a name starts nothing although a commit is allowed", repository.commits[missed].folder.name)


def _start(address, allowlist):
    """Return the commit that `verify ADDRESS -- COMMAND` isolates, or else None, and the codes of the refusal."""
    verifier = Verifier(Options(allowlist=allowlist), ignore_progress)
    verifier.loading = Loading.ISOLATED
    try:
        return verifier.verify(address).verdict.path.name, set()
    except glasslog.VerificationError as error:
        return None, {reason.code for reason in error.reasons}
