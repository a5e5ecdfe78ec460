"""Issuers that an operator names: what their keys signed is taken, in every algorithm, and nothing else (E3)."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, mldsa, padding, rsa, x25519
from cryptography.hazmat.primitives.asymmetric.utils import decode_dss_signature
from cryptography.hazmat.primitives.hashes import SHA256, SHA384, SHA512, HashAlgorithm
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

from glasslog.crypto.cose import signature_structure
from glasslog.encoding import codec
from glasslog.encoding.codec import Tagged
from glasslog_host.errors import OperatingError, RequestError
from glasslog_node.api.scitt_routes import RegistrationPolicy
from glasslog_node.scitt.trusted_issuers import Issuers
from node.author_world import Office
from node.scitt_world import Scitt, problem_of, with_scitt

LAB = "https://lab.example"
Sign = Callable[[bytes], bytes]


def ecdsa(curve: ec.EllipticCurve, chosen: HashAlgorithm) -> tuple[Any, Sign]:
    key, half = ec.generate_private_key(curve), (curve.key_size + 7) // 8

    def sign(message: bytes) -> bytes:
        r, s = decode_dss_signature(key.sign(message, ec.ECDSA(chosen)))
        return r.to_bytes(half) + s.to_bytes(half)

    return key, sign


def rsa_pss(chosen: HashAlgorithm) -> tuple[Any, Sign]:
    key = rsa.generate_private_key(65_537, 2_048)
    return key, lambda message: key.sign(message, padding.PSS(padding.MGF1(chosen), chosen.digest_size), chosen)


def plain(key: Any) -> tuple[Any, Sign]:
    return key, key.sign


KINDS: dict[int, Callable[[], tuple[Any, Sign]]] = {
    -7: lambda: ecdsa(ec.SECP256R1(), SHA256()),
    -35: lambda: ecdsa(ec.SECP384R1(), SHA384()),
    -36: lambda: ecdsa(ec.SECP521R1(), SHA512()),
    -8: lambda: plain(ed25519.Ed25519PrivateKey.generate()),
    -37: lambda: rsa_pss(SHA256()),
    -48: lambda: plain(mldsa.MLDSA44PrivateKey.generate()),
    -49: lambda: plain(mldsa.MLDSA65PrivateKey.generate()),
}


def statement(algorithm: int, sign: Sign, issuer: str = LAB, payload: bytes | None = b"said") -> bytes:
    protected = codec.encode({1: algorithm, 15: {1: issuer, 2: "model:x"}})
    return codec.encode(Tagged(18, [protected, {}, payload, sign(signature_structure(protected, payload or b""))]))


def write_key(path: Path, key: Any) -> None:
    path.write_bytes(key.public_key().public_bytes(Encoding.PEM, PublicFormat.SubjectPublicKeyInfo))


def load(folder: Path, key: Any) -> Issuers:
    write_key(folder / "lab.pem", key)
    write_key(folder / "other.pem", ed25519.Ed25519PrivateKey.generate())
    (folder / "issuers").write_text(f"# whom we take\n\n{LAB} other.pem\n{LAB} lab.pem\nhttps://b.example other.pem\n")
    return Issuers.load(folder / "issuers")


@pytest.mark.parametrize("algorithm", KINDS)
def test_issuer_s_own_signature_is_taken_and_no_other(tmp_path: Path, algorithm: int) -> None:
    key, sign = KINDS[algorithm]()
    issuers = load(tmp_path, key)
    taken = statement(algorithm, sign)
    issuers.check(taken)
    wrong_algorithm = -8 if algorithm != -8 else -7
    for refused, why in (
        (taken[:-1] + bytes((taken[-1] ^ 1,)), "the signature matches none"),
        (statement(algorithm, lambda message: sign(message)[:-1]), "the signature matches none"),
        (statement(wrong_algorithm, sign), "the signature matches none"),
        (statement(algorithm, sign, "https://b.example"), "the signature matches none"),
        (statement(algorithm, sign, "https://elsewhere.example"), "does not accept statements from the issuer"),
        (statement(algorithm, sign, payload=None), "detached"),
    ):
        with pytest.raises(RequestError, match=f"^SCITT-07 .*{why}"):
            issuers.check(refused)


def test_file_that_names_no_keys_is_refused_with_its_line(tmp_path: Path) -> None:
    path = tmp_path / "issuers"
    (tmp_path / "text").write_text("no key")
    write_key(tmp_path / "x25519.pem", x25519.X25519PrivateKey.generate())
    for text, fact in (
        ("a b c", "line 1 is not an issuer"),
        ("a text", "not a PEM public key"),
        ("a x25519.pem", "unsupported key type"),
    ):
        path.write_text(text)
        with pytest.raises(OperatingError, match=f"^SCITT-20 .*{fact}"):
            Issuers.load(path)
    with pytest.raises(OperatingError, match=r"FILE-01 .*no such file"):
        Issuers.load(tmp_path / "absent")


@pytest.fixture
def office(tmp_path: Path) -> Iterator[Office]:
    made = Office.new(tmp_path / "store")
    yield made
    made.close()


def test_door_is_shut_to_other_issuers(office: Office, tmp_path: Path) -> None:
    key, sign = KINDS[-7]()

    async def work(scitt: Scitt) -> None:
        assert problem_of(await scitt.post(statement(-7, sign, "https://b.example"))) == (400, "SCITT-07")
        assert office.store.spool_depth().unfinal == 0
        assert (await scitt.post(statement(-7, sign))).status_code == 303

    with_scitt(office, work, door=RegistrationPolicy(issuers=load(tmp_path, key)))
