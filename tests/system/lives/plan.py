"""Draw the events of a consortium's life from a seed. A plan never has more faults at once than the log tolerates."""

from __future__ import annotations

from dataclasses import dataclass, field
from random import Random

FOUNDERS = tuple(f"institute-{code}.example" for code in ("br", "de", "fr", "jp"))
LAB = "lab-1.example"  # it runs the pipeline and withdraws a model in the end, so it is never removed
MEMBERS_MAX = 7
CHANGES = ("join", "remove", "rotate", "rotate_while_offline", "cut_quota", "raise_quota")


@dataclass(frozen=True)
class Event:
    """A method of `Operators`, and the members that it concerns."""

    kind: str
    names: tuple[str, ...]

    def __str__(self) -> str:
        return " ".join((self.kind, *self.names))


def is_validator(name: str) -> bool:
    return name.startswith("institute-")


@dataclass
class _Planner:
    random: Random
    events: list[Event] = field(default_factory=list)
    members: list[str] = field(default_factory=lambda: [*FOUNDERS, LAB])
    offline: dict[str, int] = field(default_factory=dict)  # how many more changes each member misses
    small_quota: set[str] = field(default_factory=set)

    @property
    def online(self) -> list[str]:
        return [name for name in self.members if name not in self.offline]

    def add(self, kind: str, *names: str) -> None:
        self.events.append(Event(kind, names))

    def draw_outage(self) -> None:
        has_spare_validator = not any(map(is_validator, self.offline))
        candidates = [name for name in self.online if has_spare_validator or not is_validator(name)]
        if candidates and self.random.random() < 0.3:
            name = self.random.choice(candidates)
            self.offline[name] = self.random.randint(2, 3)
            self.add("go_offline", name)

    def draw_change(self) -> None:
        validators = [name for name in self.members if is_validator(name)]
        spare = validators if len(validators) > len(FOUNDERS) else []
        labs = [name for name in self.online if not is_validator(name)]
        newcomers = [f"{role}-{len(self.events) + 2}.example" for role in ("institute", "lab")]
        candidates = {
            "join": newcomers if len(self.members) < MEMBERS_MAX else [],
            "remove": [name for name in (*spare, *labs) if name != LAB and name in self.online],
            "rotate": self.online,
            "rotate_while_offline": labs,
            "cut_quota": [name for name in labs if name not in self.small_quota],
            "raise_quota": [name for name in self.members if name in self.small_quota],
        }
        kind = self.random.choice([kind for kind in (*CHANGES, "rotate", "remove") if candidates[kind]])
        count = self.random.randint(1, len(self.online)) if kind == "rotate" else 1
        names = self.random.sample(candidates[kind], count)
        self.add(kind, *names)
        match kind:
            case "join":
                self.members += names
            case "remove":
                self.members.remove(names[0])
            case "rotate_while_offline":
                self.offline[names[0]] = self.random.randint(2, 3)
            case "cut_quota" | "raise_quota":
                self.small_quota ^= set(names)

    def end_outages(self, *, is_last: bool) -> None:
        for name in list(self.offline):
            self.offline[name] -= 1
            if is_last or not self.offline[name]:
                del self.offline[name]
                self.add("come_back", name)

    def draw_backup_and_restore(self) -> None:
        if not any(map(is_validator, self.offline)) and self.random.random() < 0.35:
            self.add("restore", self.random.choice(self.online))
        if self.random.random() < 0.3:
            self.add("back_up", *self.online)


def draw_plan(seed: int, changes: int) -> list[Event]:
    """Return a life with this many online reconfigurations."""
    planner = _Planner(Random(seed))
    for number in range(1, changes + 1):
        if number < changes:
            planner.draw_outage()
        planner.draw_change()
        planner.end_outages(is_last=number == changes)
        planner.draw_backup_and_restore()
    return planner.events
