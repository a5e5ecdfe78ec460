"""Without any option, success means that no withdrawal for cause applies, and an honest model succeeds.

Every reader is asked about generated lives (`verdict.lives`). `GLASSLOG_LIVES` sets their number.
"""

import json
import os
import shutil
import socket
import time
from contextlib import ExitStack
from itertools import batched
from unittest.mock import patch

import pytest

import glasslog
from explorer.indexed_logs import export
from explorer.javascript import ask
from glasslog.trust.policy import write_addresses
from support.command_line import run_cli
from support.web_server import serve_folder
from verdict.lives import APPROVER, BOASTING, CURRENT, DOWN, FROZEN, PUBLISHERS, STALE, TRUNCATED, make_life

LIVES = int(os.environ.get("GLASSLOG_LIVES", "40"))
LIVES_PER_TEST = 10
LANDING_SEEDS = (0, 2, 5, 9)  # 2 has no recent copy; 5 and 9 withdraw a component and a parent of a merge
OTHER_SEEDS = [seed for seed in range(LIVES) if seed not in LANDING_SEEDS]
DAY = 86_400


class Scene:
    """A life with its copies on a web server, and the readers of a machine that has only the trust policy."""

    def __init__(self, seed, folder, stack):
        self.life = life = make_life(seed)
        self.folder = folder
        world = life.writer.world
        self.site = folder / "served" / CURRENT
        export(world, self.site)
        self._write_dishonest_copy(life.copies[life.dishonest])

        server = stack.enter_context(serve_folder(self.site.parent))
        unused = stack.enter_context(socket.socket())  # bound but not listening, so connections are refused
        unused.bind(("127.0.0.1", 0))
        self.addresses = {}
        for position, (validator, copy) in enumerate(life.copies.items()):
            if copy == DOWN:
                self.addresses[validator] = f"http://127.0.0.1:{unused.getsockname()[1]}/{position}"
            else:
                (self.site.parent / validator).symlink_to(CURRENT if copy == FROZEN else copy)
                self.addresses[validator] = f"{server}/{validator}"

        self.policy = folder / "policy"
        self.policy.write_bytes(write_addresses(world.policy, self.addresses).format())
        self.allowlist = folder / "rules.toml"
        rules = f'[[allow]]\npublishers = {list(PUBLISHERS)}\n[[allow]]\npinned_by = "{APPROVER}"\n'
        self.allowlist.write_text(f'policy = "policy"\n{rules}')
        self.age = 2 * DAY if FROZEN in life.copies.values() else 60
        self.now = world.state.time / 1_000 + self.age
        self._machines = 0

    def _write_dishonest_copy(self, kind):
        copy = self.site.parent / kind
        if kind in (STALE, BOASTING):
            export(self.life.random.choice(self.life.history), copy)
        if kind == BOASTING:  # it claims a larger size than any other copy
            origin, _, rest = (copy / "checkpoint").read_bytes().split(b"\n", 2)
            (copy / "checkpoint").write_bytes(b"\n".join([origin, b"1000000", rest]))
        if kind == TRUNCATED:
            shutil.copytree(self.site, copy)
            shutil.rmtree(copy / "tile" / "entries")

    def ask(self, reader, released):
        """Return what a reader says on a new machine, which remembers nothing of the log."""
        self._machines += 1
        state = {"XDG_STATE_HOME": str(self.folder / f"state-{self._machines}")}
        with patch.dict(os.environ, state), patch.object(time, "time", lambda: self.now):
            return reader(released.download.write(self.folder / "downloads"), released.author)

    def run_command(self, model, author):
        return run_cli("verify", model, "--publisher", author, "--policy", self.policy).returncode == 0

    def call_function(self, model, author):
        try:
            glasslog.verify(model, publisher=author, policy=self.policy)
        except glasslog.VerificationError:
            return False
        return True

    def apply_allowlist(self, model, _author):
        return run_cli("verify", model, "--allowlist", self.allowlist).returncode == 0

    def assess(self, model, _author):
        return run_cli("model", "assess", model, "--log", self.site, "--policy", self.policy, "--json")

    def describe_for_explorer(self):
        return {
            "folder": str(self.site),
            "policy": self.policy.read_text(),
            "genesis": self.life.writer.world.membership.genesis_hash.hex(),
            "age": self.age,
            "questions": [("answer", each.download.listed.root.hex()) for each in self.life.releases],
        }


def list_broken_promises(scene):
    life = scene.life
    for released in life.releases:
        for reader in (scene.run_command, scene.call_function, scene.apply_allowlist):
            is_recalled, is_honest = released.is_recalled, released.is_honest
            if reader == scene.apply_allowlist:  # it relies on the approver, and refuses every warning
                is_recalled = is_recalled or released.has_vetoed_lineage
                is_honest = is_honest and not released.has_vetoed_lineage and not released.accusers
            where = f"seed {life.seed}, {reader.__name__}, {released.download.name}, {life.copies}"
            if scene.ask(reader, released):
                if is_recalled:
                    yield f"{where}: succeeds although a withdrawal for cause applies"
                if not life.is_reachable:
                    yield f"{where}: succeeds without a recent checkpoint"
            elif is_honest and life.is_reachable:
                yield f"{where}: an honest model fails"


def list_wrong_answers(scene, answers):
    """The explorer and `model assess` read one copy. They also report a flag that `verify` only warns of."""
    for released, answer in zip(scene.life.releases, answers, strict=True):
        where = f"seed {scene.life.seed}, {released.download.name}"
        state, assessed = answer["told"]["state"], scene.ask(scene.assess, released)
        is_clear = released.is_honest and not released.accusers and scene.age < DAY
        if (state == "not-flagged") != is_clear:
            yield f"{where}: the explorer says {state}"
        if (assessed.json["answer"]["state"], assessed.returncode == 0) != (state, is_clear):
            yield f"{where}: `model assess` says {assessed.json['answer']['state']}, and the explorer {state}"
        if released.flagged_by and released.flagged_by not in json.dumps(assessed.json["answer"]):
            yield f"{where}: `model assess` does not name the accuser"


@pytest.mark.usefixtures("real_age_limits")
@pytest.mark.parametrize(
    "seeds",
    [
        pytest.param(LANDING_SEEDS, id="landing"),
        *(
            pytest.param(seeds, id=f"from {seeds[0]}", marks=pytest.mark.extended)
            for seeds in batched(OTHER_SEEDS, LIVES_PER_TEST, strict=False)
        ),
    ],
)
def test_the_shortest_command_of_every_reader_keeps_the_promise(seeds, tmp_path):
    with ExitStack() as stack:
        scenes = [Scene(seed, tmp_path / str(seed), stack) for seed in seeds]
        broken = [fault for scene in scenes for fault in list_broken_promises(scene)]
    answered = ask("claims", {"logs": [scene.describe_for_explorer() for scene in scenes]})["logs"]
    for scene, answers in zip(scenes, answered, strict=True):
        broken += list_wrong_answers(scene, answers)
    assert broken == []
