"""The page matches fingerprints as ``model match`` does, or says less (specs/protocol/fingerprint.md, F11 to F13)."""

from __future__ import annotations

import json
from collections.abc import Callable
from contextlib import nullcontext
from dataclasses import asdict, dataclass, field
from pathlib import Path
from tempfile import mkdtemp
from typing import Any

import numpy as np
import pytest

from explorer.indexed_logs import bundles_of, export, grow, vouch
from explorer.javascript import ask
from glasslog.encoding.statement import Statement, encode_statement
from glasslog.ledger.entry import number_entry
from glasslog.text.sentences import say
from glasslog_artifacts.weights.dequantize import BY_GGUF, COUNTS, PACKINGS, read_numbers
from glasslog_artifacts.weights.model_digests import measure
from glasslog_artifacts.weights.readers.dtypes import GGML_TYPES, SAFETENSORS_BITS
from glasslog_artifacts.weights.unread_weights import list_packed
from glasslog_lab.detection.fingerprint.attestations import (
    LoggedFingerprint,
    LoggedFingerprints,
    make_fingerprint_attestation,
    read_logged,
)
from glasslog_lab.detection.fingerprint.closest import find_families
from glasslog_lab.detection.fingerprint.closest_report import describe_families
from glasslog_lab.detection.fingerprint.extraction import (
    PUBLIC,
    SEALED,
    MatrixSigns,
    ModelFingerprint,
    compute_fingerprint,
)
from glasslog_lab.detection.fingerprint.findings import SearchedLog, Suspect, describe_exclusions, describe_outcome
from glasslog_lab.detection.fingerprint.matrix_comparison import compare_weights
from glasslog_lab.detection.fingerprint.matrix_sampling import flatten
from glasslog_lab.detection.fingerprint.model_matching import match_weights
from glasslog_lab.detection.fingerprint.simhash import EPOCH, choose, count_signs, read_signs
from glasslog_lab.detection.fingerprint.unlearned_matrix_filter import FORMULAS, name_formula
from glasslog_store.site.search_index import update_index
from glasslog_trials.bench.synthetic_log import ENTRY_BYTES
from support import weights_files
from support.audit_ledger import LAB, OTHER_LAB, World, make_statement
from support.fingerprint_models import OTHER, OWNER, Weights, draw, make_model, quantise, save, tune
from support.paths import ROOT
from support.weights_files import Given, make_gguf, make_safetensors

ORDER = np.random.default_rng(5).permutation(256)


def sign(matrix: Any, dimensions: int) -> MatrixSigns:
    sides = [side[choose(EPOCH, len(side))] for side in (matrix, matrix.T)]
    first, second = (read_signs(side, EPOCH, count_signs(side.shape[1], dimensions)) for side in sides)
    return MatrixSigns(len(matrix), len(matrix.T), (first, second))


def change(weights: Weights, how: Callable[[Any], Any]) -> Weights:
    return {name: how(one) for name, one in weights.items()}


def pad(matrix: Any) -> Any:
    return np.insert(matrix, 0, 0, axis=0)


@dataclass
class Case:
    """The imprints of a log in their order, and a model that is dropped on its page."""

    folder: Path
    said: list[tuple[str, Statement]] = field(default_factory=list[tuple[str, Statement]])

    @property
    def path(self) -> Path:
        return self.folder / "dropped.safetensors"

    def add(self, author: str, weights: Weights, *, first: Weights | None = None, dimensions: int = PUBLIC) -> Case:
        made = compute_fingerprint(save(self.folder / "model.safetensors", weights), dimensions=dimensions)
        begun = [] if first is None else [compute_fingerprint(save(self.folder / "first.safetensors", first))]
        self.said += [
            (author, make_fingerprint_attestation(made, f"model-{len(self.said)}", one)) for one in [None, *begun]
        ]
        return self

    def add_by_hand(self, weights: Weights, dimensions: int = PUBLIC) -> Case:
        """State an imprint as another program might: of every matrix, formulas and doubles among them."""
        measured = measure(save(self.folder / "model.safetensors", weights))
        matrices = [sign(one, dimensions) for one in weights.values()]
        made = ModelFingerprint(measured, measured.content_root or b"", matrices, {}, dimensions)
        self.said.append((OWNER, make_fingerprint_attestation(made, "by hand")))
        return self

    def drop(self, weights: Weights) -> Case:
        save(self.path, weights)
        return self

    def question(self, do: str = "compare", **how: object) -> dict[str, object]:
        log = [(index, author, encode_statement(one).hex()) for index, (author, one) in enumerate(self.said)]
        return {"do": do, "paths": [str(self.path)], "log": log, **how}

    def list_logged(self) -> list[LoggedFingerprint]:
        return [*filter(None, (read_logged(one, index, author) for index, (author, one) in enumerate(self.said)))]

    def match(self) -> tuple[dict[int, list[str]], list[list[str]], str]:
        """In the page's words: what ``model match`` says of each fingerprint by index, of each family, and in sum."""
        logged = self.list_logged()
        trained, initial = ([one for one in logged if (one.first is None) is known] for known in (True, False))
        measured, traced, summary = match_weights(
            self.path, LoggedFingerprints(trained, initial, 0), show=lambda _: nullcontext(lambda _: None)
        )
        log, suspect = SearchedLog("", 0, b"", True, {one.index: one.author for one in logged}), Suspect("", b"", "")
        each = {
            one.fingerprint.index: reword([describe_outcome(one), *describe_exclusions(one, log, suspect)])
            for one in traced
            if one.matching
        }
        families = describe_families(find_families(traced, measured.content_root or b""), log)
        return each, [reword(lines) for lines in families], say("fingerprint.summary", **asdict(summary))


def reword(lines: list[str]) -> list[str]:
    text = "\n".join(lines)
    for name in FORMULAS:
        text = text.replace(f"share {name}", "share matrices computed from a formula")
    return text.replace("the suspect", "these weights").split("\n")


def read_lines(link: Any, without: str = "") -> list[str]:
    return [text for name, text in [link["sentence"], *link["more"]] if name != without]


def read_links(found: Any) -> dict[int, list[str]]:
    return {link["indices"][0]: read_lines(link, "fingerprint.lead") for link in found["links"]}


def name_verdicts(found: Any) -> list[str]:
    return [link["sentence"][0].rpartition(".")[2] for link in found["links"]]


def name_notes(found: Any) -> list[str]:
    """Without the counts, the caveat on closeness, and the two that end every comparison."""
    usual = "fingerprint.summary", "fingerprint.closest.limits"
    names = [name.rpartition(".")[2] for name, _ in found["notes"] if name not in usual]
    return names[:-2] if names[-2:] == ["limits", "trace"] else names


def test_numbers_are_those_that_python_reads() -> None:
    """F1: of random bytes, so that every code and scale occurs; what is not finite counts as 0."""
    chance, questions, wanted = np.random.default_rng(1), list[object](), list[object]()
    for dtype in sorted({*SAFETENSORS_BITS, *(name for name, _, _ in GGML_TYPES.values())}):
        data, numbers = np.zeros(0, np.uint8), None
        if dtype in PACKINGS.keys() - COUNTS.keys() - BY_GGUF:  # the page reports those as left out
            packing = PACKINGS[dtype]
            data = chance.integers(0, 256, packing.size * (2_048 if packing.count <= 32 else 64), np.uint8)
            with np.errstate(all="ignore"):
                numbers = np.nan_to_num(read_numbers(data, dtype), posinf=0, neginf=0).tolist()
        questions.append({"do": "numbers", "dtype": dtype, "files": [["", data.tobytes().hex()]]})
        wanted.append(numbers)
    for question, found, known in zip(questions, ask("files", questions), wanted, strict=True):
        assert (found and [float(one) for one in found]) == known, str(question)[:50]


def test_signs_are_those_that_python_takes(tmp_path: Path) -> None:
    """F1, F3: also of matrices longer than a piece of the file, of halves, and of numbers that are none."""
    spoilt = draw(1, 64, 64)
    spoilt[::3, ::5], spoilt[1::7] = np.nan, np.inf
    weights = {
        "long": draw(2, 4_200, 260),
        "few": draw(3, 17, 130),
        "convolution": draw(4, 40, 90).reshape(40, 1, 10, 3, 3),
        "by its last": draw(5, 300, 33).reshape(3, 100, 33),
        "halves": np.where(draw(6) > 2, 1 << 16, np.rint(draw(6) * 2)).astype("<f4"),
        "zeros": np.zeros((48, 48), "<f4"),
        "spoilt": spoilt,
        "small": draw(7, 40, 40),
        "narrow": draw(8, 15, 300),
    }
    (found,) = ask("files", [{"do": "signs", "paths": [str(save(tmp_path / "m.gguf", weights, make_gguf))]}])
    wanted = [sign(one.reshape(size), SEALED) for one in weights.values() if (size := flatten(one.shape))]
    assert len(wanted) == 7
    assert [(one["rows"], one["columns"], [side["bits"] for side in one["signs"]]) for one in found["matrices"]] == [
        (one.rows, one.columns, [side.tobytes().hex() for side in one.signs]) for one in wanted
    ]


def test_each_matrix_matches_as_well_as_in_python(tmp_path: Path) -> None:
    """F4: in place, moved and turned over, from plain copies down through the threshold to strangers."""
    model = make_model(1, 12)
    case = Case(tmp_path).add(OWNER, model, dimensions=SEALED).add(OTHER, model)
    noisy = [one + 0.55 * at * draw(at) for at, one in enumerate(model.values())]
    case.drop({str(at): [one, one[ORDER], one.T][at % 3] for at, one in enumerate(noisy)})
    known = [
        one for some in compare_weights(case.path, [one.matrices for one in case.list_logged()]).matches for one in some
    ]
    (found,) = ask("files", [case.question("match")])
    assert found == [[pytest.approx(one.best, abs=1e-3), one.tries, one.holds] for one in known]
    assert {(one.holds, one.is_moved) for one in known} == {(True, True), (True, False), (False, True), (False, False)}
    assert any(one.best > 6 and not one.holds for one in known)  # for the number of tries


def list_cases(folder: Path) -> dict[str, tuple[Case, list[str]]]:
    """Each with what is said of the imprints that match, links first."""

    def log() -> Case:
        return Case(Path(mkdtemp(dir=folder)))

    first, base, wide = make_model(42, 4), make_model(9, 4), {str(at): draw(at, 48, 48) for at in range(36)}
    model, sister = make_model(1, 4, first=first), make_model(2, 4, first=first)
    far = {name: 0.55 * first[name] + one for name, one in make_model(3, 4).items()}
    heads = [{f"head.{at}": draw(1000 * seed + at) for at in range(3)} for seed in (1, 2)]
    shuffled, rounded = change(base, lambda one: one[ORDER]), change(base, quantise(4))
    mask = {"mask": np.tri(256, 128, dtype="<f4")}
    doubled = {"a": draw(5), "b": draw(5), "c": draw(5), "x": draw(6), "y": draw(7)}
    thinned = {name: one for at, (name, one) in enumerate(wide.items()) if at % 3}
    long = {str(at): draw(at, 64, 768) for at in range(27)}
    few, omitted = dict(list(long.items())[:3]), dict(list(long.items())[4::9])
    near = tune(base, 1, 0.6)
    return {
        "a copy": (log().add(OWNER, base).drop(rounded), ["linked"]),
        "a stranger": (log().add(OWNER, base).drop(model), []),
        "a shuffled copy": (log().add(OWNER, base, dimensions=SEALED).drop(shuffled), ["linked"]),
        "a seed in common": (log().add(OWNER, model, first=first).drop(sister), ["inconclusive"]),
        "what was learnt alone": (log().add(OWNER, far, first=first).drop(make_model(3, 4)), ["linked"]),
        "false first weights": (log().add(OWNER, model, first=base).drop(sister), ["linked"]),
        "an older encoder": (
            log().add(OTHER, base).add(OWNER, {**base, **heads[0]}).drop({**base, **heads[1]}),
            ["linked", "not-linked"],
        ),
        "a public model shuffled": (
            log().add(OTHER, base, dimensions=SEALED).add(OWNER, shuffled, dimensions=SEALED).drop(shuffled),
            ["linked", "inconclusive"],
        ),
        "left out of the older": (log().add(OTHER, wide).add(OWNER, thinned).drop(wide), ["linked", "inconclusive"]),
        "a younger third": (log().add(OWNER, base).add(OTHER, rounded).drop(base), ["linked", "inconclusive"]),
        "its own base": (log().add(OWNER, first).add(OWNER, model).drop(sister), ["linked", "linked"]),
        "one matrix thrice": (log().add_by_hand(doubled).drop({"only": draw(5), **heads[0]}), ["not-linked"]),
        "a formula": (log().add_by_hand({**base, **mask}).drop({**model, **mask}), ["not-linked"]),
        "a sign for each number": (log().add_by_hand(thinned, 1).drop(thinned), ["linked"]),
        "a padded copy": (log().add(OWNER, few).drop({**change(few, pad), "odd": draw(1, 50, 60)}), ["linked"]),
        "pruned and turned over": (log().add(OWNER, few).drop(change(few, lambda one: one[3:].T)), ["linked"]),
        "a public model padded": (
            log().add(OTHER, few).add(OWNER, change(few, pad)).drop(tune(few, 1, 0.1)),
            ["linked", "inconclusive"],
        ),
        "its omitted matrices padded": (
            log().add(OTHER, long).add(OWNER, change(omitted, pad)).drop(long),
            ["linked", "inconclusive"],
        ),
        "a closer model logged later": (
            log().add(OTHER, base).add(OWNER, near).drop(tune(near, 2, 0.05)),
            ["linked", "inconclusive"],
        ),
        "a tie beside an identical model": (
            log()
            .add(OTHER, base)
            .add(OWNER, tune(near, 2, 0.02))
            .add(OWNER, tune(near, 3, 0.02))
            .add(OWNER, near)
            .drop(near),
            ["linked", *["inconclusive"] * 3],
        ),
        "two families": (log().add(OTHER, base).add(OWNER, few).drop({**base, **few}), ["linked", "linked"]),
    }


@pytest.fixture(scope="module")
def cases(tmp_path_factory: pytest.TempPathFactory) -> dict[str, tuple[Case, list[str]]]:
    return list_cases(tmp_path_factory.mktemp("cases"))


def test_the_page_says_what_model_match_says(cases: dict[str, tuple[Case, list[str]]]) -> None:
    """F4, F6 to F9, F13: word for word."""
    answers = dict(zip(cases, ask("files", [case.question() for case, _ in cases.values()]), strict=True))
    for name, (case, verdicts) in cases.items():
        found = answers[name]
        each, families, summary = case.match()
        assert (read_links(found), name_verdicts(found)) == (each, verdicts), name
        assert [read_lines(family) for family in found["families"]] == families, name
        assert dict(found["notes"])["fingerprint.summary"] == summary, name
        assert name_notes(found) == ([] if verdicts else ["none"])
        assert "glasslog model match" in found["notes"][-1][1]
        assert found["progress"] == sorted(found["progress"])
        assert found["progress"][-1] == 1
        logged = {one.index for one in case.list_logged()}
        for link in found["links"]:
            assert link["indices"][0] in logged
            assert (link["sentence"][0] == "fingerprint.linked") == ("fingerprint.lead" in dict(link["more"]))
    assert " indicate a common origin with " in answers["what was learnt alone"]["links"][0]["sentence"][1]
    assert answers["a seed in common"]["links"][0]["indices"] == [0, 1]
    closest = answers["a closer model logged later"]["families"][0]["sentence"][1]
    assert closest.startswith("Closest logged model: model-1 ")


def test_rankings_and_percentages_are_those_of_the_vectors() -> None:
    """F13: the vectors that Python is tested with."""
    vectors = json.loads((ROOT / "tests/vectors/closest_models.json").read_text())
    questions = [{"do": "rank", "models": vector["models"]} for vector in vectors["rankings"]]
    questions += [{"do": "percent", "counts": counts} for *counts, _ in vectors["percentages"]]
    wanted = [[vector["closest"], vector["behind"], vector["unranked"]] for vector in vectors["rankings"]]
    assert ask("files", questions) == wanted + [percent for *_, percent in vectors["percentages"]]


def test_packed_weights_are_never_said_not_to_match(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """F12: beside readable matrices of which none, one or three match. Masks and positions are no packed weights."""

    def zeros(dtype: str, *shape: int) -> Given:
        return Given(dtype, shape, bytes(int(np.prod(shape)) * SAFETENSORS_BITS[dtype] // 8))

    model, scales = make_model(1, 6), zeros("F16", 8, 8)
    case = Case(tmp_path).add(OWNER, model)
    layers = [
        {"a.qweight": zeros("I32", 8, 512), "a.scales": scales},  # GPTQ and AWQ, too narrow for a matrix
        {"a.weight": zeros("U32", 256, 16), "a.scales": scales},  # MLX
        {"a.weight": zeros("U8", 4_096, 1), "a.weight.absmax": zeros("F32", 128)},  # bitsandbytes
        {"a.weight": zeros("BF16", 2_048, 1), "a.weight.absmax": zeros("F32", 128)},
        {"a_blocks": zeros("U8", 64, 4, 16), "a_scales": zeros("U8", 64, 4)},  # MXFP4
        {"a.weight_packed": zeros("U8", 64, 64)},
        {"a.weight": zeros("U8", 64, 64), "mask": zeros("BOOL", 64, 64), "positions": zeros("I64", 64, 64)},
    ]
    questions, wanted = list[object](), list[object]()
    for layer in layers:
        for count, verdicts in ((0, []), (1, ["few"]), (3, ["unsure"])):
            readable = {"other": draw(7), **dict(list(model.items())[:count])}
            tensors = {name: Given("F32", one.shape, one.tobytes()) for name, one in readable.items()} | layer
            (path := tmp_path / f"{len(questions)}.safetensors").write_bytes(make_safetensors(tensors))
            questions.append(case.question(paths=[str(path)]))
            is_packed = bool(list_packed(measure(path).tensors))
            assert is_packed == (layer is not layers[-1])
            plain = {0: [], 1: ["not-linked"], 3: ["linked"]}[count], False, not count, True
            wanted.append((verdicts, True, False, False) if is_packed else plain)
    blocks = {"other": Given("F32", (256, 128), draw(7).tobytes()), "a": Given("GGML_TQ2_0", (64, 256), bytes(64 * 66))}
    monkeypatch.setitem(weights_files.GGML_TYPES, "GGML_TQ2_0", (35, 0))
    (path := tmp_path / "ternary.gguf").write_bytes(make_gguf(blocks))
    questions.append(case.question(paths=[str(path)]))
    wanted.append(([], True, False, False))
    assert [
        (name_verdicts(one), "packed" in name_notes(one), "none" in name_notes(one), "comparable side" in str(one))
        for one in ask("files", questions)
    ] == wanted


def test_what_was_not_looked_at_leaves_a_link_unsaid(cases: dict[str, tuple[Case, list[str]]]) -> None:
    """F12: in the first two, ``trace`` strikes every matrix, by what the page has not seen."""
    shuffled, seed, copy, third = (
        cases[name][0] for name in ("a public model shuffled", "a seed in common", "a copy", "a younger third")
    )
    asked = [
        (shuffled.question(limits={"steps": 0}), ["unsure"], ["in-place"]),
        (seed.question(limits={"loaded": 1}), ["unsure"], ["partial"]),
        (copy.question(coverage={"read": 50, "sealed": 2}), ["unsure"], ["partial", "sealed"]),
        (copy.question(limits={"steps": 0}), ["linked"], ["in-place"]),
        (third.question(limits={"judged": 1}), ["linked"], ["unjudged"]),
    ]
    answers = ask("files", [question for question, _, _ in asked])
    assert [(name_verdicts(one), name_notes(one)) for one in answers] == [tuple(one[1:]) for one in asked]
    assert [one["isWhole"] for one in answers] == [True, False, False, True, True]
    assert "the oldest 1 of the log's 2 weight fingerprints" in answers[1]["described"][1]


@pytest.mark.parametrize(
    "size",
    [(64, 48), pytest.param((300, 260), marks=pytest.mark.soak), pytest.param((256, 40), marks=pytest.mark.soak)],
)
def test_every_formula_is_struck_as_in_python(tmp_path: Path, size: tuple[int, int]) -> None:
    """F6: as it is and turned over."""
    row, column = np.indices(size)
    made = [formula(row, column, *size) for formulas in FORMULAS.values() for formula in formulas]
    made += [formula(column, row, *size[::-1]) for formulas in FORMULAS.values() for formula in formulas]
    logged = [sign(one + 0.01 * draw(at, *size), SEALED) for at, one in enumerate([*made, np.zeros(size)])]
    logged.append(sign(np.ones(size), SEALED))
    model = measure(save(tmp_path / "any.safetensors", {"any": draw(1)}))
    parts = [ModelFingerprint(model, bytes(32), logged[at::3], {}, SEALED) for at in range(3)]
    case = Case(tmp_path, [(OWNER, make_fingerprint_attestation(one, "formulas")) for one in parts])
    known = [name_formula(*size, one.signs, EPOCH) is not None for part in parts for one in part.matrices]
    assert ask("files", [case.question("formulas")]) == [known]
    assert len(known) - 8 <= sum(known) < len(known)


def test_what_strangers_log_as_an_imprint_is_counted_and_stops_nobody(tmp_path: Path) -> None:
    """F11: more of them than are loaded at once."""
    case = Case(tmp_path).add(OWNER, make_model(1, 3)).drop(make_model(1, 3))
    said: Any = case.said[0][1]
    signs, sizes = said["predicate"]["signs"], said["predicate"]["matrices"]
    wrong: dict[str, list[object]] = {
        "signs": ["AAAA", "AAAA" + signs, signs + "\n", 7],
        "matrices": [
            [{"rows": 1 << 40, "columns": 7}],
            [{"rows": 256.0, "columns": 128}] * 3,
            [*sizes, 1],
            sizes * 9,
            {},
        ],
        "dimensions": [0, -16, 16.0, "16", 1 << 63],
        "leftOut": [None, [{"rows": 1}], [{"rows": 1, "columns": 1}]],
        "evidence": [7, [{}]],
        "method": ["matrices-v9"],
        "epoch": ["public-2"],
        "of": ["both"],
    }
    changed = [{**said, "predicate": {**said["predicate"], name: one}} for name, some in wrong.items() for one in some]
    changed.append({**said, "subject": [{"name": "no root", "digest": {"sha256": bytes(32)}}]})
    case.said[:0] = [(OTHER, one) for one in changed]
    (found,) = ask("files", [case.question()])
    assert (name_verdicts(found), found["compared"], found["isWhole"]) == (["linked"], 1, True)
    assert dict(found["notes"])["fingerprint.strange"].startswith(
        f"{len(changed)} more fingerprints use unknown methods"
    )


def test_what_cannot_be_compared_is_told(tmp_path: Path) -> None:
    model = make_model(1, 3)
    case = Case(tmp_path).add(OWNER, model).drop(model)
    packed = {"qweight": Given("I32", (64, 64), bytes(4 * 4_096)), "fp4": Given("F4", (64, 64), bytes(2_048))}
    whole = case.path.read_bytes()
    drops = [{"m": make_safetensors(packed)}, {"m.pt": b"PK"}, {"m-1-of-2.safetensors": whole}]
    questions = [case.question(paths=[], files=[(name, one.hex()) for name, one in files.items()]) for files in drops]
    answers = ask("files", [*questions, case.question(log=[]), case.question(gone=[str(case.path), 0])])
    assert [name_notes(one) for one in answers] == [
        ["packed", "types", "no-matrix"],
        ["no-model"],
        ["no-model"],
        ["none"],
        ["unreadable"],
    ]
    assert answers[0]["notes"][1][1].endswith("cannot be read as weights: F4, I32.")
    assert answers[3]["described"][0] == "site.file.fingerprint.absent"
    assert not any(one["links"] or one["compared"] for one in answers)


def test_a_mirror_gives_its_imprints_for_about_the_bytes_that_were_told(tmp_path: Path) -> None:
    """F12: found by the search index, and verified."""
    base = make_model(9, 3)
    case = Case(tmp_path).add(OTHER_LAB, base).add(LAB, make_model(1, 3, first=base)).add(LAB, make_model(2, 3))
    world, indices = World(speak=True), list[int]()
    for author, statement in case.said:
        indices.append(len(world.leaves))
        world.add_height([world.say(author, statement)])
        grow(
            world,
            len(world.leaves) + 1_400,
            LAB,
            lambda at: number_entry(LAB, at, make_statement(at, size=ENTRY_BYTES)),
        )
    indexed = update_index(tmp_path / "mirror", len(world.leaves), bundles_of(world.leaves))
    vouch(world, indexed, "institute-0.example", "institute-1.example")
    question = case.drop(make_model(3, 3, first=base)).question("visit", log=[], **export(world, tmp_path / "mirror"))
    (found,) = ask("files", [question])
    assert (name_verdicts(found), found["compared"]) == (["linked", "inconclusive"], 3)
    assert [link["indices"] for link in found["links"]] == [indices[:2], indices[1::-1]]
    assert "the log's 3 weight fingerprints with their proofs, roughly 0.3 MB" in found["described"][1]
    assert 150_000 < found["bytes"] < 600_000
