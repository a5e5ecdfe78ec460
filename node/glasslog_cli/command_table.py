"""The command tree (specs/reference/command-line.md).

Other packages add commands through the entry-point group ``glasslog.commands``: each entry point is a table like
``COMMANDS``. Entry points are slow to read, so they are read only for help, completion and unknown words.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import NamedTuple

type Words = Mapping[str, tuple[str, str | Words]]
"""A command table: each word maps to a summary and either ``module:function`` (default: ``command``) or a subtable."""

ENTRY_POINTS = "glasslog.commands"
COMMANDS: Words = {
    "demo": ("Watch a network of validators and labs on this machine.", ".demo.command:command"),
    "init": ("Start a log of your own.", ".init:command"),
    "context": (
        "Choose your node, log and trust policy.",
        {
            "add": ("Save a node, log and trust policy under a name.", ".context:add"),
            "use": ("Make a context the current one.", ".context:use"),
            "list": ("List your contexts.", ".context:list_contexts"),
            "show": ("Show the settings in effect and their sources.", ".context:show"),
            "remove": ("Delete a context.", ".context:remove"),
        },
    ),
    "record": ("Record a training run.", ".record:record"),
    "publish": ("Publish a model with its lineage.", ".publish.model_release:command"),
    "pin": ("Log the files of somebody else's model.", ".pin:command"),
    "withdraw": ("Withdraw one of your releases, pins or datasets.", ".withdraw:command"),
    "attest": (
        "Create single attestations; import and export.",
        {
            "model": ("Attest a model's tensors and files by digest.", ".attest.model:attest_model"),
            "dataset": (
                "Attest a dataset by a Merkle root over its records.",
                ".attest.dataset:attest_dataset",
            ),
            "run": ("Attest a training run from its journal.", ".attest.run:attest_run"),
            "segment": (
                "Attest a range of training steps by hand.",
                ".attest.generated_commands:attest_training_segment",
            ),
            "threshold": (
                "Pre-register the pass threshold of an evaluation.",
                ".attest.generated_commands:attest_evaluation_bar",
            ),
            "evaluation": ("Attest an evaluation result.", ".attest.generated_commands:attest_evaluation"),
            "release": ("Attest that a model is placed on the market.", ".attest.generated_commands:attest_release"),
            "usage": (
                "Attest how much of an API was used, and under which contract.",
                ".attest.generated_commands:attest_api_usage",
            ),
            "rights": ("Attest a licence or another legal basis.", ".attest.generated_commands:attest_rights"),
            "author": ("Attest which organisation you are.", ".attest.generated_commands:attest_author"),
            "content-summary": (
                "Attest the EU AI Act's summary of training content.",
                ".attest.generated_commands:attest_content_summary",
            ),
            "replay": ("Attest the result of replaying a training run.", ".attest.generated_commands:attest_replay"),
            "finding": (
                "Attest the result of examining a suspect model or dataset.",
                ".attest.generated_commands:attest_finding",
            ),
            "fingerprint": (
                "Attest a weight fingerprint, which also matches modified copies.",
                ".attest.fingerprint:attest_fingerprint",
            ),
            "withdrawal": ("Withdraw an earlier attestation.", ".attest.generated_commands:attest_withdrawal"),
            "audit-report": (
                "Attest the result of an audit of the log.",
                ".attest.generated_commands:attest_audit_report",
            ),
            "compromise-notice": ("Report a compromised key.", ".attest.generated_commands:attest_compromise_notice"),
            "import": (
                "Convert model cards, SBOMs and experiment logs to attestations.",
                ".attest.import_formats:import_",
            ),
            "export": ("Convert attestations to CycloneDX, SPDX and other formats.", ".attest.export_formats:export"),
        },
    ),
    "vault": (
        "Commitments and selective disclosure.",
        {
            "new": ("Create an empty vault.", ".vault:new_vault"),
            "list": ("List a vault's entries, including erased ones.", ".vault:list_vault"),
            "seal": ("Commit to an attestation and keep its content in the vault.", ".vault:seal"),
            "reveal": ("Write the opening that reveals a commitment's content.", ".vault:reveal"),
            "keygen": ("Create a key pair for an auditor or custodian.", ".vault:keygen"),
            "disclose": ("Encrypt a commitment's opening to one auditor.", ".vault:disclose"),
            "decrypt": ("Decrypt and verify a disclosure.", ".vault:decrypt"),
            "erase": ("Destroy a committed entry's key and content.", ".vault:erase"),
            "heartbeat": ("Commit one entry per period, to hide when you are active.", ".vault:heartbeat"),
            "threshold": (
                "Keep an evaluation threshold secret until a set date.",
                {
                    "announce": (
                        "Announce a hidden threshold and when you will reveal it.",
                        ".vault:announce_threshold",
                    ),
                    "reveal": ("Publish a hidden threshold.", ".vault:reveal_threshold"),
                },
            ),
            "escrow": (
                "Share a vault's key among custodians.",
                {
                    "split": ("Split a key into shares.", ".vault:escrow_split"),
                    "decrypt": ("Decrypt one custodian's share.", ".vault:escrow_decrypt"),
                    "combine": ("Restore a key from its shares.", ".vault:escrow_combine"),
                },
            ),
            "originals": (
                "Store original documents outside the log, by digest.",
                {
                    "add": ("Store originals.", ".vault:add_originals"),
                    "verify": ("Verify every stored original against its digest.", ".vault:check_originals"),
                    "erase": ("Delete an original and keep its digest.", ".vault:delete_original"),
                },
            ),
        },
    ),
    "publisher": (
        "Publish through a sponsor, without a node.",
        {
            "new": ("Create a publisher's keys and its admission request.", ".publisher.own_keys:new"),
            "status": ("Check your names, keys and attestations in the log.", ".publisher.own_keys:status"),
            "keys": ("List, add, rotate or revoke your signing keys.", ".publisher.own_keys:keys"),
            "import": ("Set up another machine or a CI job with its key.", ".publisher.own_keys:import_key"),
            "join": ("Move to another sponsor, keeping your ID and history.", ".publisher.own_keys:join"),
            "admit": ("Admit a publisher, as its sponsor.", ".publisher.sponsor:admit"),
            "suspend": ("Suspend a name that you sponsor.", ".publisher.sponsor:suspend"),
            "resume": ("End a suspension.", ".publisher.sponsor:resume"),
            "quota": ("Change the daily quota of a name that you sponsor.", ".publisher.sponsor:set_quota"),
        },
    ),
    "verify": ("Verify a model, or any proof.", ".verify.any_proof:command"),
    "audit": ("Verify a whole copy of the log.", ".audit.command:command"),
    "replay": ("Re-run part of a training run.", ".replay:replay"),
    "monitor": ("Watch the log for what concerns you.", ".monitor:command"),
    "model": (
        "Assess, match and compare models.",
        {
            "assess": (
                "Say whether a log has anything against a model.",
                ".model.assess:assess_model",
            ),
            "lineage": (
                "Show a model's provenance as text, SVG or PROV-JSON.",
                ".model.lineage:show_lineage",
            ),
            "match": (
                "Match a model against the weight fingerprints in a log.",
                ".model.match:match_model",
            ),
            "diff": ("Compare two models tensor by tensor.", ".model.diff:diff"),
            "prove": ("Prove that a tensor is part of a model.", ".model.prove:prove_tensor"),
        },
    ),
    "dataset": (
        "Inclusion proofs and overlap.",
        {
            "prove": ("Prove that a record is, or is not, in a dataset.", ".dataset.prove:prove_record"),
            "ask": ("Write a question whether a text is in a dataset.", ".dataset.ask:write_question"),
            "overlap": (
                "Estimate how much of one dataset is in another.",
                {
                    "challenge": (
                        "Sample queries from the dataset that you are looking for.",
                        ".dataset.overlap:write_challenge",
                    ),
                    "respond": (
                        "Answer the queries from the other dataset's index, with proofs.",
                        ".dataset.overlap:respond",
                    ),
                    "verify": (
                        "Verify the response offline and estimate the overlap.",
                        ".dataset.overlap:verify",
                    ),
                    "count": ("Look up a local sample in an overlap index.", ".dataset.overlap:count"),
                },
            ),
        },
    ),
    "watermark": (
        "Detect distillation and trace leaked weights with watermarks.",
        {
            "init": (
                "Commit to a secret and a test plan, and create the serving key.",
                ".watermark.init_key:init",
            ),
            "evaluate": (
                "Measure how the watermark affects output quality.",
                ".watermark.apply_key:evaluate",
            ),
            "apply": ("Watermark labels or dataset records.", ".watermark.apply_key:apply"),
            "copy": (
                "Make a copy of a model for each recipient, with its own watermark.",
                ".watermark.mark_copy:make_copies",
            ),
            "receipt": ("Confirm that you received a copy.", ".watermark.mark_copy:sign_receipt"),
            "excerpt": (
                "Write the part of an unmarked model that an examiner needs.",
                ".watermark.mark_copy:make_excerpt",
            ),
            "measure": (
                "Measure a suspect model without the secret.",
                ".watermark.measure_suspect:measure",
            ),
            "precheck": (
                "Check a measurement for your watermark locally.",
                ".watermark.detect_with_key:precheck",
            ),
            "reveal": (
                "Reveal the secret, as a case file for the examiner.",
                ".watermark.detect_with_key:reveal",
            ),
            "test": (
                "Test a measurement against the revealed secret.",
                ".watermark.detect_with_key:run_test",
            ),
            "commit-day": (
                "Commit to the outputs that you served on one day.",
                ".watermark.detect_without_key:commit_day",
            ),
            "test-keyless": (
                "Compare a suspect with your logged outputs; gives a lead at best.",
                ".watermark.detect_without_key:run_keyless_test",
            ),
        },
    ),
    "log": (
        "Search, list, submit, prove, mirror, report.",
        {
            "search": ("Find all attestations about a model or digest.", ".log.search:command"),
            "list": ("List entries by author, date and type.", ".log.list_entries:command"),
            "register": ("Write all releases, datasets and withdrawals as tables.", ".log.register:command"),
            "submit": ("Submit attestations to your node.", ".log.submit:command"),
            "prove": ("Fetch the inclusion proof of an entry.", ".log.prove:command"),
            "receipt": ("Collect the validators' SCITT receipts for an entry.", ".log.receipt:command"),
            "compare": ("Compare copies of a log to detect a fork.", ".log.compare_copies:command"),
            "report": ("Write, verify or reproduce an audit report.", ".log.audit_report:command"),
            "mirror": (
                "Keep a static copy of the log that any web server can serve.",
                {
                    "export": ("Write a node's published log as static files.", ".log.mirror:export"),
                    "sync": ("Update a mirror from another copy of the log.", ".log.mirror:sync"),
                    "check": (
                        "Rebuild a mirror's explorer and search index, and compare.",
                        ".log.mirror:check",
                    ),
                },
            ),
            "witness": (
                "Use cosignatures from independent witnesses.",
                {
                    "feed": (
                        "Send checkpoints to witnesses and store their cosignatures.",
                        ".log.witness:feed",
                    ),
                    "check": (
                        "Verify a witnessed checkpoint against a trust policy.",
                        ".log.witness:check",
                    ),
                    "policy": ("Print a trust policy that also requires witnesses.", ".log.witness:policy"),
                },
            ),
            "policy": (
                "Inspect, export and update trust policies.",
                {
                    "show": (
                        "Show a trust policy's validators, keys and quorum.",
                        ".log.trust_policy:show",
                    ),
                    "export": (
                        "Print a trust policy in the format that other C2SP tools read.",
                        ".log.trust_policy:export_policy",
                    ),
                    "update": (
                        "Update a trust policy to the log's latest epoch.",
                        ".log.trust_policy:update",
                    ),
                    "receipt-keys": (
                        "Collect the receipt keys that validators declared in the log.",
                        ".log.receipt_keys:collect_receipt_keys",
                    ),
                },
            ),
        },
    ),
    "node": (
        "Run and repair a node.",
        {
            "init": ("Write a new node's configuration, token and trust policy.", ".node.init:init"),
            "check": ("Check keys, ports, clock, disk and peers.", ".node.run_and_check:check"),
            "run": ("Run a node in the foreground.", ".node.run_and_check:run"),
            "status": ("Show a node's state, and why it is not finalizing.", ".node.status:command"),
            "ready": ("Exit with 0 only if a node is ready: a health check.", ".node.ready:command"),
            "serve-public": (
                "Serve a node's log read-only, in a separate process.",
                ".node.run_and_check:serve_public",
            ),
            "beacon": ("Publish randomness beacon values for others' tests.", ".node.beacon:attest_beacon"),
            "backup": ("Back up a node's store, even while the node runs.", ".node.backup_and_archive:backup"),
            "restore": ("Restore a lost store from a backup, node or mirror.", ".node.restore:restore"),
            "recover": ("Show the progress of recovery after lost state.", ".node.status:recover"),
            "archive": ("Move old entries to cheaper storage.", ".node.backup_and_archive:archive"),
            "withhold": ("Obey an order to stop storing and serving one entry.", ".node.withhold:withhold"),
            "token": (
                "Manage a node's named API tokens.",
                {
                    "add": ("Create a token with scopes, an expiry and a rate limit.", ".node.tokens:add"),
                    "revoke": ("Revoke a token, without a restart.", ".node.tokens:revoke"),
                    "list": ("List the tokens and their scopes.", ".node.tokens:list_all"),
                },
            ),
            "keys": (
                "Manage a node's keys.",
                {
                    "encrypt": ("Encrypt a key folder with a passphrase.", ".node.keys:encrypt_keys"),
                    "receipt": ("Show, create, rotate or declare the receipt key.", ".node.keys:manage_receipt_key"),
                },
            ),
        },
    ),
    "network": (
        "Create and reconfigure a network.",
        {
            "testnet": (
                "Run a trial network on one machine.",
                {
                    "new": (
                        "Create a testnet's keys, genesis, trust policy and configurations.",
                        ".network.testnet:new",
                    ),
                    "up": ("Run a testnet until Ctrl-C.", ".network.testnet:up"),
                },
            ),
            "member": (
                "Become a member of a network.",
                {
                    "new": (
                        "Create a member's keys, and a card to send to the other members.",
                        ".network.member:new_member",
                    ),
                },
            ),
            "genesis": (
                "Bootstrap a network with other members.",
                {
                    "create": ("Create the genesis from all members' cards.", ".network.genesis:create_genesis"),
                    "sign": ("Sign the genesis as a founder, offline.", ".network.genesis:sign_as_founder"),
                },
            ),
            "change": (
                "Reconfigure or repair a network.",
                {
                    "propose": (
                        "Create a reconfiguration, or merge parts that others sent.",
                        ".network.propose_change:propose",
                    ),
                    "show": ("Describe a reconfiguration.", ".network.review_change:show"),
                    "check": ("Check with your node that a reconfiguration is ready.", ".network.check_change:check"),
                    "close": ("Make your validator close the current epoch.", ".network.epoch_transition:close"),
                    "approve": (
                        "Approve a reconfiguration with your governance key.",
                        ".network.review_change:approve",
                    ),
                    "apply": ("Make your node apply an approved reconfiguration.", ".network.epoch_transition:apply"),
                    "status": ("Show the progress of the epoch transition.", ".network.check_change:status"),
                },
            ),
        },
    ),
    "bench": (
        "Measure speed and detection accuracy.",
        {
            "load": ("Measure throughput and latency of a local network.", ".bench.throughput:load"),
            "wan": ("Measure catch-up, audits and latency over long distances.", ".bench.wan:command"),
            "compare": ("Measure each performance goal against its baseline.", ".bench.compare:command"),
            "audit": ("Measure the audit of a log with a million attestations.", ".bench.throughput:audit"),
            "publishers": ("Measure audits of a log with many publishers.", ".bench.throughput:publishers"),
            "overlap": ("Measure the accuracy of dataset overlap estimates.", ".bench.detection:bench_overlap"),
            "fingerprint": (
                "Measure false and true match rates of weight fingerprints.",
                ".bench.detection:bench_fingerprint",
            ),
            "watermark": (
                "Train small student models and measure watermark detection.",
                ".bench.detection:bench_watermark",
            ),
        },
    ),
    "completion": ("Print a completion script for bash, zsh or fish.", ".completion:command"),
    "help": (
        "Explain a command, exit codes, environment variables or errors.",
        {
            "exit-codes": ("List the exit codes.", ".help_topics:show_exit_codes"),
            "environment": ("List the environment variables.", ".help_topics:show_environment"),
            "errors": ("Explain an error code.", ".help_topics:explain_error"),
        },
    ),
}
SECTIONS = {
    "Get started": ("demo", "context"),
    "Run a validator": ("node", "network"),
    "Submit as a lab": ("record", "publish", "attest", "withdraw", "vault", "publisher"),
    "Audit and investigate": ("audit", "log", "monitor", "model", "replay", "dataset", "watermark"),
    "Load only approved models": ("init", "pin", "verify"),
}
"""The headings of ``glasslog --help``. All other commands follow under "More"."""


class Entry(NamedTuple):
    """A command or a group in the tree. ``name`` has all its words; a group has no ``target``."""

    name: str
    summary: str
    target: str
    children: dict[str, Entry]

    def find(self, word: str) -> Entry | None:
        """Return the subcommand with this name. At the root, other packages are searched last."""
        if not self.name and word not in self.children:
            return self.list_children().get(word)
        return self.children.get(word)

    def descend(self, words: Sequence[str]) -> tuple[Entry, Sequence[str]]:
        """Return the deepest command or group that the leading words name, and the remaining words."""
        child = self.find(words[0]) if words else None
        return (self, words) if child is None else child.descend(words[1:])

    def list_children(self) -> Mapping[str, Entry]:
        """Return the subcommands.

        At the root these include other packages' commands, which never replace ours.
        """
        if self.name:
            return self.children
        from importlib.metadata import entry_points

        added: dict[str, Entry] = {}
        for point in sorted(entry_points(group=ENTRY_POINTS), key=lambda point: point.name):
            added |= _make_entries(point.load(), "")
        return self.children | {word: entry for word, entry in added.items() if word not in self.children}

    def list_descendants(self) -> list[Entry]:
        """Return all groups and commands below this entry, in the order of the table."""
        return [entry for child in self.list_children().values() for entry in (child, *child.list_descendants())]


def _make_entries(table: Words, group: str) -> dict[str, Entry]:
    entries: dict[str, Entry] = {}
    for word, (summary, content) in table.items():
        name = f"{group} {word}".strip()
        target, children = (content, {}) if isinstance(content, str) else ("", _make_entries(content, name))
        entries[word] = Entry(name, summary, target, children)
    return entries


def build_tree() -> Entry:
    """Return the root of the command tree."""
    summary = "A shared, tamper-evident record of where AI models come from, kept by regulators and labs."
    return Entry("", summary, "", _make_entries(COMMANDS, ""))
