"""The secret check on the keys of ML services and on ordinary names, and waivers for single findings (V14, V15)."""

from __future__ import annotations

import json
import re
from base64 import b64encode
from random import Random
from typing import Any

import pytest

from glasslog.encoding.statement import encode_statement
from glasslog.errors import ProtocolError
from glasslog.gate.rejections_and_waivers import WAIVERS_MAX, GateError, read_waivers
from glasslog.gate.secret_scan import search
from glasslog.gate.submission_check import Gate
from support.gate_cases import make_faulty, make_run, make_word
from support.secret_cases import HEX, KEY_TYPES, place_in_contexts

COMMIT = make_word(40, HEX)  # or a W&B key: only its name tells
UUID = "123e4567-e89b-12d3-a456-426614174000"
AWS_SECRET = f"q{make_word(11)}/{make_word(13, seed=2)}/{make_word(13, seed=3)}"  # shaped like a path
HF_TOKEN, GROQ_KEY = "hf_" + make_word(34), "gsk_" + make_word(52, seed=2)


def refuse(statement: Any, *waivers: str) -> GateError:
    with pytest.raises(GateError) as refusal:
        Gate().check([encode_statement(statement)], waivers)
    return refusal.value


def list_waivers(error: GateError) -> list[str]:
    return re.findall(r"\[--waive (\w+)\]", error.fact)


@pytest.mark.extended
@pytest.mark.parametrize("name", KEY_TYPES)
def test_key_is_refused_in_every_context_and_never_repeated(name: str) -> None:
    random, key_type = Random(name), KEY_TYPES[name]
    for _ in range(10):
        secret = key_type.make(random)
        for context, value in place_in_contexts(key_type, secret).items():
            if context != "bare" or not key_type.needs_name:
                error = refuse(make_run(settings=value))
                assert error.code == "GATE-05", context
                assert secret[-14:-4] not in f"{error} {error.next_step} {error.describe()}"


NAMED: list[Any] = [
    {"logger.wandb.key": COMMIT},
    {"wandb": COMMIT},
    {"wandbKey": COMMIT},
    {"WANDB_KEY_PROD": COMMIT},
    {"wandb_api_key": {"desc": None, "value": COMMIT}},
    {"api_keys": {"judge": COMMIT}},
    {"JUDGE_KEY": COMMIT},
    {"username": "lab", "key": make_word(32, HEX)},
    {"env": [{"Name": "WANDB_API_KEY", "Value": COMMIT}]},
    {"headers": [["X-Api-Key", COMMIT]]},
    {"AWS_SECRET_ACCESS_KEY": AWS_SECRET},
    {"SecretAccessKey": f"/{AWS_SECRET[1:]}"},
    {"spark.hadoop.fs.azure.account.key.lab.blob.core.windows.net": make_word(86) + "=="},
    {"token": f" {COMMIT}\n"},
    {"api_key": f"${{oc.env:WANDB_API_KEY,{COMMIT}}}"},
    {"auths": {"nvcr.io": {"auth": b64encode(b"lab:hunter22xyz").decode()}}},
    {"password": "$ecr3t!"},
    ["wandb", "login", COMMIT],
    f"wandb login --relogin {COMMIT}",
    f"wandb.login(key='{COMMIT}')",
    f"machine api.wandb.ai login user password {COMMIT}",
    f"os.environ['WANDB_API_KEY'] = '{COMMIT}'",
    f"{{'wandb': {{'key': '{COMMIT}'}}}}",
    f"wandb:\n  key: {COMMIT}\n",
    f"+logger.wandb.key={COMMIT}",
    f"export WANDB_API_KEY=${{WANDB_API_KEY:-{COMMIT}}}",
    f"aws configure set aws_secret_access_key {AWS_SECRET}",
    f"https://{COMMIT}@git.example/a.git",
    f"Authorization: token {COMMIT}",
    f"PRIVATE-TOKEN: {make_word(20)}",
    "docker login nvcr.io -u lab -p hunter22",
    "curl -u lab:hunter22 https://a.example",
    "PGPASSWORD=letmein psql",
    f"https://api.example/v1?key={COMMIT}&page=2",
    "glpat-aB-cD_ef-Gh_ij-kLm-n",
    {"account_key": f"/abc/{make_word(81)}=="},
    "postgresql://lab:12#abc@db.example",
    f"first line\\n{HF_TOKEN}",
    {"api_key_judge": COMMIT},
    {"AZURE_OPENAI_KEY_EASTUS": COMMIT},
    {"API_KEY_TOGETHER": make_word(64, HEX)},
    {"HF_TOKEN_ORG": make_word(34)},
    {"password_db": make_word(20)},
    {"wandb": {"api": COMMIT}},
    {"wandb_api_key": {"values": [COMMIT]}},
    {"wandb_api_key": {"default": COMMIT}},
    {"PINECONE_KEY": UUID},
    {"Key": "WANDB_API_KEY", "Value": COMMIT},
    f"train.py --wandb {COMMIT}",
    f"WANDB_API={COMMIT} train.py",
    f"train.py --wandb-key \\\n  {COMMIT}",
    f"--api-key\t{COMMIT}",
    f"API_KEY          = '{COMMIT}'",
    f"wandb login --host https://wandb.example {COMMIT}",
    ["wandb", "login", "--relogin", COMMIT],
    f"os.environ.setdefault('WANDB_API_KEY', '{COMMIT}')",
    f"api_key: str = '{COMMIT}'",
    f"<apiKey>{COMMIT}</apiKey>",
    f"- name: WANDB_API_KEY\n  value: {COMMIT}",
    f"https://discord.com/api/webhooks/1029384756/{make_word(68)}",
    f"https://api.telegram.org/bot1029384756:AA{make_word(33)}/send",
    "rpa_" + make_word(46),
    "tvly-" + make_word(32),
    {"db_pw": make_word(12)},
    {"tracker_pw": make_word(20)},
    f"DB_PW={make_word(12)}",
    {"token_hf": make_word(34)},
    f"--token-hf {make_word(34)}",
    {"password_db": f"{make_word(5)}!{make_word(6)}"},
    {"password_lab": make_word(12)},
    "fw_" + make_word(24),
    "csk-" + make_word(48).lower(),
    f"jina_{make_word(32, HEX)}{make_word(28)}",
]
ORDINARY: list[Any] = [
    "runs/hf_checkpoint100000",
    "hf_LlamaForCausalLMWithValueHead",
    f"hf_{COMMIT}",
    "hf_20260102030405060708",
    "Use authorization: research purposes only",
    "Authorization: Basic authentication is required",
    "hf_" + "x" * 34,
    "lora_r8_alpha16_dropout005_lr2e4_bs128_seed42",
    "sk-proj-your-key-goes-here",
    "password: forgotten",
    COMMIT,
    UUID,
    f"local-{COMMIT}abcd",
    f"git checkout {COMMIT}",
    "postgresql://user:password@localhost/db",
    "http://host:8080/a@b",
    "Authorization: Bearer $HF_TOKEN",
    "--token ${HF_TOKEN} --max-tokens 4096",
    "docker login -u lab -p $PASSWORD",
    "models/MetaLlamaInstruct/checkpoint/final",
    "the secret is xformers-memory-efficient",
    "AKIA" + "IOSFODNN7EXAMPLE",
    {"key": "text"},
    {"revision": COMMIT},
    {"wandb": {"id": "ab12cd34", "commit": COMMIT}},
    {"wandb_run_id": UUID},
    {"cache_key": COMMIT},
    {"cache": {"key": COMMIT}},
    {"key": make_word(64, HEX)},
    {"key": UUID},
    {"metric_key": "gsm8k_cot_llama3_8b_instruct"},
    {"eos_token": "<|reserved_special_token_250|>"},
    {"credentials": {"private_key_id": COMMIT, "client_id": UUID}},
    {"credentials": "keys/lab-3f2a9c1b7d8e.json"},
    {"api_key": "YOUR_OPENAI_API_KEY"},
    {"api_key": "${oc.env:WANDB_API_KEY}"},
    {"api_key": "EMPTY"},
    {"secret": "mlflow-s3-creds"},
    {"PWD": "/home/lab/run-20260102_030405-ab12cd34"},
    {"openai": "gpt-4o-2024-08-06"},
    {"ignore_keys": ["past_key_values"]},
    ["password", "username"],
    ["--use-auth-token", "--output-dir=a1b2c3d4e5f6g7h8"],
    {"PWD": "/data1/lab"},
    {"PWD": "/p/scratch/lab"},
    "PWD=/Volumes/SSD/lab train.py",
    {"GPG_KEY": COMMIT.upper()},
    {"comet_experiment_key": make_word(32, HEX)},
    {"dataset_key": make_word(32, HEX)},
    {"api_key_sha256": COMMIT},
    {"api_key_id": UUID},
    "columns = ['password', 'username']",
    "['--ask-password', '--verbose']",
    f"--wandb-commit {COMMIT}",
    "password: str = None",
    {"cls_pw": "0.631"},
    "obj_pw=0.911",
    f"fw_{COMMIT}",
    {"password_db": "${DB_PASSWORD}"},
    {"password_policy": "at-least-12-letters"},
    {"token_hf": "<your token>"},
    "jina_embeddings_v3_retrievalQuery_MatryoshkaLoss_1024_final_run",
    "fw_LlamaForCausalLMWithValueHead",
]


@pytest.mark.parametrize("value", NAMED, ids=lambda value: str(value)[:30])
def test_secret_is_recognised_by_its_context(value: object) -> None:
    assert len(list(search({"settings": value}))) == 1


@pytest.mark.parametrize("value", ORDINARY, ids=lambda value: str(value)[:30])
def test_ordinary_value_passes(value: object) -> None:
    assert list(search({"settings": value})) == []


def test_waiver_covers_one_value_in_one_field() -> None:
    statement = make_run(key=COMMIT)
    error = refuse(statement)
    (waiver,) = list_waivers(error)
    assert f"--waive {waiver}" in error.next_step
    assert error.describe()[0]["waiver"] == waiver
    gate = Gate()
    gate.check([encode_statement(statement), encode_statement(make_run(1, key=COMMIT))], [waiver])
    assert gate.find_faults([encode_statement(statement)]), "the waiver is not remembered"
    for other in (make_run(key=make_word(40, HEX, seed=2)), make_run(api_key=COMMIT), make_run(key=COMMIT, a=HF_TOKEN)):
        assert len(refuse(other, waiver).faults) == 1


@pytest.mark.parametrize(
    "text",
    [f"KEY={COMMIT} train {HF_TOKEN} {GROQ_KEY}", json.dumps({"a": HF_TOKEN, "b": GROQ_KEY, "wandb": COMMIT})],
    ids=["command", "JSON"],
)
def test_each_secret_in_one_text_needs_its_own_waiver(text: str) -> None:
    statement = make_run(note=text)
    first, *others = list_waivers(refuse(statement))
    assert len(others) == 2
    assert list_waivers(refuse(statement, first)) == others
    Gate().check([encode_statement(statement)], [first, *others])


def test_waivers_of_a_typo_and_of_a_secret_are_independent() -> None:
    statement = make_faulty()["GATE-04"]
    statement["predicate"]["started"] = HF_TOKEN
    error = refuse(statement)
    assert HF_TOKEN[3:9] not in error.fact
    waivers = {fault.code: fault.waiver for fault in error.faults}
    assert [fault.code for fault in refuse(statement, waivers["GATE-05"]).faults] == ["GATE-04", "GATE-01"]
    assert [fault.code for fault in refuse(statement, waivers["GATE-04"]).faults] == ["GATE-05", "GATE-01"]


def test_malformed_waiver_is_refused_and_not_quoted() -> None:
    assert read_waivers("a" * 12) == read_waivers(["a" * 12]) < read_waivers(f"{'a' * 12},{'b' * 12}")
    for given in (HF_TOKEN, "", "all", [f"{number:012x}" for number in range(WAIVERS_MAX + 1)]):
        with pytest.raises(ProtocolError, match="GATE-06") as refusal:
            read_waivers(given)
        assert HF_TOKEN not in str(refusal.value)
