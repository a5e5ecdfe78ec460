"""Whatever a proxy or a writing job does, a command that succeeds has logged all of its input, once."""

import base64
import json
import re
import shutil
import subprocess
import uuid
from contextlib import contextmanager
from hashlib import sha256
from http.server import BaseHTTPRequestHandler
from types import SimpleNamespace

import pytest

from glasslog.encoding.statement import STATEMENT_TYPE, encode_statement, from_json
from glasslog_host.http.http_client import ask
from glasslog_lab.client import Client, ClientError
from glasslog_node.config import load_config
from glasslog_store import Store
from support.command_line import run_cli
from support.single_operator import OwnLog, init_log
from support.web_server import PAGE, Reply, run_server
from surface.stored import COMMITS, move_ports, unpack_sample

pytestmark = [pytest.mark.processes, pytest.mark.fork_server]

FAULTS = {
    **{str(status): Reply(status, PAGE) for status in (200, 400, 404, 413, 500, 502)},
    "json": Reply(200, b'{"state": "published"}'),
    "redirect": Reply(302, headers={"location": "/login"}),
    "cut": Reply(202, PAGE, sent=5),
}


def make_lines(tag, count, field="name"):
    names = (f"{tag}-{number}" for number in range(count))
    subjects = ({field: name, "digest": {"sha256": sha256(name.encode()).hexdigest()}} for name in names)
    rest = {"_type": STATEMENT_TYPE, "predicateType": "https://lab.example/build/v1", "predicate": {}}
    return [json.dumps({"subject": [subject], **rest}) + "\n" for subject in subjects]


class Node:
    def __init__(self, log):
        self.config = load_config(log.config)
        self.url = f"http://{self.config.http.bind}"

    def options(self, via=None):
        return ["--node", via or self.url, "--token-file", str(self.config.token_path)]

    def send(self, *words, via=None, stdin=None, status=0):
        outcome = run_cli("log", "submit", *words, *self.options(via), stdin=stdin)
        assert outcome.returncode == status, outcome
        return outcome

    def assert_logged_once(self, lines):
        self.send("-", "--wait", stdin=make_lines(f"last-{uuid.uuid4()}", 1)[0])
        with Store.open(self.config.data, readonly=True) as store:
            log = b"".join(store.leaves(0, store.size))
        assert [log.count(encode_statement(from_json(line))) for line in lines] == [1] * len(lines)


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    log = init_log(tmp_path_factory.mktemp("submit"))
    with Client(str(log.config)) as client:
        client.identity()  # starts the node, which runs while this client is open
        yield Node(log)


@contextmanager
def proxy(node, *, forwards=True, drops="", **faults):
    """Yield a reverse proxy's address. It replaces its first responses to GET and POST by the listed replies."""

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self):
            body = self.rfile.read(int(self.headers.get("content-length", 0))) or None
            reply = faults[self.command].pop(0) if faults.get(self.command) else None
            if reply is None or forwards:
                passed = {"authorization", "content-type", "idempotency-key"} - {drops}
                headers = {name: self.headers[name] for name in passed if name in self.headers}
                answer = ask(node.url + self.path, size_max=1 << 20, body=body, headers=headers)
                reply = reply or Reply(answer.status, answer.body)
            self.send_response(reply.status)
            for name, value in {"content-length": str(len(reply.body)), **reply.headers}.items():
                self.send_header(name, value)
            self.end_headers()
            self.wfile.write(reply.body[: reply.sent])

        do_POST = do_GET  # noqa: N815 - the library's name

        def log_message(self, *_):
            """Keep standard error for the command under test."""

    with run_server(Handler) as address:
        yield address


@pytest.mark.journey
@pytest.mark.parametrize("fault", FAULTS)
def test_a_proxy_never_empties_a_spool_or_ends_its_wait(node, fault, tmp_path, test_label):
    lines = make_lines(test_label, 3)
    (tmp_path / "job.jsonl").write_text("".join(lines))
    with proxy(node, forwards=False, POST=[FAULTS[fault]], GET=[FAULTS[fault]]) as url:
        with (
            Client(url, token_file=node.config.token_path, spool=tmp_path, patience=0) as client,
            pytest.raises(ClientError),
        ):
            client.send_spool()
        assert not (tmp_path / "refused").exists()
        node.send(tmp_path, "--wait", via=url)
    node.assert_logged_once(lines)


@pytest.mark.journey
@pytest.mark.parametrize("fault", FAULTS)
def test_lost_responses_neither_fail_a_command_nor_double_its_input(node, fault, test_label):
    lines = make_lines(test_label, 3)
    with proxy(node, POST=[FAULTS[fault]], GET=[FAULTS[fault]]) as url:
        assert node.send("-", "--wait", "--json", via=url, stdin="".join(lines)).json["runs"]
    node.assert_logged_once(lines)


@pytest.mark.journey
@pytest.mark.parametrize("method", ["POST", "GET"])
def test_a_command_that_gives_up_can_be_repeated_as_it_is(node, method, test_label, monkeypatch):
    monkeypatch.setattr("glasslog_cli.node.client.OUTAGE_SECONDS", 0.1)
    (line,) = make_lines(test_label, 1)
    with proxy(node, **{method: [FAULTS["502"]] * 9}) as url:
        assert "again logs nothing twice" in node.send("-", "--wait", via=url, stdin=line, status=2).stderr
    node.send("-", stdin=line)
    node.assert_logged_once([line])


@pytest.mark.journey
def test_a_proxy_that_drops_the_key_doubles_nothing(node, tmp_path, test_label):
    lines = make_lines(test_label, 2)
    (tmp_path / "job.jsonl").write_text(lines[0])
    with proxy(node, drops="idempotency-key") as url:
        node.send("-", "--wait", via=url, stdin=lines[1])
        for _ in range(2):
            assert "Idempotency-Key" in node.send(tmp_path, via=url, status=1).stderr
    node.assert_logged_once(lines)


@pytest.mark.journey
def test_lines_written_after_a_spool_was_sent_are_previewed_and_logged(node, tmp_path, test_label):
    lines = make_lines(test_label, 3)
    with (tmp_path / "job.jsonl").open("wb", buffering=0) as file:
        for part, status in (("", 0), (lines[0], 0), (lines[1][:20], 1)):
            file.write(part.encode())
            node.send(tmp_path, status=status)
        file.write((lines[1][20:] + lines[2]).encode())
    assert len(node.send(tmp_path, "--dry-run", "--json").json["statements"]) == 2
    node.send(tmp_path, "--wait")
    node.assert_logged_once(lines)


@pytest.mark.journey
@pytest.mark.parametrize(("name", "form"), [("a.json", "{}{}"), ("a.jsonl", "[{},{}]"), ("a.jsonl", "\ufeff{}\r\n{}")])
def test_the_preview_a_file_standard_input_and_a_spool_read_alike(node, name, form, tmp_path, test_label):
    for number, source in enumerate(("-", tmp_path / name, tmp_path)):
        lines = make_lines(f"{test_label}-{number}", 2)
        (tmp_path / name).write_text(text := form.format(*lines))
        assert len(node.send(source, "--dry-run", "--json", stdin=text).json["statements"]) == 2
        node.send(source, stdin=text)
        node.assert_logged_once(lines)


@pytest.mark.journey
@pytest.mark.parametrize("is_bundle", [False, True])
def test_an_envelope_is_named_with_a_command_that_unwraps_it(node, is_bundle, tmp_path, test_label):
    (line,) = make_lines(test_label, 1)
    envelope = {"payloadType": "application/vnd.in-toto+json", "payload": base64.b64encode(line.encode()).decode()}
    (path := tmp_path / "a b.jsonl").write_text(json.dumps({"dsseEnvelope": envelope} if is_bundle else envelope))
    for words, status in (([path], 2), ([path, "--dry-run"], 2), ([tmp_path], 1)):
        (unwrap,) = re.findall(r"attest import.*`(jq .*?)`", node.send(*words, status=status).stderr)
    if shutil.which("jq"):
        node.send("-", stdin=subprocess.check_output(["sh", "-c", unwrap], text=True))
        node.assert_logged_once([line])


@pytest.mark.journey
def test_a_spool_of_0_6_0_continues_with_nothing_lost_or_doubled(tmp_path):
    """A proxy "refused" its first two batches, passed the next three, and lost the last one's acknowledgement."""
    move_ports(unpack_sample(COMMITS["0.6.0"], "spool", tmp_path))
    spool, config = tmp_path / "spool", tmp_path / "log/config.toml"
    assert [len(list((spool / folder).glob("*.cbor"))) for folder in ("refused", "done", ".")] == [2, 3, 1]
    with Client(str(config)) as client:
        client.identity()
        node = Node(SimpleNamespace(config=config))
        for _ in range(2):
            node.send(spool, "--wait")
        assert list((spool / "refused").iterdir()) == []
        node.assert_logged_once(make_lines("spooled", 1_009))


def test_the_preview_follows_the_newest_rules_and_an_older_log_names_the_step_that_adopts_them(node, tmp_path):
    move_ports(unpack_sample(COMMITS["0.6.0"], "spool", tmp_path))
    older = OwnLog(tmp_path, "log")  # under rules version 1
    (spool := tmp_path / "new-spool").mkdir()
    (spool / "unnamed.json").write_text(make_lines("urn:model", 1, "uri")[0])
    for source in (spool / "unnamed.json", spool):
        node.send(source, "--dry-run")
        older.run("log", "submit", source, "--dry-run", "--node", older.config)
    refused = older.run("log", "submit", spool / "unnamed.json", "--node", older.config, status=2)
    assert "STMT-10" in refused
    assert "network change propose" in refused
    node.send(spool)
