"""Request a suspect's outputs from an OpenAI-compatible API, and save them so that the measurement is repeatable.

The routes are ``/v1/completions`` and ``/v1/chat/completions``. This module never sees a key or a score, so retries
cannot depend on either (specs/protocol/watermark.md, B1).
"""

from __future__ import annotations

import json
import re
import time
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor, as_completed
from contextlib import closing, suppress
from dataclasses import dataclass, field, replace
from pathlib import Path
from threading import Event, Lock
from typing import Any, NamedTuple, NoReturn
from urllib.parse import urlsplit

import tenacity

from glasslog_artifacts.datasets.record_digests import RECORD_BYTES_MAX
from glasslog_artifacts.files.locations import mask_credentials
from glasslog_artifacts.progress_steps import Steps, ignore_progress
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.files.file_io import cannot_read, cannot_write, read_small
from glasslog_host.http.http_client import ConnectionPool
from glasslog_host.http.http_messages import REDIRECTS, HttpResponse, NoResponseError
from glasslog_host.http.http_routes import check_address
from glasslog_host.text_files import in_utf8, quote
from glasslog_lab.detection.watermark.model_outputs import Output, Problem, count_problems, read_output, read_outputs
from glasslog_lab.detection.watermark.plan_settings import OWNER_WEIGHTING, Settings

type Request = Mapping[str, Any]

ANSWER_BYTES_MAX = 64 << 20
SAMPLES_MAX = 4  # outputs requested for one prompt in one run
_REASONING_TOKENS = (0, 1_024, 4_096, 16_384)  # added to the token limit, one step after each truncated output
_UNUSABLE_IN_A_ROW_MAX = 16  # prompts; more point to the account or the model, and only cost money
_AT_ONCE = 4
_ATTEMPTS = 8
_FIRST_ATTEMPTS = 3  # before the server has ever answered: a wrong address should fail quickly
_PAUSE_SECONDS_MAX = 300
_SECONDS = 600.0  # timeout of one request
_TOKEN_BYTES_MAX = 65_536
_OF_PROMPTS: Sequence[Request] = (  # ways to request the log-probabilities of a prompt
    {"max_tokens": 1, "prompt_logprobs": 20},
    {"max_tokens": 1, "echo": True, "logprobs": 20},
    {"max_tokens": 1, "echo": True, "logprobs": 5},
)
_OF_ANSWERS: Sequence[Request] = ({"logprobs": 20}, {"logprobs": 5}, {})
_OF_TURNS: Sequence[Request] = ({"logprobs": True, "top_logprobs": 20}, {"logprobs": True, "top_logprobs": 5}, {})
_NO_CREDIT = re.compile(r"insufficient.(quota|credit|balance|fund)|credit balance|billing_(hard|not)", re.IGNORECASE)
_MODERATED = re.compile(r"flagged|content.(filter|policy|management)|invalid_prompt", re.IGNORECASE)
_OPTIONAL_PARAMETER = re.compile(r"logprobs|\becho\b")
_REPEAT = "repeat the command"


class _BusyError(OperatingError):
    """A transient error. ``pause`` is the wait in seconds that the server asked for."""

    pause: float | None = None


class _FailedError(_BusyError):
    """The server failed on this request."""


class _RefusedError(OperatingError):
    """The server rejected this request."""


@dataclass(frozen=True)
class ApiEndpoint:
    """An OpenAI-compatible endpoint: its URL, model name and API key."""

    url: str
    model: str
    token: str | None = field(default=None, repr=False)
    waiting: tenacity.wait.wait_base = field(default=tenacity.wait_random_exponential(1, 60), repr=False)

    @property
    def address(self) -> str:
        """The full URL for completion requests."""
        path = self.url.partition("?")[0].rstrip("/")
        if path.endswith("/completions"):
            return path + "".join(self.url.partition("?")[1:])
        return find_route(self.url, "chat/completions" if "/openai/deployments/" in path else "completions")

    @property
    def converses(self) -> bool:
        """Whether the endpoint is a chat endpoint."""
        return self.address.partition("?")[0].endswith("/chat/completions")

    def ask(
        self,
        client: ConnectionPool,
        prompt: str,
        request: Request,
        *,
        attempts: int = _ATTEMPTS,
        sleep: Callable[[float], None] = time.sleep,
    ) -> Any:  # noqa: ANN401 - any JSON
        """Request one completion, waiting out rate limits and retrying other transient errors.

        Raises:
            OperatingError: COINS-23 if the server is unreachable, stays busy, or rejects the account or the request.
        """
        content = {"messages": [{"role": "user", "content": prompt}]} if self.converses else {"prompt": prompt}
        shown = mask_credentials(self.address)

        def send() -> Any:  # noqa: ANN401 - any JSON
            response = _request(client, self.address, self.token, {"model": self.model, **content, **request})
            with suppress(ValueError):
                if isinstance(response, dict):
                    read_output(prompt, response)
                    return response
            raise _FailedError("COINS-23", f"{shown} returned a response that is not a completion")

        def find_pause(state: tenacity.RetryCallState) -> float | None:
            return getattr(state.outcome and state.outcome.exception(), "pause", None)

        return tenacity.Retrying(
            retry=tenacity.retry_if_exception_type(_BusyError),
            stop=lambda state: state.attempt_number >= (attempts if find_pause(state) is None else _ATTEMPTS),
            wait=lambda state: max(self.waiting(state), find_pause(state) or 0),
            sleep=sleep,
            reraise=True,
        )(send)


def open_client(url: str) -> ConnectionPool:
    """Return connections to the server of an API. A query in its URL may hold the key.

    Raises:
        OperatingError: COINS-23 if the URL is invalid.
    """
    try:
        check_address(url)
    except ValueError as error:
        raise OperatingError("COINS-23", f"{quote(mask_credentials(url))} is not a valid URL: {error}") from None
    parts = urlsplit(url)
    return ConnectionPool(f"{parts.scheme}://{parts.netloc}", is_secret=bool(parts.query))


def read_token(path: Path) -> str:
    """Read an API key from a file. Raises as ``read_small``, or COINS-23 if it is not a valid header value."""
    token = in_utf8(read_small(path, _TOKEN_BYTES_MAX)).decode(errors="replace").strip()
    if not (token and token.isascii() and token.isprintable()):
        refuse("COINS-23", f"{path} does not contain an API key", "put only the key in the file, on one line")
    return token


def find_route(url: str, route: str) -> str:
    """Return the URL of a route such as ``models``, keeping the query string of ``url``."""
    path, mark, query = url.partition("?")
    base = path.rstrip("/").removesuffix("/completions").removesuffix("/chat")
    is_base = base.endswith("/v1") or "/openai/deployments/" in base or base != path.rstrip("/")
    return f"{base}{'' if is_base else '/v1'}/{route}{mark}{query}"


def find_model(client: ConnectionPool, url: str, token: str | None) -> str:
    """Return the name of the first model that an API lists.

    Raises:
        OperatingError: COINS-23 if it is unreachable or lists no model.
    """
    address = find_route(url, "models")
    try:
        return str(_request(client, address, token)["data"][0]["id"])
    except LookupError, TypeError:
        refuse("COINS-23", f"{mask_credentials(address)} lists no model")


def _authorize(address: str, token: str | None) -> dict[str, str]:
    """Return the headers with the token. Azure takes keys in ``api-key``, and only Entra ID's JWTs as bearer tokens."""
    if not token:
        return {}
    url = urlsplit(address)
    is_azure = "api-version=" in url.query or (url.hostname or "").endswith(".azure.com")
    return {"authorization": f"Bearer {token}"} | ({"api-key": token} if is_azure and token[:3] != "eyJ" else {})


def _request(client: ConnectionPool, address: str, token: str | None, body: Request | None = None) -> Any:  # noqa: ANN401 - any JSON
    shown, parts, headers = mask_credentials(address), urlsplit(address), _authorize(address, token)
    path, content = parts.path + (parts.query and f"?{parts.query}"), None
    if body is not None:
        content, headers["content-type"] = json.dumps(body).encode(), "application/json"
    try:
        response = client.send(path, size_max=ANSWER_BYTES_MAX, headers=headers, body=content, silence=_SECONDS)
    except NoResponseError as error:
        cause = error.explain()
        step = cause.next_step or f"check that the server is running, and {_REPEAT}"
        raise _BusyError("COINS-23", f"{shown} does not respond: {cause.fact}", step) from None
    if len(response.body) > ANSWER_BYTES_MAX:
        refuse("COINS-23", f"the response from {shown} exceeds {ANSWER_BYTES_MAX} bytes")
    if response.status in REDIRECTS:
        refuse("COINS-23", *response.explain_foreign(shown))
    status, text = response.status, response.body.decode(errors="replace")
    if response.is_success:
        try:  # the outputs file is strict JSON in UTF-8: no infinities, no unpaired surrogates
            value = json.loads(text, parse_constant=lambda _name: None)
            value = json.loads(json.dumps(value, ensure_ascii=False).encode(errors="replace"))
        except ValueError, RecursionError:
            raise _FailedError("COINS-23", f"the response from {shown} is not JSON: {quote(text[:60])}") from None
        match value:  # gateways send status 200 first, and the real status in the body
            case {"error": {"code": int(code)}} if 400 <= code < 600:
                status = code
            case {"error": error} if error:
                status = 500
            case _:
                return value
    text = " ".join((text.replace(token, "***") if token else text).split())
    raise _explain(shown, status, text, response)


def _explain(shown: str, status: int, text: str, response: HttpResponse) -> OperatingError:
    """Return the error for a failed request. Its class says whether to retry, to skip the prompt or to stop."""
    detail, pause = f"{response.status} {text[:300]}", response.retry_after
    if status == 402 or _NO_CREDIT.search(text):
        return OperatingError(
            "COINS-23", f"the account at {shown} is out of credit: {detail}", f"add credit and {_REPEAT}"
        )
    is_about_request = status in {403, 500} and (_MODERATED.search(text) or _OPTIONAL_PARAMETER.search(text))
    if status in {400, 413, 422, 451} or is_about_request:
        return _RefusedError("COINS-23", f"{shown} rejected the request: {detail}")
    if status in {401, 403}:
        step = "give the file with an API key that may use this model: --api-token-file FILE"
        return OperatingError("COINS-23", f"{shown} requires a valid API key: {detail}", step)
    if status not in {408, 409, 425, 429} and status < 500:
        step = "check the URL and the model name; chat models are at …/v1/chat/completions"
        return OperatingError("COINS-23", f"{shown} rejected the request: {detail}", step)
    if pause is not None and pause > _PAUSE_SECONDS_MAX:
        return OperatingError("COINS-23", f"{shown} asks to wait {pause:,.0f} seconds: {detail}", f"{_REPEAT} then")
    if status == 429:
        error = _BusyError("COINS-23", f"{shown} keeps limiting the request rate: {detail}", f"{_REPEAT} later")
        pause = pause or 0
    else:
        error = _FailedError(
            "COINS-23", f"{shown} failed: {detail}", f"check that the server is running, and {_REPEAT}"
        )
    error.pause = pause
    return error


def collect_outputs(
    interface: ApiEndpoint,
    texts: Sequence[str],
    prompts: Sequence[str],
    settings: Settings,
    path: Path,
    *,
    steps: Steps = ignore_progress,
    note: Callable[[str], None] = lambda _words: None,
) -> None:
    """Query a suspect's API with ``texts`` if it scores given text, else with ``prompts``, and save the responses.

    Only prompts without a usable output in the file are sent. Every response is appended as soon as it arrives.

    Raises:
        OperatingError: COINS-23 if the API stopped the run; COINS-22 if the file is from another suspect; FILE-08.
    """
    with closing(open_client(interface.url)) as client:
        run = _Run(interface, client, settings, path, note)
        try:
            run.complete(texts, prompts, steps)
        except OperatingError as error:
            if error.code != "COINS-23" or not (kept := sum(output.problem is None for output in run.outputs)):
                raise
            fact = f"{error.fact}. {path} keeps {kept:,} usable outputs, which are not requested again"
            raise OperatingError(error.code, fact, error.next_step) from None


class _Sample(NamedTuple):
    """A response as a row of the file, and its output. ``rejection`` is the error if the request was rejected."""

    row: Mapping[str, Any]
    output: Output
    rejection: str = ""


class _Run:
    """One run of ``collect_outputs``. ``outputs`` are those in the file."""

    def __init__(
        self,
        interface: ApiEndpoint,
        client: ConnectionPool,
        settings: Settings,
        path: Path,
        note: Callable[[str], None],
    ) -> None:
        self._interface, self._client, self._settings, self._path, self._note = interface, client, settings, path, note
        self._asked = {"url": mask_credentials(interface.address), "model": interface.model}
        self.outputs = _read_saved(path, self._asked, settings.length)
        self._earlier = {output.prompt: output.problem for output in self.outputs}
        self._lock, self._stopped = Lock(), Event()
        self._has_answered = False
        self._step = 0  # the index in _REASONING_TOKENS that a usable output has needed

    def complete(self, texts: Sequence[str], prompts: Sequence[str], steps: Steps) -> None:
        """Request the missing outputs, in the same request format as the saved ones."""
        usable = [output for output in self.outputs if output.problem is None]
        has_echoes = bool(texts) and any(output.is_echo for output in usable)
        written = [output for output in usable if not output.is_echo]
        fact = f"{self._asked['url']} returns no log-probabilities for given text, and the plan has no prompts"
        step = "measure the suspect's weights, or use a plan with prompts"
        if texts and not self._interface.converses and (has_echoes or not written):
            # Tokens are matched by their text under the owner's weighting, and the first format gives only IDs.
            forms = [*_OF_PROMPTS[1:], _OF_PROMPTS[0]] if self._settings.weighting == OWNER_WEIGHTING else _OF_PROMPTS
            if self._request_all(texts, forms, steps, is_echo=True) is None:
                return
            if has_echoes:
                refuse("COINS-23", f"{self._asked['url']} no longer gives log-probabilities of a text", "add --text")
        if prompts:
            usual = {"max_tokens": self._settings.length, "temperature": float(self._settings.temperature), "top_p": 1}
            forms = _OF_TURNS if self._interface.converses else _OF_ANSWERS
            forms = forms[-1:] if written and not any(output.told for output in written) else forms
            rejection = self._request_all(prompts, [{**usual, **form} for form in forms], steps, is_echo=False)
            if rejection is None:
                return
            fact, step = rejection, "check the model name; chat models are at …/v1/chat/completions"
        refuse("COINS-23", fact, step)

    def _request_all(
        self, prompts: Sequence[str], forms: Sequence[Request], steps: Steps, *, is_echo: bool
    ) -> str | None:
        """Request the missing outputs in the first format that the API accepts. If it accepts none, return why."""
        left = self._list_missing(prompts, is_echo=is_echo)
        if not left:
            return None
        is_retry = len(left) < len(prompts) and left[0] in self._earlier
        probed = self._probe(left if is_retry else left[:_UNUSABLE_IN_A_ROW_MAX], forms, is_echo=is_echo)
        if probed.rejection and not is_retry:
            return probed.rejection
        if probed.rejection:
            self._note(f"all {len(left):,} remaining prompts were rejected again: {probed.rejection}")
        else:
            self._request_rest(probed, left, steps, len(prompts))
        problems: dict[str, Problem] = {out.prompt: out.problem for out in self.outputs if out.problem}
        missing: list[Problem] = [
            problems.get(prompt, "refused") for prompt in self._list_missing(prompts, is_echo=is_echo)
        ]
        if 2 * len(missing) > len(prompts):
            self._give_up(f"{len(missing):,} of {len(prompts):,} prompts", missing)
        return None

    def _list_missing(self, prompts: Sequence[str], *, is_echo: bool) -> list[str]:
        """Return the prompts without a usable output, untried prompts first."""
        have = Counter(out.prompt for out in self.outputs if out.problem is None and out.is_echo == is_echo)
        return sorted((Counter(prompts) - have).elements(), key=self._earlier.__contains__)

    def _request_rest(self, probed: _Sample, left: list[str], steps: Steps, total: int) -> None:
        request = probed.output.request or {}
        if not probed.output.is_echo and "temperature" not in request and float(self._settings.temperature) != 1:
            self._note(
                "warning: the API rejects the plan's temperature, so a test can give a lead at most, not evidence"
            )
        self._keep(probed)
        left.remove(probed.output.prompt)
        first = self._settle(probed.output.prompt, request, probed)
        streak: list[Problem] = [first] if first else []
        with ThreadPoolExecutor(_AT_ONCE) as pool:
            try:
                futures = {pool.submit(self._settle, prompt, request): prompt for prompt in left}
                for done, future in enumerate(as_completed(futures), 1 + total - len(left)):
                    with suppress(InterruptedError):  # another request stopped the run, and has the cause
                        if (problem := future.result()) is None:
                            streak.clear()
                        elif futures[future] not in self._earlier:
                            streak.append(problem)
                        if len(streak) >= _UNUSABLE_IN_A_ROW_MAX:
                            self._give_up(f"{len(streak)} prompts in a row", streak)
                        steps("answers", done, total)
            finally:
                self._stopped.set()  # requests in flight are paid for, so they finish and are written

    def _give_up(self, prompts: str, problems: Sequence[Problem]) -> NoReturn:
        fact = f"{self._asked['url']} gives no usable output for {prompts}: {count_problems(problems)}"
        step = f"read the responses in {self._path} and {_REPEAT}"
        if self._settings.weighting != OWNER_WEIGHTING:  # whose test needs every prompt to have been sent
            step += "; or name that file as the suspect to score the rest"
        refuse("COINS-23", fact, step)

    def _probe(self, prompts: Sequence[str], forms: Sequence[Request], *, is_echo: bool) -> _Sample:
        """Return the first response in a request format that the API accepts, or else the last rejection."""
        sample = None
        for prompt in prompts:
            for form in forms:
                sample = self._sample(prompt, form)
                while adapted := _adapt(sample.output.request or {}, sample.rejection):
                    sample = self._sample(prompt, adapted)
                if not sample.rejection and sample.output.is_echo == is_echo:
                    return sample
            if sample and not sample.rejection:  # the server ignores the parameters: other prompts change nothing
                break
        return _Sample({}, Output(""), (sample and sample.rejection) or "the API ignores the request's parameters")

    def _settle(self, prompt: str, request: Request, first: _Sample | None = None) -> Problem | None:
        """Request up to ``SAMPLES_MAX`` outputs for a prompt until one is usable.

        Return why the last is unusable, if it is.
        """
        step, problem = self._step, None
        limit = "max_tokens" if "max_tokens" in request else "max_completion_tokens"
        try:
            for number in range(SAMPLES_MAX):
                self._sleep(0)
                raised = {**request, limit: request[limit] + _REASONING_TOKENS[step]}
                sample = first if first and not number else self._keep(self._sample(prompt, raised))
                if (problem := sample.output.problem) is None:
                    self._step = max(self._step, step)
                    break
                if problem == "failed":
                    break
                if problem == "truncated":
                    step = min(step + 1, len(_REASONING_TOKENS) - 1)
                elif sample.rejection:  # the raised limit may exceed the model's context
                    step = max(step - 1, 0)
        except OperatingError:
            self._stopped.set()
            raise
        return problem

    def _sample(self, prompt: str, request: Request) -> _Sample:
        row = {"prompt": prompt, "answer": "", "asked": self._asked, "request": request}
        attempts = _ATTEMPTS if self._has_answered else _FIRST_ATTEMPTS
        try:
            response = self._interface.ask(self._client, prompt, request, attempts=attempts, sleep=self._sleep)
        except _RefusedError as error:
            # OpenAI answers 400 when reasoning uses up the token limit.
            problem: Problem = "truncated" if "output limit was reached" in error.fact else "refused"
            output = Output(prompt, problem=problem, request=request)
            return _Sample(row | {problem: error.fact}, output, error.fact if problem == "refused" else "")
        except _FailedError as error:
            sample = _Sample(row | {"failed": error.fact}, Output(prompt, problem="failed"), error.fact)
            if self._earlier.get(prompt) == "failed":  # in two runs: one prompt must not block the measurement
                return sample
            if self._has_answered or self.outputs:
                self._keep(sample)
            raise
        self._has_answered = True
        if _is_too_large(row | {"answer": response}):  # the file would become unreadable
            self._note("a response is too large for the outputs file, so its log-probabilities are dropped")
            response["choices"][0].update(logprobs=None, prompt_logprobs=None)
            if _is_too_large(row | {"answer": response}):
                return _Sample(row | {"failed": "the response is too large"}, Output(prompt, problem="failed"))
        output = read_output(prompt, response, self._settings.length, request)
        if ("echo" in request or "prompt_logprobs" in request) and not output.is_echo:
            return _Sample(row | {"empty": "no log-probabilities of the text"}, replace(output, problem="empty"))
        return _Sample(row | {"answer": response}, output)

    def _sleep(self, seconds: float) -> None:
        if seconds >= 3:
            self._note(f"the API is busy: waiting {seconds:.0f} seconds")
        if self._stopped.wait(seconds):
            raise InterruptedError

    def _keep(self, sample: _Sample) -> _Sample:
        with self._lock:
            try:
                with self._path.open("ab") as file:
                    file.write(_encode(sample.row))
            except OSError as error:
                raise cannot_write(self._path, error) from error
            self.outputs.append(replace(sample.output, told=sample.output.told[:1]))  # the rest only takes memory
        return sample


def _encode(row: Mapping[str, Any]) -> bytes:
    return json.dumps(row, ensure_ascii=False).encode() + b"\n"


def _is_too_large(row: Mapping[str, Any]) -> bool:
    return len(_encode(row)) > RECORD_BYTES_MAX


def _adapt(request: Request, rejection: str) -> Request | None:
    """Drop or rename the parameter that a rejection names, as reasoning models require.

    Return None if it names none.
    """
    if "max_completion_tokens" in rejection and "max_tokens" in request:
        return {"max_completion_tokens" if name == "max_tokens" else name: value for name, value in request.items()}
    named = next((name for name in ("top_p", "temperature") if name in request and name in rejection), None)
    return None if named is None else {name: value for name, value in request.items() if name != named}


def _read_saved(path: Path, asked: Mapping[str, str], length: int) -> list[Output]:
    """Return the outputs saved by an earlier run, and discard a partly written last line."""
    try:
        data = path.read_bytes() if path.exists() else b""
    except OSError as error:
        raise cannot_read(path, error) from error
    complete = data.rfind(b"\n") + 1
    if complete < len(data):  # the last run was killed while it wrote
        with path.open("r+b") as file:
            file.truncate(complete)
    if not complete:
        return []
    rows, outputs = read_outputs(path, length)
    found = list[Output]()
    for row, output in zip(rows.rows, outputs, strict=True):
        match row.get("asked"):
            case {"url": str(url), "model": model} if asked == {"url": mask_credentials(url), "model": model}:
                found.append(output)
            case _ if output.problem is None:
                step = f"move the file away, or measure from it by naming {path} as the suspect"
                refuse("COINS-22", f"{path} contains outputs of a different suspect", step)
            case _:  # a failed attempt, such as one with a mistyped model name
                pass
    return found
