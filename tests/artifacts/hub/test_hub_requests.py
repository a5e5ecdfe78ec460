"""Timeouts, retries and the named causes of failed requests to the Hub (specs/reference/command-line.md)."""

import json
import os
from http.server import BaseHTTPRequestHandler

import huggingface_hub
import pytest
from huggingface_hub import constants

from glasslog_artifacts.files.locations import resolve
from glasslog_artifacts.hub.hub_errors import Failure, HubError, is_gone
from glasslog_artifacts.hub.hub_requests import asking_hub, uploading
from host.test_http_client_tls import write_certificate
from support.hub_server import HANG_UP, SILENCE, serve_hub
from support.web_server import Reply, run_server

URL = "hf://lab/tiny"
STAGES = ["/api/models/lab/tiny", "/tree/", "/resolve/"]
SHORT_SECONDS = 0.2


@pytest.fixture
def hub(tmp_path, monkeypatch):
    for name in list(os.environ):
        if name.lower().endswith("_proxy") or name in ("HF_TOKEN", "SSL_CERT_FILE"):
            monkeypatch.delenv(name)
    for hub in serve_hub(tmp_path / "cache"):
        hub.commit("lab/tiny", {"config.json": b"{}"})
        yield hub


@pytest.fixture
def set_variables(hub):
    """Set variables that the client reads when it creates its session."""

    def set_all(**variables):
        for name, value in variables.items():
            hub.patch.setenv(name, value)
        huggingface_hub.close_session()

    yield set_all
    huggingface_hub.close_session()


def fail(url=URL):
    with pytest.raises(HubError) as caught:
        resolve(url)
    return caught.value


@pytest.mark.parametrize("stage", STAGES)
def test_every_request_is_repeated_and_each_wait_is_announced(hub, stage, caplog):
    limits = [Reply(429, headers={"RateLimit": '"api";r=0;t=3'}), Reply(429, headers={"Retry-After": "6"})]
    hub.troubles[stage] = [Reply(500), Reply(HANG_UP), *limits, Reply(429, headers={"RateLimit": '"api";r=9;t=200'})]
    assert (resolve(URL).path / "config.json").read_bytes() == b"{}"
    assert (len(hub.pauses), [pause for pause in hub.pauses if pause > 2]) == (5, [4, 7])
    announced = [record.getMessage().rpartition("Trying again ")[2] for record in caplog.records]
    assert announced == ["for 23 s.", "in 4 s.", "in 7 s."]


@pytest.mark.parametrize("stage", STAGES)
def test_a_silent_hub_is_given_up_after_the_configured_timeout(hub, stage):
    hub.patch.setattr(constants, "HF_HUB_ETAG_TIMEOUT", SHORT_SECONDS)
    hub.patch.setattr("glasslog_artifacts.hub.hub_requests._PATIENCE_SECONDS", SHORT_SECONDS)
    hub.troubles[stage] = [Reply(SILENCE)] * 2
    error = fail()
    assert (error.code, "HF_HUB_ETAG_TIMEOUT" in error.next_step, hub.troubles[stage]) == ("LOCATION-04", True, [])


def test_a_huge_timeout_works(hub):
    hub.patch.setattr(constants, "HF_HUB_ETAG_TIMEOUT", 1_500_000_000)
    assert (resolve(URL).path / "config.json").read_bytes() == b"{}"


def test_a_slow_hub_gets_one_longer_timeout(hub):
    for name in ("HF_HUB_ETAG_TIMEOUT", "DEFAULT_ETAG_TIMEOUT"):
        hub.patch.setattr(constants, name, SHORT_SECONDS / 2)
    hub.patch.setattr("glasslog_artifacts.hub.hub_requests._SECOND_TIMEOUT_SECONDS", SHORT_SECONDS)
    hub.patch.setattr("glasslog_artifacts.hub.hub_requests._PATIENCE_SECONDS", SHORT_SECONDS)
    hub.troubles["/"] = [Reply(SILENCE)] * 3
    error = fail()
    assert (error.failure, len(hub.pauses)) == (Failure.NO_ANSWER, 1)
    assert error.__cause__.request.extensions["timeout"]["read"] == SHORT_SECONDS


@pytest.mark.parametrize("stage", STAGES)
def test_a_long_rate_limit_is_an_error_that_says_how_long(hub, stage):
    hub.troubles[stage] = [Reply(429, headers={"Retry-After": "3599"})]
    error = fail()
    assert (error.failure, "3600" in error.next_step, hub.pauses) == (Failure.RATE_LIMIT, True, [])


def test_an_outage_is_waited_for_only_once(hub):
    hub.troubles["/"] = [Reply(503)] * 99
    assert fail().failure == Failure.SERVER
    assert sum(hub.pauses) > 10
    hub.pauses.clear()
    assert (fail().failure, hub.pauses) == (Failure.SERVER, [])
    hub.troubles = {"/tree/": [Reply(503)]}
    resolve(URL)
    assert len(hub.pauses) == 1


def test_the_programs_own_requests_are_left_alone(hub):
    with asking_hub(URL) as client, uploading(client):
        assert client.get_session().timeout.read is not None
    hub.troubles["/"] = [Reply(503)]
    with pytest.raises(huggingface_hub.errors.HfHubHTTPError):
        huggingface_hub.model_info("lab/tiny")
    assert (hub.pauses, huggingface_hub.get_session().timeout.read) == ([], None)


def test_an_answer_without_a_commit_is_no_folder_name(hub):
    hub.troubles["/"] = [Reply(200, json.dumps({"id": "lab/tiny", "sha": "../x"}).encode())]
    assert fail().code == "LOCATION-04"


@pytest.mark.parametrize("is_in_file", [False, True])
@pytest.mark.parametrize("token", ["hf_secret", "hf_secret\N{RIGHT DOUBLE QUOTATION MARK}"])
def test_a_bad_token_is_named_by_its_place(hub, tmp_path, token, is_in_file):
    hub.patch.setattr(constants, "HF_HUB_DISABLE_IMPLICIT_TOKEN", False)
    hub.patch.setattr(constants, "HF_TOKEN_PATH", str(tmp_path / "token"))
    (tmp_path / "token").write_text(token)
    if not is_in_file:
        hub.patch.setenv("HF_TOKEN", token)
    hub.troubles["/"] = [Reply(401, headers={"X-Error-Message": 'User Access Token "ci" is expired'})]
    error = fail()
    assert (constants.HF_TOKEN_PATH if is_in_file else "HF_TOKEN") in error.fact
    assert (error.code, is_gone(error), "secret" in str(error)) == ("LOCATION-03", False, False)
    assert ("hf auth login" in error.next_step) == is_in_file, "the variable takes precedence over a login"


@pytest.mark.parametrize("scheme", ["http", "https"])
def test_a_proxy_that_wants_a_login_is_named(hub, set_variables, scheme):
    place = constants.ENDPOINT.removeprefix("http://")  # the Hub is the proxy too
    set_variables(**{f"{scheme}_proxy": f"http://me:secret@{place}", "NO_PROXY": ""})
    hub.configure(HF_ENDPOINT=f"{scheme}://{place}")
    hub.troubles[""] = [Reply(407)]
    error = fail()
    assert (f"USER:PASSWORD@{place}" in error.next_step, "secret" in str(error), hub.pauses) == (True, False, [])


@pytest.mark.parametrize("name", ["all_proxy", "HTTPS_PROXY"])
def test_a_socks_proxy_is_named(hub, set_variables, name):
    set_variables(**{name: constants.ENDPOINT.replace("http", "socks")})
    assert fail().next_step.endswith(f"unset {name}")


def test_a_certificate_or_an_unusable_file_of_authorities_is_named(hub, set_variables, tmp_path):
    with run_server(BaseHTTPRequestHandler, write_certificate(tmp_path / "server.pem")) as address:
        hub.configure(HF_ENDPOINT=address)
        assert "SSL_CERT_FILE" in fail().next_step
        set_variables(SSL_CERT_FILE=str(tmp_path / "server.pem"))  # the certificate is for other hosts
        error = fail()
        assert ("mismatch" in error.fact, "SSL_CERT_FILE" in error.next_step) == (True, False)
        set_variables(SSL_CERT_FILE=str(tmp_path / "absent.pem"))
        assert "absent.pem" in fail().fact
    assert hub.pauses == []
