"""Log an entry with a marker text on real nodes, withhold it, and search files and responses for that text."""

import json
import secrets
import subprocess
from base64 import b64decode, b64encode
from contextlib import contextmanager, suppress
from hashlib import sha256
from typing import NamedTuple

import httpx2

from glasslog.crypto.tiles import TILE_WIDTH, entries_path
from glasslog.encoding.statement import to_json
from glasslog.withholding.notices import read_notice
from glasslog_host.keys.key_files import read_token
from glasslog_store import Store
from support import claims_ledger, independent_policy
from support.command_line import COMMAND, run_process
from system.lying_disk.network import make_statement

REFERENCE = "order 12/27"


class Secret(NamedTuple):
    """A dataset attestation at log index `index`, in one block with a neighbour. `key` is its submission's."""

    index: int
    key: str
    words: tuple[bytes, bytes]  # one is in the subject's name, and one in the description

    @property
    def neighbour(self):
        return f"{self.key} score 41".encode()


def succeed(*words, **options):
    done = run_process(*words, **options)
    assert done.returncode == 0, done.stdout + done.stderr
    return done


def make_word():
    return "".join(secrets.choice("bcdfghklmnprstvz") + secrets.choice("aeiou") for _ in range(7))


def attest_dataset(name, description):
    predicate, subject = claims_ledger.dataset(name, description=description)(None)
    return predicate.statement(subject)


def make_dataset(name, description):
    return json.loads(to_json(attest_dataset(name, description)))


def post(network, name, statements, key):
    headers = {"authorization": f"Bearer {read_token(network.settings[name].token_path)}", "idempotency-key": key}
    return network.request(name, "/v1/submissions", "POST", json=statements, headers=headers)


def log_secret(network, author):
    """Log a secret, and wait until every running node has published it."""
    key, name, description = make_word(), make_word(), make_word()
    statements = [make_dataset(name, f"{description} lives next door"), make_statement(key)]
    network.wait(lambda: network.status(author), f"{author} answers")
    response = post(network, author, statements, key)
    assert response.status_code == 202, response.text
    network.wait(lambda: network.get_json(author, f"/v1/submissions/{key}").get("state") == "published", "published")
    index = network.get_json(author, f"/v1/submissions/{key}")["runs"][0]["index"]
    for each in network.processes:
        network.wait(lambda each=each: network.get(each, f"/v1/entries/{index}"), f"{each} has the entry")
    return Secret(index, key, (name.encode(), description.encode()))


def find_secret(data, word):
    """Return the only entry of a store that has a word."""
    with Store.open(data, readonly=True) as store:
        (index,) = (at for at, leaf in enumerate(store.leaves(0, store.size)) if word.encode() in leaf)
    return Secret(index, "unknown", (word.encode(), word.encode()))


def make_command(config, index, *options):
    return "node", "withhold", index, "--reference", REFERENCE, "--yes", "--node", config, *options


def withhold(network, name, secret, *options):
    """Run `node withhold`, wait until the node answers again, and return the log index of the notice."""
    notice = succeed(*make_command(network.config(name), secret.index, "--json", *options)).json["notice"]
    network.wait(lambda: network.status(name), f"{name} answers")
    return notice


def list_notices(data, index):
    """Return the author and action of each notice about an entry, in log order."""
    with Store.open(data, readonly=True) as store:
        notices = [read_notice(at, leaf) for at, leaf in enumerate(store.leaves(0, store.published_size))]
    return [(each.author, each.says.action) for each in notices if each is not None and each.says.index == index]


def has_text(data, words):
    """Return whether some bytes have one of the words, also in base64 at any alignment."""
    encoded = [b64encode(word[skipped:][:12]) for word in words for skipped in range(3)]
    return any(text in data for text in (*words, *encoded))


def find_in_files(words, *paths):
    """Return the files at or below these paths that have one of the words."""
    found = []
    for path in paths:
        assert path.exists(), path
        for file in filter(lambda file: file.is_file(), [path, *path.rglob("*")]):
            with suppress(FileNotFoundError):  # a running node replaces files
                if has_text(file.read_bytes(), words):
                    found.append(file)
    return found


def list_paths(secret):
    """Return every path at which a server could show an entry."""
    bundle, position = divmod(secret.index, TILE_WIDTH)
    widths = sorted({position + 1, min(position + 2, TILE_WIDTH), TILE_WIDTH})
    tiles = [entries_path(bundle, width, has_stubs=has_stubs) for width in widths for has_stubs in (False, True)]
    return [
        *(f"{prefix}/{tile}" for prefix in ("", "/witnessed") for tile in tiles),
        f"/v1/entries/{secret.index}",
        *(f"/v1/bundles/{secret.index}?version={version}" for version in (1, 2)),
        f"/v1/submissions/{secret.key}",
        f"/v1/submissions/{secret.key}/bundles/0",
        f"/entries/{secret.index}/statement",
        *(f"/index/4096/0/names-v1-{number}" for number in range(16)),
    ]


def find_in_responses(client, url, secret):
    """Return the paths at which a server shows a secret's text, in any encoding that it offers."""
    offers = [{"accept-encoding": "identity"}, {"accept-encoding": "gzip", "accept": "application/cbor"}]
    found = set()
    for path in list_paths(secret):
        for headers in offers:
            try:
                response = client.get(f"{url}{path}", headers=headers)
            except httpx2.TransportError:  # it closes its connections when it opens a new store file
                response = client.get(f"{url}{path}", headers=headers)
            assert response.status_code < 500, (path, response.text)
            if has_text(response.content, secret.words):
                found.add(path)
    return sorted(found)


@contextmanager
def serve_public(network, name):
    """Run `node serve-public` beside a node, and yield its URL."""
    url = f"http://{network.settings[name].http.public_bind}"

    def is_serving():
        with suppress(httpx2.HTTPError):
            return network.client.get(f"{url}/checkpoint").is_success
        return False

    with (network.folder / "public.log").open("ab") as log:
        command = [*COMMAND, "node", "serve-public", "--node", network.config(name)]
        process = subprocess.Popen(command, stdout=log, stderr=log)
    try:
        network.wait(is_serving, "the public server answers")
        yield url
        assert process.poll() is None, (network.folder / "public.log").read_text()
    finally:
        process.terminate()
        process.wait()


def read_as_standard_client(client, url, policy):
    """Verify a log by C2SP tlog-tiles and RFC 6962 alone. Return the numbers of the entry bundles that answer 451."""
    note = client.get(f"{url}/checkpoint").content
    assert independent_policy.judge(policy.read_bytes(), note)[0]
    _, size, root = note.decode().split("\n")[:3]
    hashes, refused = [], set()
    for number, start in enumerate(range(0, int(size), 256)):
        width = min(256, int(size) - start)
        name = f"{number:03}" if width == 256 else f"{number:03}.p/{width}"
        tile = client.get(f"{url}/tile/0/{name}").raise_for_status().content
        hashes += [tile[at : at + 32] for at in range(0, len(tile), 32)]
        response = client.get(f"{url}/tile/entries/{name}")
        if response.status_code == 451:
            refused.add(number)
        else:
            assert list(_hash_entries(response.raise_for_status().content)) == hashes[start:]
    assert _compute_root(hashes) == b64decode(root)
    return refused


def _hash_entries(bundle):
    while bundle:
        end = 2 + int.from_bytes(bundle[:2])
        yield sha256(b"\0" + bundle[2:end]).digest()
        bundle = bundle[end:]


def _compute_root(hashes):
    if len(hashes) == 1:
        return hashes[0]
    half = 1 << (len(hashes) - 1).bit_length() - 1
    return sha256(b"\1" + _compute_root(hashes[:half]) + _compute_root(hashes[half:])).digest()
