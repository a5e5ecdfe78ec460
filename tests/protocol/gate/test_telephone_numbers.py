"""The pre-submission check stops at telephone numbers, and at no other numbers (V15)."""

from __future__ import annotations

import subprocess
import sys
from typing import Any

import phonenumbers
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from glasslog.encoding.statement import encode_statement
from glasslog.gate.secret_scan import search, search_text
from glasslog.gate.submission_check import Gate, find_statement_faults
from glasslog.predicates.base import Subject
from glasslog.predicates.field_types import TENSORS, Commitment
from glasslog.predicates.model import Model
from protocol.gate.test_secret_scan import HF_TOKEN, list_waivers, refuse
from support.gate_cases import make_run
from support.paths import TESTS

NUMBER = "+1 202 555 0143"
NUMBERS: list[Any] = [
    f"Ask the curator, phone {NUMBER}",
    "+12025550143",
    "Jane (+1 (202) 555-0143) knows.",
    "+1.202.555.0143",
    f"{NUMBER} (9-17 h)",
    f"{NUMBER} / +1 202 555 0144",
    "+44 (0)20 7946 0958",
    "(+49) 30 23125 123",
    "+49 30/23125123",
    "+33\u00a01\u00a099\u00a000\u00a012\u00a034",
    "+34 612 345 678",
    "+7 (495) 123\u201345\u201367",
    "+91 98765 43210",
    "请联系+86 138 0013 8001。",
    "＋８１ ３－１２３４－５６７８",  # noqa: RUF001 - full-width
    "+٩٧١ ٥٠ ١٢٣ ٤٥٦٧",  # noqa: RUF001 - Arabic-Indic
    "tel:+1-202-555-0143;ext=12",
    '<a href="tel:+442079460958">call</a>',
    '{"note": "Jane\\n+1 202 555 0143"}',
    "Phone: (202) 555-0143",
    "Jane, (202) 555-0143",
    "phone number is 202-555-0143.",
    "call me at 1-202-555-0143",
    "**Phone:** 202.555.0143",
    "Tel. 030 23125123",
    "Telefon: 0049 30 23125123",
    "Tél. : 01 99 00 12 34",
    "mobile 07400 123456",
    "WhatsApp (02) 5550 1234",
    "Fax: + 49 30 23125123",
    "telefone (11) 96123-4567",
    "тел. 8 (495) 123-45-67",
    "電話：０３－１２３４－５６７８",  # noqa: RUF001 - full-width
    "联系电话 138 0013 8001",
    "전화 010-2345-6789",
    '{"phone": "020 7946 0958"}',
    {"phone": "020 7946 0958"},
    {"contactPhone": ["(202) 555-0143"]},
    {"name": "phone_number", "value": "202-555-0143"},
    {NUMBER: "Jane"},
]
OTHER_NUMBERS: list[Any] = [
    "torch 2.9.0+cu128, 1.0.0+20130313144700, 0.1+12025550143, v1.202.555.0143",
    "2026-12-01T10:30:00+01:00, Tue Dec 1 10:30:00 2026 +1000, 1796121000 +1245",
    "+2026-12-01 1030 resumed",
    "phone 01.02.2026, mobile 03/12/2026 10:30, tel 2026-12-01",
    "sha256:" + "12025550143" * 5 + "abcdefabc",
    "mobile 0301234567ab, +12025550143abc",
    "2025550143 tokens, 202 555 0143, steps 202-555-0143",
    "+12025550143 tokens, +34 612 345 678 bytes, +49300000000, +34 600 000 000, +1,202,555,014",
    "steps 12000+4930123456, 1000 + 4930123456, 3e+12025550143",
    "reward +1.2025550143, +49.30123456%, at +49.3012345 +8.123456, +49.301234e-05",
    "arXiv:2302.13971, doi:10.1145/3442188.3445922, ISBN 978-0-306-40615-7, ISBN 0-306-40615-2",
    "192.168.100.1:29500, mobile 202.55.50.143, +49.30.231.251",
    "pkg:pypi/torch@2.9.0+12025550143, https://a.example/?q=a+12025550143",
    "mobile 256 512 1024, mobile (256-512-1024), mobile 200-500-1000",
    "telephone 8000 16000 Hz, phone: 2025550143, tel: 3023125123, tel 0.3023125123",
    "mobilenet_v2_1.0_224, hotel 030 23125123, tel-00001-of-00010, mobile 00001-00010",
    "IEEE Trans. Mobile (2019) 1234-1245",
    "+AbC/+12025550143/x==",
    {"tel": "3023125123", "mobile": "2.0.1", "phone": "AH0", "microphone": "030 23125123"},
]


def list_facts(value: object) -> list[str]:
    return [fault.fact for fault in find_statement_faults(make_run(note=value))]


@pytest.mark.parametrize("value", NUMBERS, ids=ascii)
def test_a_telephone_number_is_refused_until_it_is_waived(value: object) -> None:
    statement = make_run(note=value)
    error = refuse(statement)
    assert error.code == "GATE-05"
    assert "looks like a telephone number" in error.fact
    Gate().check([encode_statement(statement)], list_waivers(error))


@pytest.mark.parametrize("value", OTHER_NUMBERS, ids=ascii)
def test_other_numbers_pass(value: object) -> None:
    assert list_facts(value) == []


def test_the_example_number_of_every_region_is_refused() -> None:
    missed = set()
    for region in phonenumbers.SUPPORTED_REGIONS:
        number = phonenumbers.example_number(region)
        for form in (phonenumbers.PhoneNumberFormat.E164, phonenumbers.PhoneNumberFormat.INTERNATIONAL):
            if not list_facts(f"Ask Jane, {phonenumbers.format_number(number, form)}."):
                missed.add(region)
    assert missed == set()


_COUNTS = st.integers(0, 10**15)
_VALUES = st.one_of(
    _COUNTS.map(str),
    _COUNTS.map("{:+,}".format),
    _COUNTS.map("{:+} tokens".format),
    _COUNTS.map(lambda count: f"{count:,}".replace(",", " ")),
    st.tuples(_COUNTS, _COUNTS).map("{0[0]}-{0[1]}".format),
    st.floats(-1e6, 1e6).map("{:+}".format),
    st.datetimes().map("{:%Y-%m-%d %H:%M:%S +1000}".format),
    st.dates().map("{:%d.%m.%Y}".format),
    st.ip_addresses(v=4).map(str),
    st.binary(min_size=20, max_size=32).map(bytes.hex),
    st.tuples(st.integers(0, 99), _COUNTS).map("1.{0[0]}.0+{0[1]}".format),
)


@settings(max_examples=300, derandomize=True, deadline=None)
@given(st.sampled_from(["", "about ", "mobile ", "tel: "]), _VALUES)
def test_generated_counts_dates_versions_and_digests_pass(before: str, value: str) -> None:
    assert list_facts(before + value) == []


def test_no_finding_repeats_the_number() -> None:
    root = Commitment(digest={TENSORS: bytes(32)})
    model = Model(name="m", format="safetensors", content_root=root, tensors=1, parameters=1)
    statement: Any = model.statement(Subject("m", {"sha256": bytes(32)}))
    statement["predicate"] |= {"license": f"ask {NUMBER}", "format": NUMBER, "tensors": NUMBER, NUMBER: HF_TOKEN}
    error = refuse(statement)
    assert {fault.code for fault in error.faults} == {"GATE-01", "GATE-03", "GATE-05"}
    assert "555 0143" not in f"{error} {error.next_step} {error.describe()}"


def test_a_waiver_covers_neither_another_number_nor_a_secret_in_the_same_text() -> None:
    statement = make_run(note=f"{NUMBER} or {HF_TOKEN}")
    of_token, of_number = list_waivers(refuse(statement))
    assert "token" in refuse(statement, of_number).fact
    assert "telephone" in refuse(statement, of_token).fact
    refuse(make_run(note=f"+1 202 555 0144 or {HF_TOKEN}"), of_token, of_number)


def test_the_scan_of_replay_kits_neither_finds_a_number_nor_remembers_it_as_harmless() -> None:
    for value in ("Maintainer: +1 202 555 0177", {"+1 202 555 0178": 1}, {"fax": "202-555-0179"}):
        assert list(search({"note": value})) == []
        assert search_text(str(value)) is None
        assert len(list_facts(value)) == 1


def test_a_text_that_passed_is_judged_again_in_a_telephone_field() -> None:
    assert list_facts({"order": "0049-30-23125123"}) == []
    assert len(list_facts({"phone": "0049-30-23125123"})) == 1


@pytest.mark.processes
def test_ordinary_attestations_do_not_import_the_library() -> None:
    program = """
import sys
from glasslog.gate.submission_check import find_statement_faults
from support.gate_cases import make_run
assert not find_statement_faults(make_run(note="mobile build 2.9.0+cu128 of 2026-12-01T10:30:00+01:00, +3 layers"))
assert "phonenumbers" not in sys.modules
"""
    subprocess.run([sys.executable, "-c", program], cwd=TESTS, check=True)
