"""Generates random secrets in the formats of their issuers, and the contexts in which configurations hold them."""

from __future__ import annotations

import json
import string
from base64 import b64encode, urlsafe_b64encode
from collections.abc import Callable
from random import Random
from typing import NamedTuple
from urllib.parse import quote
from uuid import UUID

LETTERS, HEX = string.ascii_letters, "0123456789abcdef"
ALNUM, UPPER = LETTERS + string.digits, string.ascii_uppercase + string.digits
URL_SAFE, BASE64 = ALNUM + "-_", ALNUM + "+/"


class KeyType(NamedTuple):
    """A key's usual environment variable, its usual section and field, and a generator.

    ``needs_name``: without a name it cannot be told from a commit, a digest or a random id.
    """

    variable: str
    field: str
    make: Callable[[Random], str]
    needs_name: bool = False


def _draw(*parts: str | tuple[int, str]) -> Callable[[Random], str]:
    """Return a generator that joins literal parts and random ones, given as length and alphabet."""
    return lambda random: "".join(
        part if isinstance(part, str) else "".join(random.choices(part[1], k=part[0])) for part in parts
    )


def _uuid(random: Random) -> str:
    return str(UUID(bytes=random.randbytes(16), version=4))


def _neptune(random: Random) -> str:
    address = "https://app.neptune.ai"
    return b64encode(
        json.dumps({"api_address": address, "api_url": address, "api_key": _uuid(random)}).encode()
    ).decode()


def _ngc(random: Random) -> str:
    return b64encode(f"{_draw((26, string.ascii_lowercase + string.digits))(random)}:{_uuid(random)}".encode()).decode()


def _jwt(random: Random) -> str:
    parts = (b'{"alg":"HS256","typ":"JWT"}', json.dumps({"sub": _uuid(random)}).encode(), random.randbytes(32))
    return ".".join(urlsafe_b64encode(part).decode().rstrip("=") for part in parts)


def _sas(random: Random) -> str:
    return f"sv=2022-11-02&sp=rl&se=2027-01-01&sig={quote(b64encode(random.randbytes(32)), safe='')}"


_PEM = _draw("-----BEGIN " + "PRIVATE KEY-----\n", (64, BASE64), "\n", (64, BASE64), "\n-----END PRIVATE KEY-----\n")


def _service_account(random: Random) -> str:
    return json.dumps({"type": "service_account", "project_id": "lab", "private_key": _PEM(random)})


_DIGITS = (12, string.digits)
KEY_TYPES = {
    "W&B, 40 hex": KeyType("WANDB_API_KEY", "wandb.key", _draw((40, HEX)), needs_name=True),
    "W&B, wandb_v1_": KeyType("WANDB_API_KEY", "wandb.key", _draw("wandb_v1_", (27, ALNUM), "_", (49, ALNUM))),
    "W&B, self-hosted": KeyType("WANDB_API_KEY", "wandb.key", _draw("local-", (40, HEX))),
    "AWS key id": KeyType("AWS_ACCESS_KEY_ID", "s3.key", _draw("AKIA", (16, string.ascii_uppercase + "234567"))),
    "AWS secret": KeyType("AWS_SECRET_ACCESS_KEY", "s3.secret", _draw((40, BASE64))),
    "AWS session token": KeyType("AWS_SESSION_TOKEN", "s3.token", _draw("IQoJb3JpZ2luX2Vj", (400, BASE64))),
    "AWS presigned URL": KeyType(
        "DATA_URL", "data.url", _draw("https://b.s3.amazonaws.com/k?X-Amz-Expires=60&X-Amz-Signature=", (64, HEX))
    ),
    "Hugging Face": KeyType("HF_TOKEN", "hub.token", _draw("hf_", (34, LETTERS))),
    "OpenAI, project": KeyType("OPENAI_API_KEY", "openai.api_key", _draw("sk-proj-", (156, URL_SAFE))),
    "OpenAI, legacy": KeyType("OPENAI_API_KEY", "openai.api_key", _draw("sk-", (48, ALNUM))),
    "Anthropic": KeyType("ANTHROPIC_API_KEY", "judge.api_key", _draw("sk-ant-api03-", (93, URL_SAFE), "AA")),
    "Google API key": KeyType("GOOGLE_API_KEY", "gemini.key", _draw("AIza", (35, URL_SAFE))),
    "Google service account": KeyType("GOOGLE_CREDENTIALS", "gcs.token", _service_account),
    "Google signed URL": KeyType(
        "DATA_URL", "data.url", _draw("https://storage.googleapis.com/b/o?X-Goog-Signature=", (512, HEX))
    ),
    "Azure storage key": KeyType(
        "AZURE_STORAGE_KEY", "azure.account_key", _draw((76, BASE64), "+ASt", (5, BASE64), "A==")
    ),
    "Azure storage key, legacy": KeyType(
        "AZURE_STORAGE_KEY", "azure.account_key", _draw((85, BASE64), "A=="), needs_name=True
    ),
    "Azure connection string": KeyType(
        "AZURE_STORAGE_CONNECTION_STRING", "azure.connection", _draw("AccountName=a;AccountKey=", (85, BASE64), "A==")
    ),
    "Azure SAS": KeyType("AZURE_STORAGE_SAS_TOKEN", "azure.sas", _sas),
    "Azure OpenAI, 32 hex": KeyType("AZURE_OPENAI_KEY", "azure.key", _draw((32, HEX)), needs_name=True),
    "GitHub, classic": KeyType("GITHUB_TOKEN", "github.token", _draw("ghp_", (36, ALNUM))),
    "GitHub, fine-grained": KeyType("GH_PAT", "github.token", _draw("github_pat_", (22, ALNUM), "_", (59, ALNUM))),
    "GitLab": KeyType("GITLAB_TOKEN", "gitlab.private_token", _draw("glpat-", (20, URL_SAFE))),
    "Slack token": KeyType("SLACK_BOT_TOKEN", "slack.token", _draw("xoxb-", _DIGITS, "-", _DIGITS, "-", (24, ALNUM))),
    "Slack webhook": KeyType(
        "SLACK_WEBHOOK",
        "slack.url",
        _draw("https://hooks.slack.com/services/T", (10, UPPER), "/B", (10, UPPER), "/", (24, ALNUM)),
    ),
    "Databricks": KeyType("DATABRICKS_TOKEN", "databricks.token", _draw("dapi", (32, HEX))),
    "Comet": KeyType("COMET_API_KEY", "comet.api_key", _draw((25, ALNUM)), needs_name=True),
    "Neptune": KeyType("NEPTUNE_API_TOKEN", "neptune.api_token", _neptune),
    "ClearML access key": KeyType("CLEARML_API_ACCESS_KEY", "api.access_key", _draw((20, UPPER)), needs_name=True),
    "ClearML secret": KeyType("CLEARML_API_SECRET_KEY", "api.secret_key", _draw((50, ALNUM)), needs_name=True),
    "Kaggle, 32 hex": KeyType("KAGGLE_KEY", "kaggle.key", _draw((32, HEX)), needs_name=True),
    "Kaggle, KGAT_": KeyType("KAGGLE_API_TOKEN", "kaggle.token", _draw("KGAT_", (32, HEX))),
    "NGC, nvapi-": KeyType("NGC_API_KEY", "ngc.apikey", _draw("nvapi-", (64, URL_SAFE))),
    "NGC, legacy": KeyType("NGC_API_KEY", "ngc.apikey", _ngc),
    "Replicate": KeyType("REPLICATE_API_TOKEN", "replicate.api_token", _draw("r8_", (37, ALNUM))),
    "Groq": KeyType("GROQ_API_KEY", "groq.api_key", _draw("gsk_", (52, ALNUM))),
    "Together, tgp_v1_": KeyType("TOGETHER_API_KEY", "together.key", _draw("tgp_v1_", (43, URL_SAFE))),
    "Together, 64 hex": KeyType("TOGETHER_API_KEY", "together.key", _draw((64, HEX)), needs_name=True),
    "Mistral": KeyType("MISTRAL_API_KEY", "mistral.api_key", _draw((32, ALNUM)), needs_name=True),
    "Cohere": KeyType("CO_API_KEY", "cohere.api_key", _draw((40, ALNUM))),
    "LangSmith": KeyType("LANGSMITH_API_KEY", "langsmith.api_key", _draw("lsv2_pt_", (32, HEX), "_", (10, HEX))),
    "PyPI": KeyType("TWINE_PASSWORD", "pypi.password", _draw("pypi-AgEIcHlwaS5vcmc", (150, URL_SAFE))),
    "Docker": KeyType("DOCKER_PASSWORD", "docker.password", _draw("dckr_pat_", (27, URL_SAFE))),
    "JWT": KeyType("ID_TOKEN", "auth.jwt", _jwt),
    "PEM private key": KeyType("SSH_KEY", "ssh.identity", _PEM),
    "password in a URL": KeyType(
        "MLFLOW_TRACKING_URI", "db.url", _draw("postgresql://lab:", (12, ALNUM + "!#_-"), "@db.example/runs")
    ),
    "password": KeyType("MLFLOW_TRACKING_PASSWORD", "db.password", _draw((16, ALNUM + "!#_-")), needs_name=True),
}


def place_in_contexts(key_type: KeyType, secret: str) -> dict[str, object]:
    """Return values that hold the secret, by the name of the context. ``bare`` gives it no telling name."""
    section, field = key_type.field.split(".")
    option = "--" + key_type.variable.lower().replace("_", "-")
    header = "Authorization: Bearer" if key_type.field != "db.password" else "X-Password:"
    return {
        "field": {key_type.variable: secret},
        "nested": {"logger": {section: {field: secret}}},
        "JSON": {"config": json.dumps({"lr": 0.1, section: {field: secret}})},
        "KEY=X": {"command": f"{key_type.variable}={secret} python train.py"},
        "option": {"command": f"python train.py {option} {secret} --lr 0.1"},
        "argv": {"args": ["train.py", option, secret]},
        "header": {"command": f"curl -H '{header} {secret}' https://api.example"},
        "bare": {"note": secret},
    }
