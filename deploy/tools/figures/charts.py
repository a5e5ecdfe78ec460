"""Draw the charts of throughput, latency and detection power."""

from __future__ import annotations

import math
from collections.abc import Mapping, Sequence

from figures.measurements import Json, describe_machine, format_rate
from figures.svg import BLUE, INK, ORANGE, SOFT, document, line, tag, text
from glasslog.detection.grading import EVIDENCE_BOUND
from glasslog_trials.calibration.watermark.results import ALL_MODELS, NONE, SHARES

_WIDTH, _HEIGHT = 720, 400
_LEFT, _RIGHT, _TOP, _BOTTOM = 76, 696, 104, 336


class _Chart:
    """A chart with named categories along x and a linear y axis. ``labels`` are those of the x and y axes."""

    def __init__(self, categories: Sequence[str], values: Sequence[float], labels: tuple[str, str]) -> None:
        largest = max(1, *values) * 1.08  # leaves room for the label of the tallest bar
        power: float = 10 ** math.floor(math.log10(largest / 5))
        step = next(power * factor for factor in (1, 2, 5, 10) if largest / (power * factor) <= 6)
        self._low, self._high = min(0, 1.5 * min(values)), math.ceil(largest / step) * step
        self.slot = (_RIGHT - _LEFT) / len(categories)
        self.parts = [text(24, _TOP - 18, labels[1], anchor="start"), text(_WIDTH / 2 + 26, _BOTTOM + 46, labels[0])]
        for tick in range(round(self._high / step) + 1):
            y = self.y(tick * step)
            self.parts += [
                line((_LEFT, y), (_RIGHT, y)),
                text(_LEFT - 8, y + 4, f"{tick * step:,g}", size=12, fill=SOFT, anchor="end"),
            ]
        self.parts += [text(self.x(index), _BOTTOM + 21, name, fill=SOFT) for index, name in enumerate(categories)]

    def x(self, index: int) -> float:
        return _LEFT + self.slot * (index + 0.5)

    def y(self, value: float) -> float:
        return _BOTTOM - (_BOTTOM - _TOP) * (value - self._low) / (self._high - self._low)

    def add_bar(self, x: float, width: float, value: float, label: str, colour: str) -> None:
        y = self.y(value)
        self.parts += [
            tag("rect", x=x - width / 2, y=y, width=width, height=self.y(0) - y, fill=colour),
            text(x, y - 6, label, bold=True),
        ]

    def add_legend(self, colours: Mapping[str, str], spacing: int) -> None:
        for place, (name, colour) in enumerate(colours.items()):
            x = _RIGHT - spacing * (len(colours) - place)
            self.parts += [
                tag("rect", x=x, y=_TOP - 29, width=12, height=12, rx=2, fill=colour),
                text(x + 18, _TOP - 18, name, anchor="start"),
            ]

    def render(self, heading: str, method: str, summary: str) -> str:
        head = [
            text(24, 32, heading, size=17, anchor="start", bold=True),
            text(24, 53, method, size=12, fill=SOFT, anchor="start"),
        ]
        return document(f"{heading}: {summary}", _WIDTH, _HEIGHT, [*head, *self.parts])


def draw_throughput(data: Json) -> str:
    """Draw attestations per second at full load, by number of validators."""
    rates = {str(run["validators"]): run["attestations_per_second"] for run in data["throughput"]}
    labels = "validators, all sharing one machine", "attestations published per second"
    chart = _Chart(list(rates), list(rates.values()), labels)
    for index, rate in enumerate(rates.values()):
        chart.add_bar(chart.x(index), 96, rate, format_rate(rate), BLUE)
    summary = ", ".join(f"{format_rate(rate)} attestations/s with {count} validators" for count, rate in rates.items())
    return chart.render("Throughput at full load", describe_machine(data), summary)


def _name_rate(run: Json) -> str:
    offered, reached = run["rate"], run["attestations_per_second"]
    if run["p50_ms"] is None:
        return f"{offered:,} (failed)"
    return f"{offered:,}" if reached >= 0.9 * offered else f"{offered:,} ({reached:,} reached)"


def draw_latency(data: Json) -> str:
    """Draw the median and 99th percentile of latency, by offered load."""
    runs, colours = data["latency"], {"p50": BLUE, "p99": ORANGE}
    labels = "attestations offered per second, one per request", "milliseconds"
    chart = _Chart([_name_rate(run) for run in runs], [run["p99_ms"] or 0 for run in runs], labels)
    chart.add_legend(colours, 64)
    for index, run in enumerate(runs):
        for offset, (name, colour) in zip((-29, 29), colours.items(), strict=True):
            if (value := run[f"{name}_ms"]) is not None:
                chart.add_bar(chart.x(index) + offset, 54, value, f"{value:,}", colour)
    summary = ", ".join(f"median {run['p50_ms']} ms at {run['rate']} attestations/s" for run in runs if run["p50_ms"])
    heading = f"Latency from acknowledgement to publication, {runs[0]['validators']} validators"
    return chart.render(heading, describe_machine(data), summary)


def draw_detection_power(data: Json) -> str:
    """Draw each student model's z-scores, by the share of watermarked outputs in its training data."""
    students = [row for row in data["students"] if row["evasion"] == NONE]
    shares, texts = (0.0, *SHARES), data["about"]["learnt_last"]
    ways = {"by_model": ("from its probabilities", BLUE), "by_text": ("from its text alone", ORANGE)}
    chart = _Chart(
        [f"{round(share * texts):,} ({share:.0%})" for share in shares],
        [row[way] for row in students for way in ways],
        (f"watermarked outputs among the student's {texts:,} fine-tuning texts", "z-score of the student"),
    )
    chart.add_legend(dict(ways.values()), 180)
    thresholds = (
        (ALL_MODELS, "evidence", _LEFT + 4, -6, "start"),
        (1, "evidence if pre-registered", _RIGHT, 15, "end"),
    )
    for attempts, name, x, offset, anchor in thresholds:
        z = math.ceil(10 * math.sqrt(2 * math.log(attempts / 10**EVIDENCE_BOUND))) / 10
        chart.parts += [
            line((_LEFT, chart.y(z)), (_RIGHT, chart.y(z)), INK, stroke_dasharray="5 4"),
            text(x, chart.y(z) + offset, f"{name}: z = {z}", size=12, anchor=anchor),
        ]
    for index, share in enumerate(shares):
        group = [row for row in students if row["share"] == share]
        for offset, (way, (_, colour)) in zip((-42, 7), ways.items(), strict=True):
            chart.parts += [
                tag("circle", cx=chart.x(index) + offset + 5 * place, cy=chart.y(row[way]), r=3.5, fill=colour)
                for place, row in enumerate(group)
            ]
    method = f"{len(students)} small student models, each scored in two ways; none tried to evade detection"
    summary = "the z-score of a student model grows with the share of watermarked outputs that it was trained on"
    return chart.render("Watermark detection of distillation", method, summary)
