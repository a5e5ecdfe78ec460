"""Commands that must work on the stored samples.

A line has the exit code, a saved context in brackets if the command needs one, and the command.
"""

from __future__ import annotations

import re
from pathlib import Path

from support.command_line import Outcome
from surface import stored_operator
from surface.stored_operator import LAB_NODE, OPERATOR, run_as_operator
from surface.stored_user import (
    LOG,
    MEMBER,
    MONITOR,
    OFFLINE,
    POLICY,
    PUBLISHER,
    QUESTION,
    REPLAY,
    WATERMARK_TEST,
    StoredUser,
)

TRUST = stored_operator.NETWORK_POLICY
VALIDATOR = "--node network/institute-de.example/config.toml"
ANY = "any=sha256:" + "ab" * 32
EVALUATION = f"attest evaluation --subject {ANY} --metric accuracy --value 0.9 --dataset {ANY} --harness {ANY}"
TEXT_WATERMARK_TEST = (
    "watermark test watermark/lab-2.table --case watermark/case --log watermark/log --policy first.policy "
    "--suspects watermark/suspects"
)

_ON_DEMO = f"""
    0 audit --log replica {TRUST}
    3 audit --log replica
    2 audit --log nothing
    0 audit --log mirror {TRUST} --against replica --since public.bundle --evidence-out made
    0 audit --log mirror {TRUST} --state made/state --log-only
    0 verify public.bundle {TRUST}
    0 verify opened.bundle {TRUST}
    0 verify transparent.cose {TRUST} --keys network/receipt-keys
    1 verify network/policy {TRUST}
    0 log compare replica mirror {TRUST}
    0 log search training/digits.safetensors --log replica {TRUST} --proofs made/found
    3 model assess training/digits.safetensors --log mirror {TRUST} --profile eu-gpai --proofs made/assessed
    0 model lineage training/digits.safetensors --log mirror {TRUST}
    0 log report --log replica {TRUST} --policy-source letter --question What? --bundle made/report.zip -o made/report
    0 log report --replay made/report.zip -o made/again.json
    0 log report --new-keys made/keys
    0 log report --replay made/report.zip -o made/signed.json --sign-key made/keys
    0 log report --verify made/signed.json
    0 log prove {{release}} --log mirror -o made/bundle
    0 log prove {{release}} --log mirror -o made/tlog-proof --format tlog-proof --leaf made/leaf
    0 log policy show {TRUST}
    0 log policy receipt-keys --log replica {TRUST}
    0 node backup made/copy {LAB_NODE}
    0 node backup made/full --full {LAB_NODE}
    0 log mirror export made/mirror --log replica {TRUST}
    0 log mirror sync made/mirror --log mirror
    0 node keys receipt {LAB_NODE}
    0 network testnet new made/network
    0 attest model training/digits.safetensors --name digits --manifest made/manifest --tensors made/tensors
    0 attest dataset training/test.csv --source public-dataset --index made/index --name test
    0 attest run training/digits.journal
    0 {EVALUATION} --assurance-level self-reported
    1 model diff training/states/step-000000.safetensors training/digits.safetensors
    0 model prove training/digits.safetensors hidden.weight -o made/tensor.proof
    0 verify made/tensor.proof --statement training/statements/13-model.json
    0 verify training/digits.journal
    0 vault seal secret.json --vault vault -o made/item
    0 vault decrypt disclosure --key auditor.key {TRUST}
    0 vault originals add secret.json --store originals
    0 vault originals verify --store originals
    0 attest import secret.json
"""
_ON_DETECTION = f"""
    0 audit --log changed --policy policy
    0 audit --log site --policy first.policy
    0 log mirror check --log site --policy policy
    0 log policy update --policy first.policy --log site -o made/policy
    0 node archive archive --below 0 {VALIDATOR}
    0 verify unnamed.bundle --policy policy
    0 dataset prove ours.jsonl.records --value none --any-form -o made/record.proof
    0 verify made/record.proof --value none --statement case/ours.json
    0 dataset prove ours.jsonl.records --question question.txt -o made/answer
    0 log list --log site --policy policy --type search-index
    0 log search owner.safetensors --log site --policy policy
    0 network change show rules.change
    0 model match suspect.safetensors --log site --policy policy --examiner House
    0 attest fingerprint owner.safetensors
    0 watermark precheck watermark/lab-2.table --key watermark/coins.key
    0 {TEXT_WATERMARK_TEST}
    0 dataset overlap verify overlap.questions overlap.answers --case case
    0 dataset overlap count ours.jsonl --index theirs.jsonl.records.overlap
    0 attest dataset table.csv --source public-dataset --decimal , --index made/index
    0 help errors EXTRA-01
"""
_ON_PUBLISHING = f"""
    0 verify tuned {MEMBER} {OFFLINE}
    0 verify tuned {MEMBER} {LOG} --require run --name tuned@1 --license Apache-2.0 --license MIT
    0 verify tuned {MEMBER} {OFFLINE} --weights-only
    1 verify tuned {MEMBER} {OFFLINE} --require evaluation --require replay --name other --license MIT
    1 verify tuned --publisher lab-2.example {OFFLINE}
    1 verify base --proof tuned/glasslog.proof {MEMBER} {OFFLINE}
    1 verify tuned --proof article.txt {MEMBER} {OFFLINE}
    2 verify master {MEMBER} {OFFLINE}
    1 verify master {MEMBER} {LOG}
    1 verify retired --publisher lab-2.example {LOG}
    0 verify sponsored --publisher {PUBLISHER} {OFFLINE}
    0 verify sponsored --publisher {PUBLISHER} {LOG}
    0 verify publisher.bundle {POLICY}
    0 verify publisher.bundle {LOG}
    0 verify glasslog-records/tune.journal
    0 verify glasslog-records/tune.journal --step 3
    0 verify answer.txt {QUESTION}
    0 audit {LOG} --since tuned/glasslog.proof
    0 model assess tuned {LOG}
    0 model assess sponsored --publisher {PUBLISHER} {LOG}
    1 model assess retired {LOG}
    0 model assess ../training/digits.safetensors {MEMBER} {LOG}
    0 model lineage tuned {LOG}
    0 model lineage sponsored --publisher {PUBLISHER} {LOG}
    0 model lineage retired {LOG}
    4 model match tuned {LOG} --examiner House
    1 model diff base tuned
    0 log list {LOG} --author {PUBLISHER}
    0 log search sponsored {LOG}
    0 log search --name tuned {LOG}
    5 {MONITOR} --state made/monitor
    5 {MONITOR} --state made/more --depends-on lab-2.example=name:nobody --own name:retired --own leaked
    5 {MONITOR} --state made/publisher --me {PUBLISHER}
    0 monitor --state made/quiet --depends-on tuned/glasslog.proof --once --max-age 1e10 {LOG}
    3 monitor --state made/stale --depends-on tuned/glasslog.proof --once --max-age 1 {LOG}
    75 monitor --state made/failing --me lab-1.example --once --max-age 1e10 --exec false {LOG}
    3 monitor --state made/unreadable --me lab-1.example --once --log nothing {POLICY}
    0 dataset ask {QUESTION} -o made/question.txt
    0 dataset prove news.jsonl.records --question question.txt -o made/answer.txt
    0 {REPLAY}
    0 watermark excerpt master -o made/excerpt
    0 watermark measure leaked --master made/excerpt -o made/residuals
    0 watermark precheck leaked.residuals --vault vault
    0 watermark reveal {{copy}} --vault vault -o made/case {LOG}
    0 {WATERMARK_TEST}
    0 context add spare --log ../mirror {POLICY}
    0 context use spare
    0 context list
    0 [acme] context show
    0 context show lab
    0 context remove spare
    0 node token list --node ../network/lab-1.example/config.toml
"""
_ON_SINGLE_OPERATOR = f"""
    0 [{OPERATOR}] publish models/next --name current@3 --no-run {stored_operator.PUBLISH}
    0 [{OPERATOR}] pin models/unlisted --source oci://registry.example/unlisted
    1 [{OPERATOR}] pin models/unsafe --source oci://registry.example/renamed
    0 [{OPERATOR}] pin models/without-root-unsafe --source oci://registry.example/without-root-unsafe --again
    0 [{OPERATOR}] withdraw hf://org/base --reason safety --yes
    0 [{OPERATOR}] withdraw current@2 --reason superseded --superseded-by current@3 --yes
    0 [{OPERATOR}] log mirror export mirror
    0 [{OPERATOR}] init other.example --folder other-log
"""
_LINE = re.compile(r"(\d+) (?:\[(\S+)\] )?(.+)")

Outcomes = dict[str, Outcome]


def run_commands(folder: Path, lines: str, **words: object) -> Outcomes:
    """Run each line's command with ``--json``, check its exit code, and return the outcomes by command."""
    (folder / "made").mkdir(exist_ok=True)
    outcomes = Outcomes()
    for line in lines.strip().splitlines():
        status, context, command = _LINE.fullmatch(line.strip()).groups("none")
        command = command.format(**words)
        outcomes[command] = run_as_operator(folder, f"{command} --json", context=context, status=int(status))
    return outcomes


def run_on_demo(folder: Path, release_index: int) -> Outcomes:
    """Use the demo's stopped network, its training run and its users' files."""
    return run_commands(folder, _ON_DEMO, release=release_index)


def run_on_detection(folder: Path) -> Outcomes:
    """Use the reconfigured log, and the files of fingerprints, watermarks and overlap tests."""
    return run_commands(folder, _ON_DETECTION)


def run_on_publishing(user: StoredUser) -> Outcomes:
    """Use a user's published models, records and contexts, without a network."""
    screened = user.ask("watermark precheck leaked.residuals --vault vault")
    return run_commands(user.folder, _ON_PUBLISHING, copy=screened["copies"][0]["id"])


def run_on_single_operator(folder: Path) -> Outcomes:
    """Publish, pin and withdraw in a single operator's log, and update its mirror."""
    return run_commands(folder, _ON_SINGLE_OPERATOR)
