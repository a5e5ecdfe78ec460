"""Generate the manual's reference pages on a node's settings and metrics. ``deploy/tools/pages.py`` writes them."""

from __future__ import annotations

import json
from collections.abc import Iterator, Sequence
from pathlib import Path
from types import NoneType
from typing import Annotated, Any, Literal, get_args, get_origin

from prometheus_client.metrics import MetricWrapperBase
from pydantic import AwareDatetime, BaseModel

from glasslog_node import config
from glasslog_node.operations.status import Accusation, CatchUpStatus, NodeStatus, PeerStatus, ScrubStatus, State
from glasslog_node.operations.telemetry import Metrics
from glasslog_store import witness_config

SETTINGS_HEAD = """# Node settings

A node's settings are the keys of its TOML configuration file, usually `config.toml`.
[Run a node](../guides/operators/service-and-container.md) has a minimal example.

- The node reads the file once, at start-up, so restart it after a change.
  Only [tokens](../guides/operators/keys.md) are read again, and `checkpoint_keys` for a reconfiguration.
- It reports all errors in the file together, each with its key. An unknown key is an error.
- A host name may end in a dot or have an underscore.
- Relative paths are relative to the file, and times are in milliseconds.
- A member's role, such as validator, comes from the network's membership and is not a setting.

The tables are generated from [`config.py`](../../node/glasslog_node/config.py).
"""
METRICS_HEAD = """# Prometheus metrics

A node serves these metrics in the Prometheus text format at `GET /metrics` on `http.bind`.
Their names and meanings are stable across releases.
[Monitor a node](../guides/operators/monitoring.md) has the alerts and the dashboard that use them.

A value that is not known has no sample, rather than the value 0.
The table is generated from [`telemetry.py`](../../node/glasslog_node/operations/telemetry.py).
"""
METRICS_NOTES = """## Notes

- The standard `process_` metrics report the start time, CPU time, memory and open files.
- `glasslog_ready` and `glasslog_state` agree with `/ready` and `glasslog node status`.
- `glasslog_lag_heights` counts only heights that at least f + 1 validators report.
- `glasslog_view` starts again at 1 in each [epoch](../protocol/epochs.md).
- `glasslog_evidence` keeps its sample permanently, because the member's own signatures are the proof.
- A positive clock offset means that the clock is ahead of the [common time](../protocol/times.md).
- `glasslog_store_growth_bytes` has no sample until the log is a day old.
  `glasslog_disk_full_timestamp_seconds` also has none while the log does not grow.
- `glasslog_sent_bytes` and `glasslog_received_bytes` count from the start of the process.
- `glasslog_author_bytes_total` restarts at 0 in each process and epoch, and charges a sponsor for its publishers.
- `glasslog_commit_seconds` measures synced disk writes, and `glasslog_outbox_depth` what waits for them.
- `glasslog_rss_anonymous_bytes` excludes the store's memory-mapped pages.
"""
_KINDS: Sequence[tuple[object, str]] = (
    (config.Address, "`host:port`"),
    (config.Bind, "`host:port` or `unix:PATH`"),
    (config.SocketBind, "`unix:PATH`"),
    (config.Pkcs11Uri, "`pkcs11:` URI"),
    (config.IpNetwork, "address range"),
    (config.TokenName, "name"),
    (config.TokenHash, "`sha256:HEX`"),
    (config.TokenScope, "scope"),
    (AwareDatetime, "date and time with an offset"),
    (config.PublicKey, "64 hexadecimal digits"),
    (witness_config.Name, "name"),
    (witness_config.Prefix, "URL"),
    (witness_config.Vkey, "verifier key"),
    (bool, "boolean"),
    (int, "integer"),
    (Path, "path"),
    (str, "path"),  # every other string has a validator, and so a type above
)
# A status in which every value is known, so that every gauge has a sample with its labels.
_STATUS = NodeStatus(
    "",
    "",
    "",
    "",
    "",
    State.IDLE,
    1,
    1,
    1,
    1,
    b"",
    1,
    0,
    peers=(
        PeerStatus("", "validator", "", connected=True, height=1, round_trip_ms=1, last_error=None, clock_ms=0, link=3),
    ),
    evidence=(Accusation("", "", 1),),
    voting=True,
    final_time_ms=1,
    lag=0,
    store_bytes=1,
    disk_free_bytes=1,
    clock_ms=0,
    store_growth_bytes=1,
    disk_full_ms=1,
    validators_spare=1,
    catch_up=CatchUpStatus(1, 1, 1),
    rejected_ms=1,
    submissions_lost_ms=1,
    scrub=ScrubStatus(is_running=False, ended_ms=1, due_ms=1, damage_found=0, unrepaired=0, rebuilds=0),
)


def render() -> dict[str, str]:
    """Return the text of both pages, keyed by their paths relative to ``specs/``."""
    return {
        "reference/settings.md": "\n".join([SETTINGS_HEAD, *_render_section(config.NodeConfig, "")]),
        "reference/metrics.md": f"{METRICS_HEAD}\n{_render_metrics()}\n{METRICS_NOTES}",
    }


def _render_section(model: type[BaseModel], prefix: str) -> Iterator[str]:
    """Yield the table of a TOML table's keys, then those of the tables inside it."""
    rows, inner = list[Sequence[str]](), dict[str, type[BaseModel]]()
    schemas = model.model_json_schema()["properties"]
    for name, field in model.model_fields.items():
        if _is_section(field.annotation):
            inner[f"{prefix}{name}."] = field.rebuild_annotation()
            continue
        each = "N" if get_origin(field.annotation) is list else "NAME"
        inner |= {f"{prefix}{name}.{each}.": value for value in get_args(field.annotation) if _is_section(value)}
        if not field.description:
            raise ValueError(f"the setting {prefix}{name} has no description")
        default = "required" if field.is_required() else _format_default(schemas[name].get("default"))
        takes = _describe_type(field.rebuild_annotation()) + _describe_bounds(schemas[name])
        rows.append((f"`{prefix}{name}`", default, takes, field.description))
    title = f"[{prefix.removesuffix('.N.')}]" if prefix.endswith(".N.") else prefix.removesuffix(".")
    yield f"## `[{title}]`\n\n{_summarise(model)}\n" if prefix else "## Top level\n"
    yield _render_table(("setting", "default", "value", "meaning"), rows)
    for inner_prefix, section in inner.items():
        yield from _render_section(section, inner_prefix)


def _is_section(annotation: object) -> bool:
    return get_origin(annotation) is None and isinstance(annotation, type) and issubclass(annotation, BaseModel)


def _summarise(model: type[BaseModel]) -> str:
    return (model.__doc__ or "").partition("\n")[0].replace("``", "`")


def _format_default(value: object) -> str:
    if value is None:
        return "none"
    return f"`{value:_}`" if type(value) is int else f"`{json.dumps(value)}`"


def _describe_type(annotation: object) -> str:
    for kind, words in _KINDS:
        if annotation == kind:
            return words
    if _is_section(annotation):
        return "table"
    origin, arguments = get_origin(annotation), get_args(annotation)
    if origin is Literal:
        return ", ".join(f"`{json.dumps(word)}`" for word in arguments)
    if origin is dict:
        return f"{_describe_type(arguments[1])} for each name"
    if origin is list:
        return f"list of {_describe_type(arguments[0])}s"
    if origin is Annotated or NoneType in arguments:
        return _describe_type(arguments[0])
    raise ValueError(f"no description for the type {annotation}")


def _describe_bounds(schema: dict[str, Any]) -> str:
    kind = schema.get("anyOf", [schema])[0]
    for least, most in (("minimum", "maximum"), ("minItems", "maxItems")):
        if most in kind:
            return f", {kind[least]:,} to {kind[most]:,}"
    return f", at most {kind['maxProperties']}" if "maxProperties" in kind else ""


def _render_metrics() -> str:
    metrics = Metrics(lambda: {"mirror": 1})
    metrics.show(lambda: _STATUS)
    for metric in vars(metrics).values():
        # A labelled counter has no sample until it is used, and the library has no public list of its labels.
        if isinstance(metric, MetricWrapperBase) and (names := metric._labelnames):  # noqa: SLF001 - as above
            metric.labels(*names)
    rows = list[Sequence[str]]()
    for family in metrics.registry.collect():
        if family.name.startswith("glasslog_"):
            name = f"{family.name}_total" if family.type == "counter" else family.name
            labels = ", ".join(f"`{label}`" for label in family.samples[0].labels if label != "le")
            rows.append((f"`{name}`", family.type, labels, family.documentation))
    return _render_table(("metric", "type", "labels", "meaning"), sorted(rows, key=lambda row: row[0]))


def _render_table(head: Sequence[str], rows: Sequence[Sequence[str]]) -> str:
    lines = [f"| {' | '.join(row)} |\n" for row in (head, *rows)]
    return "".join([lines[0], "|---" * len(head) + "|\n", *lines[1:]])
