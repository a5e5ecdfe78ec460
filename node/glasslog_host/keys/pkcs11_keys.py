"""Create and use keys in a PKCS#11 token, which also records the approvals of a governance key (Y7).

This module needs the ``pkcs11`` extra, so it is imported only when a token URI is given.
"""

from __future__ import annotations

import secrets
from collections.abc import Generator, Mapping, Sequence
from contextlib import ExitStack, contextmanager, nullcontext, suppress
from dataclasses import dataclass, field
from functools import cached_property
from itertools import count
from pathlib import Path
from typing import Any, NoReturn

import pkcs11
from pkcs11.constants import Attribute, MechanismFlag, ObjectClass, TokenFlag
from pkcs11.exceptions import (
    MechanismInvalid,
    PinExpired,
    PinIncorrect,
    PinInvalid,
    PinLenRange,
    PinLocked,
    PKCS11Error,
    UserAlreadyLoggedIn,
)
from pkcs11.mechanisms import KeyType, Mechanism, MLDSAParameterSet
from pkcs11.types import PROTECTED_AUTH, Object, Session, SignMixin
from pkcs11.types import Token as Device

from glasslog.crypto.identity import ED25519_KEY_BYTES, MLDSA44_KEY_BYTES, verify_ed25519, verify_mldsa44
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.keys.key_files import create_keys_folder
from glasslog_host.keys.login_record import Failure, LoginRecord, locate_user_record
from glasslog_host.keys.passphrases import find_pin, find_pin_file
from glasslog_host.keys.pkcs11_uri import OF_TOKEN, TokenUri
from glasslog_host.shell_commands import join_words

# Ed25519 in DER. PKCS#11 allows its name and its OID (RFC 8410), but some tokens, such as NSS, take only one of them.
_CURVE_FORMS = (b"\x13\x0cedwards25519", b"\x06\x03\x2b\x65\x70")
_WRONG_PIN = (PinIncorrect, PinInvalid, PinLenRange)
_OCTETS = b"\x04\x20"  # of a DER octet string with 32 bytes, which some tokens put around the point
_TRIAL = "glasslog-trial"  # a test message to sign and store; no protocol message starts with it
_UNLOCK = "have the token's security officer set a new PIN"


@dataclass(frozen=True, slots=True)
class TokenKey:
    """An Ed25519 or ML-DSA-44 key that stays in its token."""

    token: Token
    owner: str
    public: bytes
    private: Object = field(repr=False)

    def sign(self, message: bytes) -> bytes:
        """Return the signature. Raises as ``Token.sign``."""
        return self.token.sign(self, message)


class Token:
    """The PKCS#11 token that a URI selects. It logs in on first use and logs out on ``close``.

    Failed logins with a PIN from a file are recorded in ``logins``, by default the user's file, and are not repeated.
    With ``retries_pin``, a rejected PIN is tried again if the token reports no wrong try, as after a reset.
    """

    def __init__(self, uri: TokenUri, logins: Path | None = None, *, retries_pin: bool = False) -> None:
        self.uri = uri
        self.has_made_key = False
        self._logins = logins
        self._retries_pin = retries_pin
        self._record: LoginRecord | None = None
        self._opened = ExitStack()

    def __str__(self) -> str:
        return f"the token {self._device.label}"

    def close(self) -> None:
        """Log out, ignoring errors from a token that was unplugged."""
        with suppress(PKCS11Error):
            self._opened.close()

    @property
    def approvals(self) -> Path | None:
        """The folder for approval records, needed if the token cannot store data objects."""
        return self.uri.path("x-approvals")

    # --- keys ---------------------------------------------------------------------------------------

    def take_key(self, owner: str, *, unlike: bytes | None = None) -> TokenKey:
        """Return the key that the URI selects, creating it if necessary, and test now that it can sign.

        Raises:
            OperatingError: PKCS11-nn; PKCS11-10 if the URI selects ``unlike``, the old key that is being replaced.
        """
        if not self._selector:
            step = f"give it a label: {self.uri.option({'object': 'governance'})}"
            refuse("PKCS11-01", "the URI has no key label or id", step)
        with self._token_errors():
            self._try_record()
            if not self._list(ObjectClass.PRIVATE_KEY, self._selector):
                self._generate(self.uri.text("object"))
            named = self._list(ObjectClass.PRIVATE_KEY, self._selector)
            if len(named) > 1:
                self._refuse_several(named, f"{len(named)} keys in {self} match the URI")
            publics = self._read_public(named[0])
            if len(publics) != 1:
                fact = f"the key in {self} is not an Ed25519 key with exactly one public key of the same id"
                refuse("PKCS11-07", fact, self._new_label())
            if publics[0] == unlike:
                refuse(
                    "PKCS11-10",
                    f"the URI selects the current governance key of {owner}, not a new key",
                    self._new_label(),
                )
            key = TokenKey(self, owner, publics[0], named[0])
        key.sign(_TRIAL.encode())
        return key

    def find_key(self, owners: Mapping[bytes | None, str]) -> TokenKey | None:
        """Return the key that the URI selects and whose public half is in ``owners``; None if there is none.

        Raises:
            OperatingError: PKCS11-nn.
        """
        with self._token_errors():
            named = self._list(ObjectClass.PRIVATE_KEY, self._selector)
            if not named and not self._list(ObjectClass.PRIVATE_KEY, {}):
                refuse(
                    "PKCS11-05", f"{self} holds no key", "connect the token that has your key, and select it in the URI"
                )
            if not named:
                refuse("PKCS11-05", f"no key in {self} matches the URI", self.suggest_all_keys())
            pairs = [(public, private) for private in named for public in self._read_public(private)]
            if not pairs:
                fact = f"the URI selects no Ed25519 key with a public key of the same id in {self}"
                refuse("PKCS11-07", fact, self.suggest_all_keys())
            found = [TokenKey(self, owners[public], public, private) for public, private in pairs if public in owners]
            if len(found) > 1:
                whose = ", ".join(sorted({key.owner for key in found}))
                fact = f"{len(found)} keys in {self} match the URI and may be the governance key of {whose}"
                self._refuse_several([key.private for key in found], fact)
        return next(iter(found), None)

    def has_mldsa(self) -> bool:
        """Return whether the token can create ML-DSA keys and sign with them (PKCS#11 3.2). Raises PKCS11-nn."""
        with self._token_errors():
            return {Mechanism.ML_DSA_KEY_PAIR_GEN, Mechanism.ML_DSA} <= set(self._device.slot.get_mechanisms())

    def take_labelled(self, owner: str, label: str, *, is_mldsa: bool) -> TokenKey:
        """Return the key with a label, creating it if necessary, and test now that it can sign. Raises PKCS11-nn."""
        with self._token_errors():
            if not self._list(ObjectClass.PRIVATE_KEY, {Attribute.LABEL: label}):
                self._generate(label, is_mldsa=is_mldsa)
            found = self._list_keys(owner, {Attribute.LABEL: label}, is_mldsa=is_mldsa)
        if len(found) != 1:
            step = "delete the objects with that label with the token's tool, unless a membership has their key"
            refuse("PKCS11-07", f"{self} does not have exactly one key pair with the label {label}", step)
        found[0].sign(_TRIAL.encode())
        return found[0]

    def find_public(self, owner: str, public: bytes) -> TokenKey | None:
        """Return the key with this public half, whatever its label; None if there is none. Raises PKCS11-nn."""
        with self._token_errors():
            keys = self._list_keys(owner, {}, is_mldsa=len(public) == MLDSA44_KEY_BYTES)
        return next((key for key in keys if key.public == public), None)

    def require_key(self, owner: str, public: bytes) -> TokenKey:
        """Return the key with this public half. Raises PKCS11-05 if there is none, and other PKCS11-nn."""
        key = self.find_public(owner, public)
        if key is None:
            kind = "ML-DSA-44" if len(public) == MLDSA44_KEY_BYTES else "Ed25519"
            fact = f"the {kind} key {public[:8].hex()}… of {owner} is neither in {self} nor in a key file"
            refuse("PKCS11-05", fact, "connect the token that has it, or restore its file and restart the node")
        return key

    def _list_keys(self, owner: str, selector: Mapping[Attribute, Any], *, is_mldsa: bool) -> list[TokenKey]:
        if is_mldsa and not self.has_mldsa():
            return []
        kind = KeyType.ML_DSA if is_mldsa else KeyType.EC_EDWARDS
        read = self._read_mldsa44 if is_mldsa else self._read_public
        named = self._list(ObjectClass.PRIVATE_KEY, {**selector, Attribute.KEY_TYPE: kind})
        return [TokenKey(self, owner, public, private) for private in named for public in read(private)]

    def _read_mldsa44(self, private: Object) -> list[bytes]:
        same = {Attribute.KEY_TYPE: KeyType.ML_DSA, Attribute.ID: private[Attribute.ID]}
        values: list[bytes] = [key[Attribute.VALUE] for key in self._list(ObjectClass.PUBLIC_KEY, same)]
        return [value for value in values if len(value) == MLDSA44_KEY_BYTES]

    def sign(self, key: TokenKey, message: bytes) -> bytes:
        """Sign a message and verify the result, because tokens implement different variants of Ed25519.

        Raises:
            OperatingError: PKCS11-07 the key may not sign, or its signature is invalid; PKCS11-09.
        """
        with self._token_errors():
            again = False
            with suppress(PKCS11Error):  # not all tokens know this attribute
                again = key.private[Attribute.ALWAYS_AUTHENTICATE]
            if not isinstance(key.private, SignMixin):
                refuse("PKCS11-07", f"{self} does not let this key sign", self._advise_replacement())
            is_mldsa = len(key.public) == MLDSA44_KEY_BYTES
            mechanism = Mechanism.ML_DSA if is_mldsa else Mechanism.EDDSA
            verify = verify_mldsa44 if is_mldsa else verify_ed25519
            with self._trying_pin() if again else nullcontext():
                signature = key.private.sign(message, mechanism=mechanism, pin=self._pin if again else None)
            if not verify(key.public, message, signature):
                fact = f"the signature from {self} does not verify under the key's public key"
                refuse("PKCS11-07", fact, self._advise_replacement())
        return signature

    @property
    def _selector(self) -> dict[Attribute, Any]:
        named = {Attribute.LABEL: self.uri.text("object"), Attribute.ID: self.uri.attributes.get("id")}
        return {attribute: value for attribute, value in named.items() if value is not None}

    def _list(self, kind: ObjectClass, selector: Mapping[Attribute, Any]) -> list[Object]:
        return list(self._session.get_objects({Attribute.CLASS: kind, **selector}))

    def _read_public(self, private: Object) -> list[bytes]:
        """Return the Ed25519 public keys with a private key's id, narrowed by label if that is ambiguous."""
        same = {Attribute.KEY_TYPE: KeyType.EC_EDWARDS, Attribute.ID: private[Attribute.ID]}
        if private not in self._list(ObjectClass.PRIVATE_KEY, same):
            return []
        found = self._list(ObjectClass.PUBLIC_KEY, same)
        if len(found) > 1 or not same[Attribute.ID]:
            found = [key for key in found if key[Attribute.LABEL] == private[Attribute.LABEL]]
        points: list[bytes] = [key[Attribute.EC_POINT] for key in found]
        bare = [point if len(point) == ED25519_KEY_BYTES else point.removeprefix(_OCTETS) for point in points]
        return sorted({point for point in bare if len(point) == ED25519_KEY_BYTES})

    def _generate(self, label: str | None, *, is_mldsa: bool = False) -> None:
        """Generate a non-extractable key that can only sign."""
        random_ids = (secrets.token_bytes(2) for _ in count())  # some tokens take no longer id
        free = (key_id for key_id in random_ids if not self._list(ObjectClass.PRIVATE_KEY, {Attribute.ID: key_id}))
        name = "ML-DSA-44" if is_mldsa else "Ed25519"
        forms: list[dict[Attribute, Any]] = [{Attribute.EC_PARAMS: curve} for curve in _CURVE_FORMS]
        if is_mldsa:
            forms = [{Attribute.PARAMETER_SET: MLDSAParameterSet.ML_DSA_44}]
        key_id = self.uri.attributes.get("id") or next(free)
        errors = list[PKCS11Error]()
        for parameters in forms:
            try:
                self._session.generate_keypair(
                    KeyType.ML_DSA if is_mldsa else KeyType.EC_EDWARDS,
                    id=key_id,
                    label=label,
                    store=True,
                    capabilities=MechanismFlag.SIGN | MechanismFlag.VERIFY,
                    mechanism=Mechanism.ML_DSA_KEY_PAIR_GEN if is_mldsa else Mechanism.EC_EDWARDS_KEY_PAIR_GEN,
                    public_template=parameters,
                    private_template={Attribute.SENSITIVE: True, Attribute.EXTRACTABLE: False},
                )
            except PKCS11Error as error:
                errors.append(error)
            else:
                self.has_made_key = True
                return
        step = f"use a token that supports {name}"
        if self._selector:
            step = f"create an {name} key with the token's own tool and select it, or {step}"
        why = f"it reports {' and '.join(dict.fromkeys(map(_format_error, errors)))}"
        if isinstance(errors[0], MechanismInvalid):
            why = "the mechanism is not supported"
        raise OperatingError("PKCS11-09", f"{self} cannot create an {name} key: {why}", step) from errors[0]

    def _refuse_several(self, keys: Sequence[Object], fact: str) -> NoReturn:
        names = [(key[Attribute.LABEL], key[Attribute.ID]) for key in keys]
        options = [self.uri.option({"object": label, "id": id_}) for label, id_ in sorted(names) if id_]
        if len(set(options)) < len(keys):
            refuse("PKCS11-06", fact, "give each key its own id with the token's tool, and add id= to the URI")
        refuse("PKCS11-06", fact, f"name one: {' or '.join(options)}")

    def _advise_replacement(self) -> str:
        if self.uri.flag == "--governance":
            return self._new_label()
        return "test the key with the token's own tool; if it is unusable, rotate it"

    def _new_label(self) -> str:
        labels = (f"governance-{number}" for number in count(2))
        free = next(label for label in labels if not self._list(ObjectClass.PRIVATE_KEY, {Attribute.LABEL: label}))
        return f"for a new key, use a free label: {self.uri.option({'object': free, 'id': None})}"

    def suggest_all_keys(self) -> str | None:
        """Suggest a URI that selects all keys of the token; return None if it already does."""
        option = self.uri.option({"object": None, "id": None})
        return f"search all keys in the token: {option}" if self._selector else None

    # --- approval records ---------------------------------------------------------------------------

    def read_records(self, label: str) -> list[bytes]:
        """Return the values of the data objects with this label. Raises as ``find_key``."""
        with self._token_errors():
            return [record[Attribute.VALUE] for record in self._list(ObjectClass.DATA, {Attribute.LABEL: label})]

    def add_record(self, label: str, value: bytes) -> None:
        """Store a data object and read it back. A token that cannot do so needs the ``approvals`` folder.

        Raises:
            OperatingError: PKCS11-08, or as ``find_key``.
        """
        why = "the record was missing when read back"
        try:
            self._store(label, value)
        except PKCS11Error as error:
            why = f"it reports {_format_error(error)}"
        if self.approvals is None and value not in self.read_records(label):
            option = self.uri.option({"x-approvals": str(Path("approvals").absolute())})
            step = f"if it cannot store data, add a folder for the records, now and in every later command: {option}"
            refuse("PKCS11-08", f"{self} cannot store the record of its key's approvals: {why}", step)

    def _store(self, label: str, value: bytes) -> None:
        kept = {Attribute.CLASS: ObjectClass.DATA, Attribute.TOKEN: True, Attribute.PRIVATE: True}
        self._session.create_object({**kept, Attribute.LABEL: label, Attribute.VALUE: value})

    def _try_record(self) -> None:
        self._session  # noqa: B018 - logs in: before a folder is made
        if self.approvals is not None:
            create_keys_folder(self.approvals)
            return
        self.add_record(_TRIAL, _TRIAL.encode())
        with suppress(PKCS11Error):  # if deleting is forbidden, the leftover is harmless
            for record in self._list(ObjectClass.DATA, {Attribute.LABEL: _TRIAL}):
                record.destroy()

    # --- connecting to the token --------------------------------------------------------------------

    @cached_property
    def _device(self) -> Device:
        module = str(self.uri.path("module-path"))
        try:
            library = pkcs11.lib(module)
        except PKCS11Error as error:
            if type(error) is PKCS11Error:  # a loader error; errors from the module itself have subclasses
                why = _format_error(error).rpartition(f"{module}: ")[2]
                raise OperatingError("PKCS11-02", f"{module} does not load as a PKCS#11 module: {why}") from error
            step = "check that this user can read the module's configuration; see the vendor's manual"
            raise OperatingError("PKCS11-02", f"{module} failed to initialise: {_format_error(error)}", step) from error
        self._opened.callback(library.finalize)
        with self._token_errors():
            present = [device for device in library.get_tokens() if device.flags & TokenFlag.TOKEN_INITIALIZED]
        selector = {name: text for name in OF_TOKEN if (text := self.uri.text(name)) is not None}
        named = [device for device in present if selector.items() <= _describe(device).items()]
        if len(named) == 1:
            return named[0]
        if not present:
            look = join_words(["pkcs11-tool", "--module", module, "--list-slots"])
            refuse("PKCS11-03", f"{module} finds no initialised token", f"connect the token, and look for it: {look}")
        blank = dict.fromkeys(OF_TOKEN)
        names = sorted((device.label, _describe(device)["serial"]) for device in named or present)
        options = " or ".join(self.uri.option({**blank, "token": label, "serial": serial}) for label, serial in names)
        if named:
            refuse("PKCS11-03", f"{len(named)} tokens match the URI", f"name one: {options}")
        raise OperatingError(
            "PKCS11-03", "no token matches the URI", f"connect it, or select one that is present: {options}"
        )

    @cached_property
    def _pin(self) -> str | None:
        """The PIN, or None if it is entered on the token's own keypad."""
        source = self.uri.path("pin-source")
        if source is None and self._device.flags & TokenFlag.PROTECTED_AUTHENTICATION_PATH:
            return None
        if (pin_file := find_pin_file(source)) is not None:
            with suppress(OSError):  # `find_pin` says why
                # The version is read first. If the file changes meanwhile, its new PIN is not taken for a failed one.
                logins = self._logins or locate_user_record()
                self._record = LoginRecord.of(logins, repr(_describe(self._device)), pin_file.stat())
        pin = find_pin(source, f"{self}{self._warn()}")
        if pin is None:
            step = f"run this in a terminal, or put the PIN into a file: {self.uri.option({'pin-source': 'FILE'})}"
            refuse("PKCS11-04", f"no PIN is available for {self}", step)
        return pin

    @cached_property
    def _session(self) -> Session:
        device = self._device
        if device.flags & TokenFlag.USER_PIN_LOCKED:
            refuse("PKCS11-04", f"the PIN of {self} is locked", _UNLOCK)
        is_writable = not device.flags & TokenFlag.WRITE_PROTECTED
        pin = self._pin
        with self._token_errors(), self._trying_pin():
            return self._opened.enter_context(device.open(rw=is_writable, user_pin=pin or PROTECTED_AUTH))

    @contextmanager
    def _trying_pin(self) -> Generator[None]:
        """Guard one use of a PIN from a file. It counts as failed until the block ends, in case the module crashes."""
        record = self._record
        if record is None:
            yield  # a person has typed the PIN
            return
        with record.hold():
            self._check_may_try(record.read())
            record.write(Failure.UNCERTAIN)
            try:
                yield
            except _WRONG_PIN:
                record.write(Failure.REJECTED)
                raise
            record.write(None)

    def _check_may_try(self, last: Failure | None) -> None:
        flags = self._device.slot.get_token().flags
        if flags & TokenFlag.USER_PIN_FINAL_TRY:
            tool = ["pkcs11-tool", "--module", str(self.uri.path("module-path"))]
            login = join_words([*tool, "--token-label", self._device.label, "--login", "--list-objects"])
            fact = f"one more wrong PIN locks {self}, so a PIN from a file is not tried"
            refuse("PKCS11-04", fact, f"type the right PIN once, which resets the count: {login}")
        has_spent_try = bool(flags & TokenFlag.USER_PIN_COUNT_LOW)
        step = "put the right PIN into its file; if it is right already, save the file again"
        if last is Failure.REJECTED and (has_spent_try or not self._retries_pin):
            refuse("PKCS11-04", f"wrong PIN for {self}, which is not tried again until its file changes", step)
        if last is Failure.UNCERTAIN and has_spent_try:
            fact = f"the last login to {self} failed, and it counts a wrong PIN, so it is not tried again"
            refuse("PKCS11-04", fact, step)

    def _warn(self) -> str:
        is_last = self._device.slot.get_token().flags & TokenFlag.USER_PIN_FINAL_TRY
        return " (one more wrong PIN locks it)" if is_last else ""

    @contextmanager
    def _token_errors(self) -> Generator[None]:
        """Convert PKCS#11 errors to ``OperatingError``."""
        try:
            yield
        except _WRONG_PIN as error:
            raise OperatingError("PKCS11-04", f"wrong PIN for {self}{self._warn()}") from error
        except PinLocked as error:
            raise OperatingError("PKCS11-04", f"the PIN of {self} is locked", _UNLOCK) from error
        except PinExpired as error:
            raise OperatingError(
                "PKCS11-04", f"the PIN of {self} has expired", "change the PIN with the token's tool"
            ) from error
        except UserAlreadyLoggedIn as error:
            step = "keep the governance key in another token than the checkpoint keys, because the node has their PIN"
            raise OperatingError("PKCS11-09", f"{self} is already in use for another key", step) from error
        except PKCS11Error as error:
            raise OperatingError("PKCS11-09", f"the token reports {_format_error(error)}") from error


def _describe(device: Device) -> dict[str, str]:
    values = device.label, device.manufacturer_id, device.model, device.serial.decode(errors="replace")
    return dict(zip(OF_TOKEN, values, strict=True))


def _format_error(error: PKCS11Error) -> str:
    return str(error) or type(error).__name__
