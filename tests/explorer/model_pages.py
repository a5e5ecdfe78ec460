"""Six model pages for a cold read: ``python -m explorer.model_pages DIR [WIDTH [SCHEME [LOCALE]]]``.

A reader who knows nothing of glasslog gets only the screenshots, whose names give nothing away. For each, it says who
published the model, what it came from, and whether anything is wrong. The program prints the right answers.
"""

from __future__ import annotations

import sys
from dataclasses import replace
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import NamedTuple

from explorer.browser import host, launch, read
from explorer.sites import write_site
from glasslog.predicates.examiner_results import ReplayedSegment
from glasslog.predicates.field_types import HEAD, RECORDS, STATEMENT, TENSORS, File, Resource
from glasslog.predicates.release import Release
from glasslog.predicates.withdrawal import Withdrawal
from support.audit_ledger import LAB, OTHER_LAB, World, make_author
from support.claims_ledger import (
    BUILD,
    Said,
    Step,
    Story,
    bar,
    dataset,
    evaluation,
    fixes,
    model,
    names,
    replay,
    root,
    run,
    segment,
    subject,
)
from support.graded_findings import EXAMINER, OF_WEIGHTS, graded


class Case(NamedTuple):
    """A model's name, and the right answers about it."""

    name: str
    publisher: str
    origin: str
    wrong: str


CASES = {
    "withdrawn": Case("Cirrus-Chat", LAB, "distilled from Atlas-1B", "its author withdrew it, for safety"),
    "plain": Case("Atlas-1B", LAB, "trained on Open Web Text 2026", "nothing"),
    "unknown": Case("Nimbus", "unknown", "unknown", "unknown: it is not in the log"),
    "finding": Case("Borealis", OTHER_LAB, "not stated", "a lead, not proof, that it resembles Atlas-1B"),
    "contested": Case("Aurora", f"both {LAB} and {OTHER_LAB}", "not stated", "a later claim has another licence"),
    "fine-tuned": Case("NewsBot", OTHER_LAB, "fine-tuned from Atlas-1B, on Daily News Archive", "nothing"),
}
_CORPUS, _NEWS = "Open Web Text 2026", "Daily News Archive"


def place_of(case: str) -> str:
    return f"model/{root(CASES[case].name).hex()}"


def _publish(story: Story, author: str, name: str, **members: object) -> None:
    sizes = {"model.safetensors": 2_471_645_608, "config.json": 843, "tokenizer.json": 9_085_657}
    files = tuple(File(name=file, bytes=size, digest={"sha256": root(name, file)}) for file, size in sizes.items())
    facts = {"parameters": 1_235_814_400, "tensors": 146, "architecture": "LlamaForCausalLM", "files": files}
    story.add(name, Step(author, model(name, **facts, **members)))


def add_run(story: Story, author: str, name: str, data: str, parent: Resource | None = None) -> None:
    """Add a run of eight segments that ends in the model ``name``."""
    build, before = replace(BUILD, resolved_dependencies=()), f"{name} training"
    sources = {"datasets": (names(RECORDS, data),), "parent": parent, "data_order": None, "build_definition": build}
    story.add(before, Step(author, run(before, parent.name or "" if parent else "noise", **sources)))
    for number in range(1, 9):
        part, steps = f"{name} {number}", (500 * number - 499, 500 * number)
        weights, closed = (name, "finished") if number == 8 else (part, "continues")
        story.add(part, Step(author, segment(part, f"{name} training", number, steps, before, weights, closed=closed)))
        before = part


def _release(story: Story, author: str, name: str) -> None:
    def make(told: Story) -> Said:
        purl = f"pkg:huggingface/{author.partition('.')[0]}/{name}@1.0"
        said = Release(
            purl=purl, version="1.0", model=told.ref(name), license="Apache-2.0", placed="2027-01-18", access="weights"
        )
        return said, subject(TENSORS, name)

    story.add(f"{name} release", Step(author, make))


def _cite_atlas(story: Story) -> Resource:
    return Resource(name="Atlas-1B", digest={TENSORS: root("Atlas-1B"), STATEMENT: story.id("Atlas-1B")})


def make_story() -> Story:
    """Two labs and an examiner, with one model for each case but the unknown one."""
    story, atlas = Story(), names(TENSORS, "Atlas-1B")
    story.steps = {}
    story.world = World(authors=[*map(make_author, (LAB, OTHER_LAB))], speak=True, governs=True)
    story.world.add_height(story.world.say_rules(range(4)))
    story.add("corpus", Step(LAB, dataset(_CORPUS, records=48_200_000))).add("bar", Step(LAB, bar))
    add_run(story, LAB, "Atlas-1B", _CORPUS)
    _publish(story, LAB, "Atlas-1B")
    story.add("result", Step(LAB, evaluation, about=subject(TENSORS, "Atlas-1B")))
    _release(story, LAB, "Atlas-1B")
    sampled = tuple(ReplayedSegment(segment=fixes(HEAD, f"Atlas-1B {number}"), outcome="exact") for number in (3, 7))
    replayed = {
        "run": fixes(HEAD, "Atlas-1B training"),
        "segments": 8,
        "sampled": sampled,
        "detection_probability": "0.25",
    }
    story.add("replay", Step(EXAMINER, replay, members=replayed, about=subject(HEAD, "Atlas-1B training")))
    story.add(
        "news", Step(OTHER_LAB, dataset(_NEWS, records=61_400, license=None, source_category=("licensed-private",)), 48)
    )
    add_run(story, OTHER_LAB, "NewsBot", _NEWS, atlas)
    story.change("NewsBot training", parent=_cite_atlas)
    _publish(story, OTHER_LAB, "NewsBot", base_model_relation="finetune")
    story.change("NewsBot", base_model=lambda told: (_cite_atlas(told),))
    _publish(story, LAB, "Cirrus-Chat", base_model=(atlas,), base_model_relation="distilled")
    _release(story, LAB, "Cirrus-Chat")
    gone = Withdrawal(target=names(TENSORS, "Cirrus-Chat"), reason="safety", since="2027-01-20")
    story.add("withdrawal", Step(LAB, lambda _: (gone, subject(TENSORS, "Cirrus-Chat")), 48))
    _publish(story, LAB, "Aurora", license="LicenseRef-Proprietary")
    story.copy("rival", "Aurora").change("rival", name="Polaris", license="MIT").by("rival", OTHER_LAB)
    _publish(story, OTHER_LAB, "Borealis")
    found = {
        **OF_WEIGHTS,
        "suspect": names(TENSORS, "Borealis"),
        "reference": atlas,
        "statistic": "41.3",
        "threshold": "6",
    }
    return story.add("finding", Step(EXAMINER, graded(subject(TENSORS, "Borealis"), **found)))


def main(out: Path, width: str = "1280", scheme: str = "light", locale: str = "en-GB") -> None:
    world = make_story().grow()
    options = {"viewport": {"width": int(width), "height": 720}, "color_scheme": scheme, "locale": locale}
    with (
        TemporaryDirectory() as folder,
        host(write_site(world, Path(folder))) as site,
        launch() as browser,
        read(browser, **options) as reader,
    ):
        reader.has_own_clock = True
        reader.page.clock.set_fixed_time(world.state.time / 1000)
        for number, (case, answers) in enumerate(CASES.items(), 1):
            reader.open(site.address, place_of(case))
            reader.page.wait_for_load_state("networkidle")
            reader.page.screenshot(path=out / f"page-{number}.png", full_page=True)
            sys.stdout.write(f"page-{number}.png ({case}): {' | '.join(answers)}\n")


if __name__ == "__main__":
    main(Path(sys.argv[1]), *sys.argv[2:])
