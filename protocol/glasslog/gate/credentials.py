"""What keys, tokens and passwords look like: by their own form, or by the name that they are given.

Forms of tokens are those that their issuers document and that the rules of gitleaks (commit b58d3f1) look for; lengths
here are lower bounds, since a token that is cut short still tells whose it is.
"""

from __future__ import annotations

import re
from typing import NamedTuple


class Credential(NamedTuple):
    """What a text looks like: ``kind`` with its article; ``begins`` is what everybody knows of such texts, or empty."""

    kind: str
    begins: str


_WORD, _DASHED = "[A-Za-z0-9]{16}", "[A-Za-z0-9_-]{16}"
# What it is; how it begins, which is no secret; what follows.
_TOKENS = (
    ("a Hugging Face token", "hf_|api_org_", _WORD),
    ("an Anthropic key", "sk-ant-", _DASHED),
    ("an OpenAI key", "sk-proj-|sk-svcacct-|sk-admin-|sk-or-v1-", _DASHED),
    ("an OpenAI key", "sk-", "[A-Za-z0-9]{20}"),
    ("a GitHub token", "gh[opsur]_", _WORD),
    ("a GitHub token", "github_pat_", "[A-Za-z0-9_]{16}"),
    ("a GitLab token", "gl(?:pat|dt|rt|ptt|ft|soat|imt|oas|agent|cbt|ffct)-", _DASHED),
    ("a Slack token", "xox[abeoprs][.-]|xapp-", "[A-Za-z0-9.-]{10}"),
    ("an npm token", "npm_", "[A-Za-z0-9]{30}"),
    ("a PyPI token", "pypi-Ag", _DASHED),
    ("a Weights & Biases key", "wandb_v1_", _DASHED),
    ("a Google API key", "AIza", "[A-Za-z0-9_-]{30}"),
    ("a Google token", r"ya29\.|GOCSPX-", _DASHED),
    ("an AWS key id", "A(?:KIA|SIA|BIA|CCA)", "[A-Z0-9]{16}(?![A-Za-z0-9])"),
    ("an Amazon Bedrock key", "ABSK", "[A-Za-z0-9+/]{60}"),
    ("a Databricks token", "dapi", "[0-9a-f]{32}"),
    ("a Stripe key", "[rs]k_(?:live|test|prod)_", "[A-Za-z0-9]{10}"),
    ("a SendGrid key", r"SG\.", r"[A-Za-z0-9_-]{16,}\.[A-Za-z0-9_-]{16}"),
    ("a Vault token", r"hv[bs]\.", "[A-Za-z0-9_-]{60}"),
    ("a DigitalOcean token", "do[opr]_v1_", "[0-9a-f]{32}"),
    ("a Perplexity key", "pplx-", "[A-Za-z0-9]{30}"),
    ("a Postman key", "PMAK-", "[0-9a-f]{24}-"),
    ("a Notion token", "ntn_", "[A-Za-z0-9]{30}"),
    ("a Linear key", "lin_api_", "[A-Za-z0-9]{30}"),
    ("a Prefect token", "pnu_", "[A-Za-z0-9]{30}"),
    ("a Grafana token", "glsa_|glc_", "[A-Za-z0-9+/]{30}"),
    ("a Doppler token", r"dp\.pt\.", "[A-Za-z0-9]{30}"),
    ("a RubyGems key", "rubygems_", "[0-9a-f]{32}"),
    ("an Artifactory key", "AKCp", "[A-Za-z0-9]{60}"),
    ("an Alibaba key id", "LTAI", "[A-Za-z0-9]{20}(?![A-Za-z0-9])"),
    ("a JSON Web Token", "eyJ", r"[A-Za-z0-9_-]{8,}\.eyJ[A-Za-z0-9_-]{8,}\."),  # RFC 7519
)
# What it is; what stands in each such text, in small letters; its form, of which no part is to be shown.
_OTHERS = (
    ("a private key", "private key", r"-{4,5} ?BEGIN [A-Z0-9 ]{0,60}PRIVATE KEY"),  # PEM, OpenSSH, PGP, cosign
    ("a private key", "putty-user-key-file-", r"PuTTY-User-Key-File-\d"),
    ("an age key", "age-", "(?i:AGE-(?:SECRET-KEY|PLUGIN-[A-Z0-9]+)-1[A-Z0-9]{20})"),
    ("a note signer's key", "private+key+", r"PRIVATE\+KEY\+[^\s+]+\+[0-9a-f]{8}\+"),  # C2SP signed-note
    ("a glasslog reader's key", "private+glasslog", r"PRIVATE\+glasslog-reader-key-v1"),
    ("a glasslog key", "glasslog-key/v1", r"glasslog-key/v1\s+[a-z0-9-]+\s+\S+\s+[0-9a-f]{32}"),
    ("an Azure client secret", "q~", r"(?<![\w.~-])[\w.~-]{3}\dQ~[\w.~-]{31,34}(?![\w.~-])"),
    ("an Azure storage key", "key=", "(?:Account|SharedAccess)Key=[A-Za-z0-9+/]{40}"),
    ("a Slack webhook", "hooks.slack.com/", "/(?:services|workflows|triggers)/[A-Za-z0-9+/]{20}"),
    # user:password@host (RFC 3986, 3.2.1); an image's name:tag@sha256:... is none
    ("a URL with a password", "://", r"://[^\s/?#:@\"']*:(?![*<${%]|x+@)[^\s/?#@\"']+@(?!sha\d+:)"),
    ("a signed URL", "sig", r"[?&;](?:X-(?:Amz|Goog)-Signature|[Ss]ig|Signature)=[A-Za-z0-9%/+=_~-]{16}"),
    ("a signed URL", "x-amz-security-token", r"[?&;]X-Amz-Security-Token=[A-Za-z0-9%/+=_~-]{16}"),
    (
        "a login header",
        "authorization",
        r"(?i:authorization)[\"']?\s*[:=]\s*[\"']?[A-Za-z][\w-]{2,20}\s+[A-Za-z0-9._~+/=:-]{8}",
    ),
    ("a login header", "bearer", r"(?i:\bbearer)\s+(?=[A-Za-z._~+/=-]*[0-9])[A-Za-z0-9._~+/=-]{16}"),  # RFC 6750
)
# All tokens are words of at least so many characters: most words of a text are spared the rest by that.
_TOKEN = re.compile(
    "(?<![A-Za-z0-9])(?=[A-Za-z0-9_.+/~-]{14})(?:"
    + "|".join(f"(?P<n{number}>{begins})(?:{rest})" for number, (_, begins, rest) in enumerate(_TOKENS))
    + ")"
)
# What each form has in it, whatever else: a long word, a sign between a name and its value, or the dashes of PEM.
LIKELY = "(?<![A-Za-z0-9_.+/~%=-])[A-Za-z0-9_.+/~%=-]{14}|[:=]|--"
_LIKELY = re.compile(LIKELY)
_BEGINS_SHOWN = 8


def may_hold_secret(text: str) -> bool:
    """Whether a text is worth a closer look: told in a fraction of the time."""
    return _LIKELY.search(text) is not None


def find_credential(text: str) -> Credential | None:
    """Return what a text holds that looks like a key, a token or a URL with a password by its own form."""
    if (found := _TOKEN.search(text)) is not None and found.lastgroup is not None:
        return Credential(_TOKENS[int(found.lastgroup[1:])][0], found[found.lastgroup][:_BEGINS_SHOWN])
    small = text.lower()
    kinds = (kind for kind, has, form in _OTHERS if has in small and re.search(form, text) is not None)
    return next((Credential(kind, "") for kind in kinds), None)


# --- by name --------------------------------------------------------------------------------------

_PASSWORDS = frozenset(("password", "passwords", "passwd", "pwd", "passphrase"))
_SECRETS = frozenset(
    ("secret", "secrets", "apikey", "accesskey", "secretkey", "privatekey", "credential", "credentials")
)
_TOKEN_NAMES = frozenset(("token", "authtoken", "accesstoken", "auth", "authorization", "bearer", "pat", "pass", "sas"))
_SECRET_KEYS = frozenset(("api", "access", "secret", "private", "auth", "account", "encryption", "master"))
_NAME_PARTS = re.compile("[A-Z]+(?![a-z])|[A-Z]?[a-z]+")
_SOUNDS = re.compile("(?i)pass|pwd|secret|key|cred|token|auth|bearer|pat$|sas$")  # spares most names the rest
_ASSIGNED_SOUNDS = ("pass", "pwd", "secret", "key", "credential", "token")  # one is in each name below
_ASSIGNED = re.compile(  # name=value, "name": "value", --name value
    r"(?i)(--[a-z_-]{0,40}?)?((?:api|access|secret|private|auth|account|master)[_ -]?key|passw(?:or)?d|(?<![a-z])pwd"
    r"|passphrase|secret|credentials?|token)[\"']?(?:\s?[:=]\s?|(?(1)\s|(?!)))[\"']?([^\s\"',;&<>)]{6,})"
)
_STAND_IN = re.compile(
    r"(?i)[*x.#-]+|<.*|\$.*|\{.*|%.*%|\[.*\]|(?:redacted|hidden|masked|removed|omitted|none|null|nil|true|false|yes|no|"
    r"unset|unknown|empty|required|optional|not .*|no .*|from .*|see .*|asked .*|os\.environ.*|sha\d.*|"
    r"(?:env|file|vault|ssm|ref|arn)[:.].*|\d{4}-\d\d-\d\d.*)"  # where it is kept; a time
)
_PLACE = re.compile(r"[A-Za-z][A-Za-z0-9+.-]*://.*|[~.]?/?(?:[\w.-]{1,24}/)+[\w.-]{0,40}")  # a URL, a file's path
_PLAIN_PIECE = re.compile("[A-Za-z]+[0-9]?|[A-Za-z]?[0-9]{0,4}")
_MIXED = re.compile("(?=[^0-9]*[0-9])(?=[^A-Za-z]*[A-Za-z])|(?=[^a-z]*[a-z])(?=[^A-Z]*[A-Z])")
_DIGIT = re.compile("[0-9]")
_UUID = re.compile("[0-9A-Fa-f]{8}(?:-[0-9A-Fa-f]{4}){3}-[0-9A-Fa-f]{12}")


def names_secret(name: str) -> str | None:
    """Return what a name says that its value is: ``password``, ``secret`` or ``token``; None where none of them.

    Its last word counts: a ``tokenizer``, a ``token_count`` and a ``password_policy`` are no secrets.
    """
    if _SOUNDS.search(name) is None:
        return None
    words = [word.lower() for word in _NAME_PARTS.findall(name[-100:])]
    last = words[-1] if words else ""
    if last in _PASSWORDS:
        return "password"
    if last in _SECRETS or (last in ("key", "keys") and len(words) > 1 and words[-2] in _SECRET_KEYS):
        return "secret"
    return "token" if last in _TOKEN_NAMES else None


def is_secret_value(says: str, value: str) -> bool:
    """Whether a value looks like what its name says; ``says`` as from ``names_secret``."""
    if len(value) < 4 or _STAND_IN.fullmatch(value) or _PLACE.fullmatch(value):
        return False
    if says == "password":
        return True
    if any(character.isspace() for character in value):
        return False
    if _UUID.fullmatch(value):
        return True
    pieces = re.split(r"[-_.:]", value)
    if all(_PLAIN_PIECE.fullmatch(piece) for piece in pieces):  # words with hyphens, a version
        return says == "secret" and len(value) >= 16 and len(pieces) == 1 and _MIXED.match(value) is not None
    return len(value) >= (8 if says == "secret" else 16) and _MIXED.match(value) is not None


def find_assigned(text: str) -> str | None:
    """Return the name, of those that say secret, to which a text gives a value that looks like one: ``token=...``."""
    small = text.lower()
    if not any(sound in small for sound in _ASSIGNED_SOUNDS):
        return None
    for found in _ASSIGNED.finditer(text):
        name, value = found[2], found[3]
        says = names_secret(name) or "token"
        # In running text "password: required" and names of types are more likely than a secret without a digit.
        if _DIGIT.search(value) and is_secret_value(says, value):
            return name
    return None
