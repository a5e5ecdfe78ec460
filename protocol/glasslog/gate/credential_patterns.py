"""Recognise keys, tokens and passwords in a string, by their format or by the name they are assigned to.

Prefixes are the issuers' own, as public scanners (gitleaks, TruffleHog) list them. Lengths are lower bounds, because a
truncated key is still a leak. Every pattern runs in linear time: a repetition is bounded, or is consumed by its match,
or stops at a character that every new attempt has to contain.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from functools import cache, lru_cache, partial
from typing import Literal, NamedTuple

# The kind of secret that a field name suggests. A ``key`` may also be a lookup key, and a ``token`` a tokenizer's.
# A ``telephone`` number is no credential: telephone_numbers.py recognises it.
type Role = Literal["password", "secret", "token", "key", "telephone"]
_compile = cache(re.compile)  # for long patterns, which most commands never need


class Credential(NamedTuple):
    """A suspected secret: its ``kind`` as a phrase ("a token"), and that kind's public prefix, if it has one.

    ``identity`` distinguishes it from other findings in the same field; the secret scan sets it.
    """

    kind: str
    begins: str = ""
    identity: str = ""


# --- generated or written by a person? -------------------------------------------------------------

_UUID = "[0-9A-Fa-f]{8}(?:-[0-9A-Fa-f]{4}){3}-[0-9A-Fa-f]{12}"
_HEXADECIMAL = re.compile(f"{_UUID}|(?<![A-Za-z0-9])(?![0-9]+(?![A-Za-z0-9]))[0-9A-Fa-f]{{16,}}+(?![A-Za-z0-9])")
_FILLER = re.compile(r"xxxxxx|XXXXXX|0{12}|^A+=*$|EXAMPLE|1234567890|(?i:abcdefgh)")
_PIECE = re.compile("[A-Za-z0-9]{4,}")
_SEGMENT = re.compile("[A-Z]+(?![a-z])|[A-Z]?[a-z]+|[0-9]+")
_UNPRONOUNCEABLE = re.compile("(?i)^.?.$|^[^aeiouy]+$|[^aeiouy]{5}|[jvz][^aeiouy]|q[^uw]|[^aeiouny]x|^x")
_NOISE_MIN = 6
_TOKEN_MIN = 16


def _is_generated(value: str, share: float = 0.25) -> bool:
    """Return whether a value looks randomly generated: hexadecimal, or at least ``share`` of it is not words."""
    if _FILLER.search(value):
        return False
    if _HEXADECIMAL.search(value):
        return True
    noise = total = 0
    for piece in _PIECE.findall(value):
        segments: list[str] = _SEGMENT.findall(piece)
        if segments[-1].isdigit():
            segments.pop()
        total += sum(map(len, segments))
        if len(segments) == 1 and len(segments[0]) < _TOKEN_MIN:
            continue  # one word or acronym, however odd: xformers, GPTQ
        for segment in segments:
            if segment.isdigit():
                noise += min(len(segment), 2)
            elif segment.isupper() or _UNPRONOUNCEABLE.search(segment):
                noise += len(segment)
    return noise >= max(_NOISE_MIN, share * total)


# --- by format ------------------------------------------------------------------------------------

_WORD, _DASHED, _BASE64 = "[A-Za-z0-9]{16,}", "[A-Za-z0-9_-]{16,}", "[A-Za-z0-9+/]{30,}"
# The kind, the public prefix, and the rest, which has to look generated.
_TOKENS = (
    ("a Hugging Face token", "hf_(?:oauth_)?|api_org_", f"(?=[a-z0-9]{{0,40}}[A-Z]){_WORD}"),
    ("an Anthropic key", "sk-ant-", _DASHED),
    ("an OpenRouter key", "sk-or-v1-", _WORD),
    ("a Langfuse key", "sk-lf-", _UUID),
    ("an OpenAI key", "sk-proj-|sk-svcacct-|sk-admin-|sk-None-", _DASHED),
    ("an OpenAI key", "sk-", "[A-Za-z0-9]{20,}"),
    ("a Weights & Biases key", "wandb_v1_", _DASHED),
    ("a Weights & Biases key", "(?<![_-])local-", "[0-9a-f]{40}(?![A-Za-z0-9])"),
    ("a Kaggle token", "KGAT_", _WORD),
    ("an NVIDIA NGC key", "nvapi-", _DASHED),
    ("a Replicate token", "r8_", "(?=[a-z0-9_-]{0,36}[A-Z])[A-Za-z0-9]{8}[A-Za-z0-9_-]{22,}"),
    ("a Groq key", "gsk_", _WORD),
    ("a Together key", "tgp_v1_", _DASHED),
    ("an xAI key", "xai-", "[A-Za-z0-9]{40,}"),
    ("a Perplexity key", "pplx-", "[A-Za-z0-9]{30,}"),
    ("a Pinecone key", "pcsk_", _DASHED),
    ("a RunPod key", "rpa_", "[A-Za-z0-9]{40,}"),
    ("a Tavily key", "tvly-(?:dev-|prod-)?", "[A-Za-z0-9]{30,}"),
    ("a Fireworks key", "fw_", "(?=[a-z0-9]{0,24}[A-Z])[A-Za-z0-9]{20,}"),
    ("a Cerebras key", "csk-", "[A-Za-z0-9]{42,}"),  # longer than a commit
    ("a Jina key", "jina_", "[A-Za-z0-9]{24}[A-Za-z0-9_-]{24,}"),
    ("a LangSmith key", "lsv2_(?:pt|sk)_|ls__", _DASHED),
    ("a Databricks token", "dapi|dose", "[0-9a-f]{32}"),
    ("a Docker token", "dckr_[po]at_", _DASHED),
    ("a GitHub token", "gh[opsur]_", _WORD),
    ("a GitHub token", "github_pat_", _DASHED),
    ("a GitLab token", "gl(?:pat|dt|rt|ptt|ft|soat|imt|oas|agent|cbt|ffct)-", _DASHED),
    ("a Slack token", "xox[abceoprs][.-]|xapp-", "[A-Za-z0-9.-]{10,}"),
    ("an npm token", "npm_", "[A-Za-z0-9]{30,}"),
    ("a PyPI token", "pypi-Ag", _DASHED),
    ("a Google API key", "AIza", "[A-Za-z0-9_-]{30,}"),
    ("a Google token", r"ya29\.(?:c\.)?|GOCSPX-|1//0", _DASHED),
    ("an AWS session token", "IQoJb3JpZ2lu|F[Qw]o[DG][YZ]X", _BASE64),
    ("an Amazon Bedrock key", "ABSK|bedrock-api-key-", _BASE64),
    ("a Stripe key", "[rs]k_(?:live|test|prod)_", "[A-Za-z0-9]{10,}"),
    ("a SendGrid key", r"SG\.", rf"{_DASHED}+\.{_DASHED}"),
    ("a Vault token", r"hv[bs]\.", "[A-Za-z0-9_-]{60,}"),
    ("a DigitalOcean token", "do[opr]_v1_", _WORD),
    ("a Postman key", "PMAK-", _DASHED),
    ("a Notion token", "ntn_", "[A-Za-z0-9]{30,}"),
    ("a Linear key", "lin_api_", "[A-Za-z0-9]{30,}"),
    ("a Prefect token", "pnu_", "[A-Za-z0-9]{30,}"),
    ("a Grafana token", "glsa_|glc_", _BASE64),
    ("a Doppler token", r"dp\.pt\.", "[A-Za-z0-9]{30,}"),
    ("a RubyGems key", "rubygems_", "[0-9a-f]{32,}"),
    ("an Artifactory key", "AKCp", "[A-Za-z0-9]{60,}"),
    ("an Alibaba key id", "LTAI", "[A-Za-z0-9]{20}(?![A-Za-z0-9])"),
    ("a JSON Web Token", "(?<![_-])eyJ", r"[A-Za-z0-9_-]{8,}+\.ey[A-Za-z0-9_-]{8,}+\.[A-Za-z0-9_-]*"),  # RFC 7519
)
# An empty group marks the end of each prefix. A group around it would keep `re` from skipping by the first letter.
_TOKEN = re.compile(
    r"(?:(?<![A-Za-z0-9])|(?<=\\[nrt]))(?=[A-Za-z0-9_.+/~-]{14})(?:"  # the look-ahead skips ordinary words quickly
    + "|".join(f"(?:{begins})(?P<n{number}>)(?:{rest})" for number, (_, begins, rest) in enumerate(_TOKENS))
    + "|A(?:KIA|SIA|BIA|CCA)(?P<aws>)[A-Z0-9]{16}(?![A-Za-z0-9]))"
)
_PREFIX_SHOWN, _PREFIX_DISTINCT = 8, 5
_MIXED_CASE = re.compile("[a-z0-9][A-Z]|[A-Z]{2}[a-z]")
_ARGUMENT = r"[\"']?(?P<password>[^\s\"']{4,200})"
# The kind, a lowercase substring without which the pattern is not tried, and the pattern. A group named ``password``
# must be no placeholder, and one named ``random`` must look generated.
_FORMATS = (
    ("a private key", "private key", r"-{4,5} ?BEGIN [A-Z0-9 ]{0,60}PRIVATE KEY(?:[A-Z -]{0,12}[\s\\\w+/=]*)"),
    ("a private key", "putty-user-key-file-", r"PuTTY-User-Key-File-\d"),
    ("an age key", "age-", "(?i:AGE-(?:SECRET-KEY|PLUGIN-[A-Z0-9]+)-1[A-Z0-9]{20,})"),
    ("a checkpoint signing key", "private+key+", r"PRIVATE\+KEY\+[^\s+]+\+[0-9a-f]{8}\+[\w+/]*"),  # C2SP signed-note
    ("a glasslog reader's key", "private+glasslog", r"PRIVATE\+glasslog-reader-key-v1[\w+/]*"),
    ("a glasslog key", "glasslog-key/v1", r"glasslog-key/v1\s+[a-z0-9-]+\s+\S+\s+[0-9a-f]{32,}"),
    ("an Azure client secret", "q~", r"(?<![\w.~-])[\w.~-]{3}\dQ~[\w.~-]{31,34}(?![\w.~-])"),
    ("an Azure storage key", "key=", "(?:Account|SharedAccess)Key=(?P<random>[A-Za-z0-9+/]{40,})"),
    ("an Azure storage key", "+ast", r"(?<![\w+/])[A-Za-z0-9+/]{76}\+ASt[A-Za-z0-9+/]{6}=="),
    ("an Azure API key", "jqqj99", r"(?<!\w)[A-Za-z0-9]{52}JQQJ99[A-Za-z0-9]{26}"),
    ("an NVIDIA NGC key", ":", f"^[a-z0-9]{{26}}:{_UUID}$"),  # legacy keys are this in base64
    ("a Slack webhook", "hooks.slack.com/", "/(?:services|workflows|triggers)/(?P<random>[A-Za-z0-9+/]{20,})"),
    ("a Discord webhook", "discord", r"/api/webhooks/\d{1,20}/(?P<random>[\w-]{30,})"),
    ("a Telegram token", "telegram", r"/bot\d{1,16}:(?P<random>[\w-]{30,})"),
    ("a Weights & Biases key", "wandb", r"wandb[. ]login\b(?:[^\n|;&)]|(?<=\\)\n){0,200}?\b[0-9a-f]{40}\b"),
    # user:password@host (RFC 3986, 3.2.1), but neither host:port/a@b nor an image's name:tag@sha256:...
    (
        "a URL with a password",
        "@",
        r"://[^\s/?#:@\"'\[]*:(?!\d*/|\d{2,5}\?)(?P<password>[^\s@\"']{1,200}+)@(?!sha\d+:)",
    ),
    ("a URL with a token", "@", "://(?P<random>[A-Za-z0-9]{20,200}+):?@"),
    ("a signed URL", "sig", r"(?:^|[?&;=])(?:X-(?:Amz|Goog)-Signature|[Ss]ig|Signature)=(?P<random>[\w%/+=~-]{16,})"),
    ("a login header", "basic", r"(?i:authorization\W{1,6}basic) {1,4}(?![A-Z]?[a-z]+\b|[A-Z_]+\b)[A-Za-z0-9+/]{8,}"),
    ("a login header", "bearer", r"(?i:\bbearer)\s{1,4}(?P<random>[A-Za-z0-9._~+/=-]{16,})"),  # RFC 6750
    ("a password", "login", rf"\b(?:docker|podman|registry|az) login\b[^\n|;&]{{0,200}}? -p[ =]{_ARGUMENT}"),
    ("a password", "curl", rf"\bcurl\b[^\n|;&]{{0,200}}? (?:-u|--user)[ =][^\s:]{{0,80}}:{_ARGUMENT}"),
)
# Thirty bytes in base64 are no common digest, so this key is recognised without a name. Lines of PEM are left alone.
_FORTY = re.compile(r"(?:^|(?<=[ ,\"']))(?=[^a-z]{0,39}[a-z])(?=[^A-Z]{0,39}[A-Z])[A-Za-z0-9+/]{40}(?=$|[ ,\"'])")
_FORTY_NOISE = 0.4
_LONG_WORD_MIN = 14
_LONG_WORD = re.compile(f"[A-Za-z0-9_.+/~%=-]{{{_LONG_WORD_MIN}}}")
_REDACTED = "***"


def may_hold_secret(text: str) -> bool:
    """Return whether a text might contain a secret. This pre-filter is much faster than ``redact``."""
    # Every text with a finding has a sign between name and value, an option, or a long word.
    if ":" in text or "=" in text or "--" in text or " -p" in text:
        return True
    return len(text) >= _LONG_WORD_MIN and _LONG_WORD.search(text) is not None


def redact(text: str, role: Role | None = None) -> tuple[str, list[Credential]]:
    """Return a text with its secrets masked, and the secrets found.

    ``role`` is the kind of secret that the text's field name suggests.
    """
    found: list[Credential] = []
    lowered = text.lower()
    has_long_word = _LONG_WORD.search(text) is not None  # times and versions have none
    if has_long_word:
        text = _remove(_TOKEN, _classify_token, text, found)
    for kind, needs, pattern in _FORMATS:
        if needs in lowered:
            text = _remove(_compile(pattern), partial(_classify_format, kind), text, found)
    if _SOUNDS.search(lowered):
        text = _redact_assignments(text, found)
    if role is not None and not (found and role == "password") and _fits(role, text):
        return _REDACTED, [*found, Credential(f"a {role}")]
    if has_long_word and len(text) >= 40:
        text = _remove(_FORTY, _classify_forty, text, found)
    return text, found


def _remove(
    pattern: re.Pattern[str], classify: Callable[[re.Match[str]], Credential | None], text: str, found: list[Credential]
) -> str:
    """Mask the matches that ``classify`` takes for secrets, and add those to ``found``."""

    def replace(match: re.Match[str]) -> str:
        if (credential := classify(match)) is None:
            return match[0]
        found.append(credential)
        return _REDACTED

    return pattern.sub(replace, text)


def _classify_token(match: re.Match[str]) -> Credential | None:
    group = str(match.lastgroup)
    prefix, rest = match.string[match.start() : match.end(group)], match.string[match.end(group) : match.end()]
    if group == "aws":
        return None if _FILLER.search(rest) else Credential("an AWS key id", prefix)
    # No ordinary name has one of the long prefixes, so mixed case is enough after them.
    is_mixed = len(prefix) >= _PREFIX_DISTINCT and _MIXED_CASE.search(rest) and not _FILLER.search(rest)
    kind = _TOKENS[int(group[1:])][0]
    return Credential(kind, prefix[:_PREFIX_SHOWN]) if is_mixed or _is_generated(rest, 0.0) else None


def _classify_format(kind: str, match: re.Match[str]) -> Credential | None:
    if match.lastgroup == "password" and _compile(_PLACEHOLDER).fullmatch(match["password"]):
        return None
    return None if match.lastgroup == "random" and not _is_generated(match["random"]) else Credential(kind)


def _classify_forty(match: re.Match[str]) -> Credential | None:
    is_key = not _compile(_REFERENCE).fullmatch(match[0]) and _is_generated(match[0], _FORTY_NOISE)
    return Credential("an AWS secret key or another API key") if is_key else None


# --- by name --------------------------------------------------------------------------------------

_SERVICES = (
    "wandb|comet|neptune|clearml|mlflow|kaggle|ngc|nvidia|openai|anthropic|claude|gemini|google|azure|aws|mistral|"
    "cohere|together|groq|replicate|fireworks|deepseek|huggingface|langsmith|langchain|databricks|roboflow|"
    "pinecone|runpod|openrouter"
)
_SOUNDS = re.compile(f"pass|pw|secret|key|cred|token|auth|bearer|cookie|login|pat\\b|sas\\b|{_SERVICES}")
_NAME_WORD = re.compile("[A-Z]+(?![a-z])|[A-Z]?[a-z]+")
_QUALIFIERS = "(?: (?:prod|dev|test|staging|read|write|ro|rw|old|new|backup|default|values?|val|str|string|b|base|v))*$"
_LOOKUPS = (
    "public|pub|gpg|cache|sort|partition|primary|foreign|idempotency|dedup|hash|object|row|run|experiment|dataset"
)
# Words that say whose secret it is, as in ``api_key_judge``, unlike those that name a fact about it.
_OWNER = r"(?: (?!(?:ids?|name|file|path|dir|arn|ref|ur[il]|hash|sha|md|digest|fingerprint|version)\b)[a-z]+){1,2}"
_ACCOUNTS = "db|database|mysql|postgres|pg|mongo|redis|smtp|admin|root"
_NAMED_BY_PARENT = ("key", "value", "values", "default", "api", "login")
# Patterns over a name's lowercase words, joined by spaces; the first match decides. The last word counts most:
# ``tokenizer``, ``token_count`` and ``password_policy`` name no secrets.
_ROLES: tuple[tuple[Role | None, str], ...] = tuple(
    (role, pattern + _QUALIFIERS)
    for role, pattern in tuple[tuple[Role | None, str], ...](
        (
            ("password", r"(?:passwords?|passwd|passphrase|\bpwd)"),
            ("password", rf"\b(?:(?:{_ACCOUNTS}) ?pw|(?:password|passwd|pwd?) (?:{_ACCOUNTS}))"),
            (None, rf"\b(?:{_LOOKUPS}) ?keys?"),
            ("secret", r"(?:secrets?|credentials?|\bcreds)"),
            ("secret", r"(?:api|access|secret|private|auth|account|encryption|master|subscription|storage) ?keys?"),
            ("secret", r"\bazure account key .*"),  # Hadoop puts the account's host name last
            ("token", rf"(?:{_SERVICES})(?: [a-z]+)? ?(?:keys?|api|login)"),
            ("token", r"(?:token|\b(?:auth|authorization|bearer|cookie|pat|pass|sas))"),
            ("token", rf"(?:(?:api|secret|access|{_SERVICES}) ?key|(?:hf|api|auth|access) token){_OWNER}"),
            ("token", rf"\btoken (?:hf|hub|api|github|gitlab|slack|{_SERVICES})"),
            ("secret", rf"(?:\bpw|password{_OWNER})"),  # YOLO's cls_pw is a weight, so the value has to look generated
            ("key", rf"(?:keys?|\btokens|\b(?:{_SERVICES}))"),
        )
    )
)
_CONTAINER = re.compile(r"(?i)(?:secrets|credentials|keys|tokens)$")
_IDENTIFIER = re.compile(r"(?i)(?:ids?|name|commit|revision|version|sha\d*|hash|digest|fingerprint)$")
_NAME_MAX = 100

_PLACEHOLDER = (
    r"(?i)[*x.#…-]+|<.*>|\$\{.*|\$\(.*|\$(?-i:[A-Z_0-9]+|[a-z_]+)(?:/.*)?|\{.*\}|%.*%|%\(?\w*\)?s|\[.*\]|"
    r"redacted|hidden|masked|removed|omitted|none|null|nil|true|false|yes|no|unset|unknown|empty|required|optional|"
    r"(?:not|no|from|see|asked) .*|os\.(?:environ|getenv).*|(?:env|file|vault|ssm|ref|arn)[:.].*|\d{4}-\d\d-\d\d.*|"
    r"change_?me|string|(?:(?:your|my|the|db)[a-z_.-]{0,20})?(?:pass(?:word|wd|phrase)?|pwd|token|secret)(?:[_-]here)?|"
    r"(?-i:[A-Z_]{1,40}_(?:PASSWORD|TOKEN|KEY))|(?-i:/[A-Za-z][a-z0-9_.-]{0,20})/[\w./-]*"  # a shell's PWD
)
# Says where a secret is kept: a URL, a path, a resource name, a digest.
_REFERENCE = (
    r"[A-Za-z][A-Za-z0-9+.-]{0,20}://\S*|(?:arn|sha\d+|file|vault|ssm|ref):\S*|(?:~|\.\.?|\$\{?\w+\}?)/\S*|"
    r"/(?:[a-z_.-]{3,}|Users)(?:/[^\s+]*(?<!=))?|(?:projects|secrets?)/\S*|[A-Z]:\\.*|"
    r"\S*\.(?:json|pem|key|txt|ya?ml|env|pub)"
)
_RUN = re.compile(r"[A-Za-z0-9+/_~.-]{8,}")
_KEY = re.compile("[A-Za-z0-9]{24,40}")  # shorter than a public key or a SHA-256 digest, in any encoding
# name: str = value, a YAML pair of name and value, name=value; then ("name", "value"), <name>value, --name value
_SIGN = (
    r": ?str ?= ?|\s{1,40}+value: {1,4}+| {0,40}+(?:=>|:=|[:=])\s{0,40}+|"
    r" is |(?<=[\"']), ?(?=[\"'])|>|[ \t]{1,40}+(?:\\\n\s{0,40}+)?"
)
_ASSIGNMENT = (
    r"(?i)(?:key|token|secret|pass|pw|cred|auth|cookie|wandb|pat\b|sas\b)[\w-]{0,24}+"
    rf"(?=[\"'\\\]]{{0,4}}+(?P<sign>{_SIGN})(?P<quote>[\"'\\]{{0,4}}+)"
    r"(?:(?:token|api-?key|key) )?(?P<value>(?!--[a-z])[^\s\"'\\,;&]{4,200}+))"
)
_VALUE_END = re.compile(r"[^\s\"'\\,;&]*")
_NOT_PROSE = re.compile(r"[0-9!#%^]|[a-z][A-Z]|[A-Z]{2}[a-z]")


def names_secret(name: str, parent: str = "") -> Role | None:
    """Return the kind of secret that a field's name and its parent's name suggest; None if they suggest none."""
    return _find_role(name[-_NAME_MAX:], parent[-_NAME_MAX:])


@lru_cache(maxsize=4_096)
def _find_role(name: str, parent: str) -> Role | None:
    if (is_joined := name.lower() in _NAMED_BY_PARENT) or _SOUNDS.search(name.lower()):
        words = " ".join(_NAME_WORD.findall(f"{parent} {name}" if is_joined else name)).lower()
        for role, pattern in _ROLES:
            if _compile(pattern).search(words):
                return "token" if role == "key" and _CONTAINER.search(parent) and _is_secret(parent) else role
    if _CONTAINER.search(parent) and not _IDENTIFIER.search(name) and (role := _find_role(parent, "")):
        return "token" if _is_secret(parent) else "key"  # api_keys: {"judge": ...}
    return None


def _is_secret(name: str) -> bool:
    return _find_role(name, "") == "secret"


def _fits(role: Role, value: str) -> bool:
    """Return whether a value looks like the kind of secret that its field name suggests."""
    value = value.strip()
    if role == "telephone" or len(value) < 4 or _compile(_REFERENCE).fullmatch(value):
        return False
    if role == "password":
        return _compile(_PLACEHOLDER).fullmatch(value) is None
    if role == "key":
        return _KEY.fullmatch(value) is not None and _is_generated(value)
    runs: list[str] = _RUN.findall(value)
    is_certain = role == "secret" or value.startswith("Basic ")
    return any(_is_generated(run) for run in runs if is_certain or len(run) >= _TOKEN_MIN)


def _redact_assignments(text: str, found: list[Credential]) -> str:
    """Mask the secrets in assignments such as ``token=...``, and add them to ``found``."""
    kept, done = list[str](), 0
    for match in _compile(_ASSIGNMENT).finditer(text):
        if match.start() < done:
            continue
        start = max(done, match.start() - 40)
        name = re.split(r"[^\w.-]", text[start : match.end()])[-1]
        role, value = names_secret(name), match["value"]
        if role is None:
            continue
        if {":", "="}.isdisjoint(match["sign"]) and not name.startswith("--"):
            role = "key" if role == "key" else "token"  # a sentence, a list of words, or .netrc
        elif role == "password" and match["sign"] != "=" and not match["quote"] and not _NOT_PROSE.search(value):
            continue  # "password: forgotten"
        if _fits(role, value if role == "password" else value.rstrip(").}]`")):
            found.append(Credential(f"a {role}"))
            kept += (text[done : match.start("value")], _REDACTED)
            rest = _VALUE_END.match(text, match.end("value"))
            done = match.end("value") if rest is None else rest.end()
    return "".join((*kept, text[done:]))
