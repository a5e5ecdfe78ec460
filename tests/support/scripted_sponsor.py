"""A sponsor for tests of dishonest relays: a real, signed log in memory, behind a relay whose answers a test chooses.

Honest relays are tested with real nodes, in tests/cli/test_publishers_processes.py.
"""

import json
from contextlib import contextmanager, suppress
from hashlib import sha256
from http.server import SimpleHTTPRequestHandler

from glasslog.encoding.statement import decode_statement
from glasslog.errors import ProtocolError
from glasslog.predicates.publishers import Admission
from glasslog.publishers.registry import Registry
from glasslog.publishers.request import decode_request
from glasslog.publishers.statements import encode_key, make_admission, verify_publisher_entry
from glasslog_lab.spool import MEDIA_TYPES, cut_items
from glasslog_lab.submission.publisher import verified_log
from glasslog_reader.log_view import open_lookup
from glasslog_reader.searching.log_entry import Entry
from support.audit_ledger import LAB
from support.publisher_log import PublisherLog
from support.publishers import FakePublisher
from support.web_server import run_server


def problem(status, code, fact="it says so", step="retry"):
    return status, {"code": code, "fact": fact, "next": step}


class ScriptedSponsor:
    """It is honest until a test replaces one of these attributes.

    Attributes:
        claims: The answer to `GET /v1/relay`.
        on_post: Takes a request's statements, and returns the status and JSON of the answer.
        edit_record, edit_progress: Take the honest answer about a publisher or a request, or None for a 404.
        files: Answers to other paths, in place of the log's.
        received: The statements of every request so far.
    """

    def __init__(self, folder):
        self.log, self._folder, self._versions = PublisherLog(), folder, 0
        self.claims = {"sponsor": LAB, "genesis": self.log.genesis_hash.hex()}
        self.on_post, self.received, self.files, self._progress = self.relay, [], {}, {}
        self.edit_record = self.edit_progress = lambda value: value
        self.publish()

    def publish(self):
        self._versions += 1
        self.site, self.policy = self.log.write(self._folder / str(self._versions))

    def new(self, machine, label="acme", status=0):
        options = ("--sponsor", self.url, "--policy", self.policy, "--json")
        return machine.run("publisher", "new", label, *options, status=status)

    def admit(self, new):
        """Admit a request honestly, and return the admission's log index."""
        predicate = Admission.read(FakePublisher(new["name"], b"").admission())
        admission = make_admission(new["name"], bytes.fromhex(new["publisher"]), predicate)
        return self.log.add(LAB, decode_request(new["request"]), admission)[1]

    def join(self, machine):
        """Create and admit a machine's publisher, and return the JSON of `publisher new`."""
        new = self.new(machine).json
        self.admit(new)
        self.publish()
        return new

    def audit(self):
        """Return the registry of the whole log, and the IDs of the credited attestations in log order."""
        registry, credited = Registry(), []
        for entry in filter(
            None, map(Entry.parse, range(len(self.log.world.leaves)), self.log.world.leaves, strict=True)
        ):
            with suppress(ProtocolError):
                parsed = verify_publisher_entry(entry.statement, self.log.genesis_hash)
                if parsed is not None and registry.apply(entry.index, entry.author, parsed):
                    credited.append(parsed.id)
        return registry, credited

    def prove(self, index):
        with open_lookup(self.site, self.policy) as lookup:
            return lookup.bundle(index, as_logged=True)

    def relay(self, statements):
        """Log and publish a request, unless readers would reject it."""
        registry = self.audit()[0]
        try:
            for statement in statements:
                registry.apply(1 << 62, LAB, verify_publisher_entry(statement, self.log.genesis_hash))
        except ProtocolError as error:
            return problem(409, error.code, error.fact)
        self.log.add(LAB, *statements)
        self.publish()
        return self.pretend(statements)

    def pretend(self, statements, state="published"):
        """Acknowledge a request without logging it."""
        name, size = f"relay-{sha256(repr(statements).encode()).hexdigest()[:48]}", len(self.log.world.leaves)
        runs = [{"number": 0, "index": 1, "count": len(statements)}]  # never the true place
        self._progress[name] = {"submission": name, "state": state, "runs": runs, "checkpoint": size}
        return 202, {"submission": name, "count": len(statements)}

    def _describe(self, publisher):
        registry = self.audit()[0]
        if (key_set := registry.key_set(publisher)) is None:
            return None
        records = {name: record for name in key_set.names if (record := registry.name(name))}
        return {
            "names": [
                {"name": name, "status": "active" if it.is_active else "suspended"} for name, it in records.items()
            ],
            "keys": [{"key": encode_key(key), "next": registry.next_seq(publisher, key)} for key in key_set.keys],
        }

    def _answer(self, path):
        last = path.partition("?")[0].rpartition("/")[2]
        if path.startswith("/v1/relay/publishers/"):
            return self.edit_record(self._describe(bytes.fromhex(last)))
        return self.edit_progress(self._progress.get(last)) if "/submissions/" in path else self.claims

    def make_handler(self):
        sponsor = self

        class Handler(SimpleHTTPRequestHandler):
            def __init__(self, *arguments):
                super().__init__(*arguments, directory=sponsor.site)

            def send(self, status, value):
                body = value if isinstance(value, bytes) else json.dumps(value).encode()
                self.send_response(status)
                self.send_header("content-length", str(len(body)))
                self.end_headers()
                self.wfile.write(body)

            def do_GET(self):
                if self.path in sponsor.files:
                    self.send(200, sponsor.files[self.path])
                elif self.path.startswith("/v1/bundles/"):
                    self.send(200, sponsor.prove(int(self.path.rpartition("/")[2])))
                elif not self.path.startswith("/v1/relay"):
                    super().do_GET()
                elif (value := sponsor._answer(self.path)) is None:
                    self.send(*problem(404, "HTTP-10"))
                else:
                    self.send(200, value)

            def do_POST(self):
                body = self.rfile.read(int(self.headers["content-length"]))
                sponsor.received.append([*map(decode_statement, cut_items(body, MEDIA_TYPES[".cbor"]))])
                self.send(*sponsor.on_post(sponsor.received[-1]))

            def log_message(self, *_):
                pass

        return Handler


@contextmanager
def run_sponsor(folder, monkeypatch):
    """Yield a running sponsor. It publishes before it answers, so clients need not wait for its log to catch up."""
    monkeypatch.setattr(verified_log, "CATCH_UP_SECONDS", 0)
    sponsor = ScriptedSponsor(folder)
    with run_server(sponsor.make_handler()) as url:
        sponsor.url = url
        yield sponsor
