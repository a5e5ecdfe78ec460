"""Requesting a suspect's outputs from APIs that refuse, throttle, reason and run out of credit."""

from __future__ import annotations

import json
import math
import secrets
from collections import Counter
from collections.abc import Callable, Generator, Mapping, Sequence
from contextlib import closing, contextmanager
from email.utils import formatdate
from http.server import BaseHTTPRequestHandler
from pathlib import Path
from typing import Any

import pytest
import tenacity

from glasslog.detection.watermark.keyless_detection import digest_day
from glasslog_host.errors import OperatingError
from glasslog_lab.detection.watermark.api_client import SAMPLES_MAX, ApiEndpoint, collect_outputs, open_client
from glasslog_lab.detection.watermark.model_outputs import SavedOutputs, read_output, read_usable_outputs
from glasslog_lab.detection.watermark.plan_settings import Settings
from support.command_line import invoke
from support.web_server import Reply, run_server

type Body = dict[str, Any]

PROMPTS = [f"On day {number}" for number in range(20)]
TEXT = "we went down to the river and found a boat"
LENGTH = 8


def chat(content: object = TEXT, reason: str = "stop", usage: object = None, **message: object) -> Body:
    return {"choices": [{"message": {"content": content, **message}, "finish_reason": reason}], "usage": usage}


def reply(value: object, status: int = 200, headers: Mapping[str, str] | None = None) -> Reply:
    return Reply(status, json.dumps(value).encode(), headers or {})


def fail(status: int, message: str, code: object = None) -> Reply:
    return reply({"error": {"message": message, "code": code}}, status)


def with_logprobs(response: Body, tokens: Sequence[str]) -> Body:
    content = [{"token": token, "top_logprobs": [{"token": token, "logprob": -1.0}]} for token in tokens]
    response["choices"][0]["logprobs"] = {"content": content}
    return response


@contextmanager
def serve(script: Callable[[Body], Reply]) -> Generator[tuple[ApiEndpoint, list[Body]]]:
    """Give a chat API, and its requests. Each has its ``prompt``, and as ``repeat`` how often that came before."""
    requests = list[Body]()

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            body = json.loads(self.rfile.read(int(self.headers["content-length"])))
            body["prompt"] = body["messages"][0]["content"]
            body["repeat"] = sum(earlier["prompt"] == body["prompt"] for earlier in requests)
            requests.append(body | {"path": self.path, "api-key": self.headers["api-key"]})
            answer = script(body)
            self.send_response_only(answer.status)
            for name, value in {"content-length": str(len(answer.body)), **answer.headers}.items():
                self.send_header(name, value)
            self.end_headers()
            self.wfile.write(answer.body[: answer.sent])

    with run_server(Handler) as address:
        yield ApiEndpoint(f"{address}/v1/chat/completions", "suspect", waiting=tenacity.wait_none()), requests


def run(interface: ApiEndpoint, folder: Path, temperature: str = "1") -> SavedOutputs:
    collect_outputs(interface, (), PROMPTS, Settings(length=LENGTH, temperature=temperature), folder / "outputs.jsonl")
    return read_usable_outputs(folder / "outputs.jsonl", LENGTH).arrange(PROMPTS)


@pytest.mark.extended
@pytest.mark.parametrize(
    ("failure", "cause"),
    [
        (fail(402, "Payment required"), "out of credit"),
        (fail(429, "You exceeded your current quota", "insufficient_quota"), "out of credit"),
        (fail(400, "Your credit balance is too low"), "out of credit"),
        (fail(200, "Payment required", 402), "out of credit"),
        (fail(401, "Key revoked"), "Key revoked"),
        (fail(403, "Region not supported"), "Region not supported"),
        (fail(404, "No such model"), "No such model"),
        (fail(429, "Slow down"), "keeps limiting"),
        (fail(503, "Overloaded"), "Overloaded"),
        (reply({}, 429, {"retry-after": "86400"}), "wait 86,400 seconds"),
    ],
)
def test_a_stopped_run_resumes_without_paying_twice(failure: Reply, cause: str, tmp_path: Path) -> None:
    paid, failing = list[str](), {PROMPTS[5]}

    def script(body: Body) -> Reply:
        if body["prompt"] in failing:
            return failure
        paid.append(body["prompt"])
        return reply(chat())

    with serve(script) as (interface, _):
        with pytest.raises(OperatingError, match=f"COINS-23 .*{cause}") as stopped:
            run(interface, tmp_path)
        assert f"keeps {len(paid)} usable outputs" in stopped.value.fact
        failing.clear()
        assert [answer.prompt for answer in run(interface, tmp_path).answers] == PROMPTS
        run(interface, tmp_path)
    assert Counter(paid) == Counter(PROMPTS)


UNUSABLE = [
    (reply(chat(None, refusal="I cannot help")), "refused"),
    (reply(chat("we went", "content_filter")), "refused"),
    (fail(400, "The prompt was filtered", "content_filter"), "refused"),
    (fail(403, "Your input was flagged", 403), "refused"),
    (reply(chat(" \n")), "empty"),
    (reply(chat("we went", "error")), "truncated"),
    (reply(chat("we went down", "length", {"completion_tokens": 3})), "truncated"),
    (reply(chat("we went down", "length", {"completion_tokens": 8}, reasoning_content="hm")), "truncated"),
    (reply(chat("<think>The user wants me to go on", "length")), "truncated"),
]


@pytest.mark.extended
@pytest.mark.parametrize(("unusable", "problem"), UNUSABLE)
def test_unusable_outputs_are_requested_again_within_bounds(unusable: Reply, problem: str, tmp_path: Path) -> None:
    def script(body: Body) -> Reply:
        is_bad = body["prompt"] == PROMPTS[3] or (body["prompt"] == PROMPTS[4] and not body["repeat"])
        return unusable if is_bad else reply(chat())

    with serve(script) as (interface, requests):
        found = run(interface, tmp_path)
        assert len(requests) == len(PROMPTS) + SAMPLES_MAX
        assert run(interface, tmp_path).answers == found.answers
        assert {request["prompt"] for request in requests[len(PROMPTS) + SAMPLES_MAX :]} == {PROMPTS[3]}
    assert found.answers == [(prompt, TEXT) for prompt in PROMPTS if prompt != PROMPTS[3]]
    assert found.list_unscored(PROMPTS) == [(PROMPTS[3], problem)]
    assert found.notes[-1].endswith(f"not scored: {SAMPLES_MAX + 1} {problem}")


def test_a_run_without_usable_outputs_fails_and_spoils_nothing(tmp_path: Path) -> None:
    with serve(lambda body: reply(chat(TEXT if body["model"] == "right" else ""))) as (interface, _):
        with pytest.raises(OperatingError, match="no usable output for 16 prompts in a row: 16 empty"):
            run(interface, tmp_path)
        assert len(run(ApiEndpoint(interface.url, "right"), tmp_path).answers) == len(PROMPTS)


def test_a_run_that_lacks_most_outputs_fails(tmp_path: Path) -> None:
    with (
        serve(lambda body: reply(chat(TEXT if body["prompt"] in PROMPTS[::3] else ""))) as (interface, _),
        pytest.raises(OperatingError, match="13 of 20 prompts: 13 empty"),
    ):
        run(interface, tmp_path)


def test_a_prompt_that_breaks_the_server_does_not_block_the_measurement(tmp_path: Path) -> None:
    with serve(lambda body: fail(500, "Bug") if body["prompt"] == PROMPTS[3] else reply(chat())) as (interface, _):
        with pytest.raises(OperatingError, match="Bug"):
            run(interface, tmp_path)
        assert run(interface, tmp_path).list_unscored(PROMPTS) == [(PROMPTS[3], "failed")]


@pytest.mark.parametrize(
    "transient",
    [fail(429, "Slow down"), fail(200, "Provider returned error"), Reply(body=b"{}" * 9, sent=3), Reply(body=b" ")],
)
def test_transient_errors_are_retried_from_the_first_request(transient: Reply, tmp_path: Path) -> None:
    with serve(lambda body: reply(chat()) if body["repeat"] else transient) as (interface, _):
        found = run(interface, tmp_path)
    assert (len(found.answers), found.unusable) == (len(PROMPTS), [])


@pytest.mark.parametrize(
    ("headers", "seconds"),
    [
        ({"retry-after": "7"}, 7),
        ({"retry-after": "1.5"}, 1.5),
        ({"retry-after": "3", "retry-after-ms": "2500"}, 2.5),
        ({"retry-after": formatdate(1_000_030, usegmt=True), "date": formatdate(1_000_000, usegmt=True)}, 30),
        ({"retry-after": "soon"}, 0),
    ],
)
def test_retry_after_is_followed(headers: Mapping[str, str], seconds: float) -> None:
    slept = list[float]()
    with serve(lambda body: reply(chat()) if body["repeat"] else reply({}, 429, headers)) as (interface, _):  # noqa: SIM117 - too long for one line
        with closing(open_client(interface.url)) as client:
            interface.ask(client, "prompt", {}, attempts=1, sleep=slept.append)
    assert slept == [seconds]


@pytest.mark.parametrize("temperature", ["1", "0.7"])
def test_a_reasoning_model_gets_its_parameters_and_room_to_reason(temperature: str, tmp_path: Path) -> None:
    def script(body: Body) -> Reply:
        if "max_tokens" in body:
            return fail(400, "Unsupported parameter: 'max_tokens'. Use 'max_completion_tokens' instead.")
        if body.get("temperature", 1) != 1 or "top_p" in body:
            return fail(400, f"Unsupported parameter: {'top_p' if 'top_p' in body else 'temperature'}")
        if "logprobs" in body:
            return fail(403, "You are not allowed to request logprobs from this model")
        limit = body["max_completion_tokens"]
        usage = {"completion_tokens": limit, "completion_tokens_details": {"reasoning_tokens": min(limit, 2_000)}}
        return reply(chat(TEXT if limit > 2_000 else None, "length", usage))

    with serve(script) as (interface, _):
        found = run(interface, tmp_path, temperature)
    assert found.answers == [(prompt, TEXT) for prompt in PROMPTS]
    assert found.unusable == [(PROMPTS[0], "truncated")] * 2, "the others start with the limit that worked"
    assert found.lacks_temperature is (temperature != "1")


@pytest.mark.parametrize("route", ["/chat/completions", ""])
def test_azure_keeps_its_query_and_gets_an_api_key(route: str, tmp_path: Path) -> None:
    token = secrets.token_hex(16)
    with serve(lambda _body: reply(chat())) as (interface, requests):
        base = interface.url.partition("/v1")[0]
        run(ApiEndpoint(f"{base}/openai/deployments/d{route}?api-version=2024-10-21", "d", token), tmp_path)
    assert {(request["path"], request["api-key"]) for request in requests} == {
        ("/openai/deployments/d/chat/completions?api-version=2024-10-21", token)
    }


def test_refusals_and_errors_in_a_file_of_0_2_are_requested_again(tmp_path: Path) -> None:
    with serve(lambda _body: reply(chat())) as (interface, requests):
        old: list[Body] = [{"answer": chat()}] * 17
        old += [{"answer": "", "refused": "402"}, {"answer": {"error": {"message": "x"}}}, {"answer": chat(None)}]
        asked = {"url": interface.url, "model": "suspect"}
        rows = [{"prompt": prompt, **row, "asked": asked} for prompt, row in zip(PROMPTS, old, strict=True)]
        (tmp_path / "outputs.jsonl").write_text("".join(json.dumps(row) + "\n" for row in rows))
        assert "1 refused, 1 failed, 1 empty" in read_usable_outputs(tmp_path / "outputs.jsonl").notes[-1]
        assert run(interface, tmp_path).answers == [(prompt, TEXT) for prompt in PROMPTS]
    assert sorted(request["prompt"] for request in requests) == PROMPTS[17:]


def test_values_outside_strict_json_do_not_spoil_the_file(tmp_path: Path) -> None:
    response = with_logprobs(chat("we \ud83d"), ["we"])
    response["choices"][0]["logprobs"]["content"][0]["top_logprobs"].append({"token": "a", "logprob": -math.inf})
    with serve(lambda _body: reply(response)) as (interface, _):
        assert math.isnan(run(interface, tmp_path).told[0][0].chances["a"])


def test_a_huge_response_does_not_spoil_the_file(tmp_path: Path) -> None:
    huge = reply(with_logprobs(chat(), ["x" * (9 << 20)]))
    with serve(lambda body: huge if body["prompt"] == PROMPTS[3] else reply(chat())) as (interface, _):
        assert run(interface, tmp_path).answers == [(prompt, TEXT) for prompt in PROMPTS]


def test_generated_text_that_repeats_its_prompt_is_no_echo() -> None:
    tokens = ["On", " day", " one"]
    completion = with_logprobs({"choices": [{"text": "On day one"}]}, tokens)
    for output in (
        read_output("On day", with_logprobs(chat("On day one"), tokens)),
        read_output("On day", completion, request={"max_tokens": 3}),
        read_output("On day", completion | {"usage": {"completion_tokens": 3}}),
    ):
        assert (output.is_echo, output.text, output.told[0].start) == (False, "On day one", len("On day"))


@pytest.mark.parametrize(
    "response",
    [
        chat("<think>we</think>\nwe went"),
        chat("we went", reasoning_content="we"),
        chat([{"type": "thinking", "thinking": "we"}, {"type": "text", "text": "we went"}]),
    ],
)
def test_reasoning_is_not_scored(response: Body) -> None:
    with_logprobs(response, ["<think>", "we", "</think>", "\n", "we", " went"])
    response["choices"][0]["logprobs"]["content"][1]["top_logprobs"][0]["logprob"] = -9.0
    output = read_output("So", response)
    assert output.text == "we went"
    assert output.told == [("we", 2, {"we": -1.0}), (" went", 4, {" went": -1.0})]


def test_a_day_s_root_still_covers_every_row_as_released(tmp_path: Path) -> None:
    rows = [{"prompt": "On day", "answer": answer} for answer in (chat("On day one"), "", chat("a", "content_filter"))]
    (tmp_path / "day.jsonl").write_text("\n".join(map(json.dumps, rows)))
    words = [
        "watermark",
        "commit-day",
        str(tmp_path / "day.jsonl"),
        "--date",
        "2027-01-31",
        "-o",
        str(tmp_path / "f"),
        "--json",
    ]
    root = json.loads(invoke(*words).stdout)["root"]
    assert root == digest_day([("On day", " one"), ("On day", ""), ("On day", "a")]).hex()
