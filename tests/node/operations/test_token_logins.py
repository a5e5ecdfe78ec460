"""Unattended logins never lock a token, and keys are made in the form that it takes (keys.md).

The token is SoftHSM2, behind a wrapper with habits of hardware that SoftHSM2 lacks.
"""

import os
from contextlib import closing
from pathlib import Path
from types import SimpleNamespace

import pytest

from glasslog_host.errors import OperatingError
from glasslog_host.keys.checkpoint_keys import parse_token_uri
from node.operations.test_token_keys_processes import PIN, uri  # noqa: F401  pytest finds the fixture here

pkcs11 = pytest.importorskip("pkcs11")

from pkcs11.constants import Attribute, TokenFlag  # noqa: E402  only after the skip

from glasslog_host.keys.pkcs11_keys import Token  # noqa: E402  only after the skip

TRIES = 3


class Hardware:
    """A token that locks after three wrong PINs, and counts them in its flags unless it `hides_count`."""

    def __init__(self, load):
        self._load = load
        self.wrong_tries = 0
        self.logins = 0
        self.hides_count = False
        self.is_vague = False  # a wrong PIN is a general error
        self.is_faulty = False  # every login is a general error, and spends no try
        self.takes_only_oid = False

    def load(self, module):
        library = self._load(module)
        return SimpleNamespace(finalize=library.finalize, get_tokens=lambda: map(self._wrap, library.get_tokens()))

    def _wrap(self, device):
        counted = TokenFlag.USER_PIN_COUNT_LOW | TokenFlag.USER_PIN_FINAL_TRY | TokenFlag.USER_PIN_LOCKED
        flags = device.flags & ~counted
        if self.wrong_tries and not self.hides_count:
            flags |= TokenFlag.USER_PIN_COUNT_LOW
        if self.wrong_tries == TRIES - 1 and not self.hides_count:
            flags |= TokenFlag.USER_PIN_FINAL_TRY
        described = {name: getattr(device, name) for name in ("label", "manufacturer_id", "model", "serial")}
        slot = SimpleNamespace(get_token=lambda: self._wrap(device), get_mechanisms=device.slot.get_mechanisms)
        return SimpleNamespace(**described, flags=flags, slot=slot, open=lambda **given: self._log_in(device, given))

    def _log_in(self, device, given):
        self.logins += 1
        assert self.wrong_tries < TRIES, "the token is locked"
        if self.is_faulty:
            raise pkcs11.GeneralError
        if given["user_pin"] != PIN:
            self.wrong_tries += 1
            raise pkcs11.GeneralError if self.is_vague else pkcs11.PinIncorrect
        self.wrong_tries = 0
        session = device.open(**given)

        def generate_keypair(*arguments, public_template, **options):
            if self.takes_only_oid and public_template[Attribute.EC_PARAMS][0] != 6:
                raise pkcs11.DomainParamsInvalid
            return session.generate_keypair(*arguments, public_template=public_template, **options)

        return closing(
            SimpleNamespace(close=session.close, get_objects=session.get_objects, generate_keypair=generate_keypair)
        )


@pytest.fixture
def hardware(uri, monkeypatch):  # noqa: F811  the imported fixture
    made = Hardware(pkcs11.lib)
    monkeypatch.setattr(pkcs11, "lib", made.load)
    monkeypatch.setenv("XDG_CONFIG_HOME", str(Path("config").absolute()))
    made.uri = parse_token_uri(uri)
    return made


def use(hardware, **options):
    """Make and use a key as a new process would. Return the error, if there is one."""
    with closing(Token(hardware.uri, **options)) as token:
        try:
            token.take_labelled("owner", "key", is_mldsa=False)
        except OperatingError as error:
            return error
    return None


def write_pin(pin):
    before = Path("pin").stat().st_mtime_ns
    Path("pin").write_text(f"{pin}\n")
    os.utime("pin", ns=(before + 1, before + 1))  # a file system's clock may be coarse


@pytest.mark.parametrize("habit", [None, "hides_count", "is_vague"])
def test_an_outdated_pin_file_costs_one_try_and_a_corrected_one_works(hardware, habit):
    if habit is not None:
        setattr(hardware, habit, True)
    write_pin("outdated")
    assert all(use(hardware) is not None for _ in range(5))
    assert hardware.wrong_tries == 1
    assert "outdated" not in Path("config/glasslog/logins").read_text()
    write_pin(PIN)
    assert use(hardware) is None


def test_the_last_try_is_left_to_a_person(hardware):
    for pin in ("first guess", "second guess", "third guess"):
        write_pin(pin)
        error = use(hardware)
    assert (hardware.wrong_tries, "--login" in error.next_step) == (TRIES - 1, True)


def test_a_failure_that_spends_no_try_is_retried(hardware):
    hardware.is_faulty = True
    assert [use(hardware).code for _ in range(2)] == ["PKCS11-09"] * 2
    hardware.is_faulty = False
    assert (use(hardware), hardware.logins) == (None, 3)


def test_a_check_tries_a_rejected_pin_again_only_after_a_reset(hardware):
    write_pin("outdated")
    use(hardware)
    use(hardware, retries_pin=True)
    assert hardware.logins == 1
    hardware.wrong_tries = 0
    use(hardware)
    use(hardware, retries_pin=True)
    assert hardware.logins == 2


def test_a_token_that_knows_ed25519_only_by_its_oid_gets_its_keys(hardware):
    hardware.takes_only_oid = True
    assert use(hardware) is None
