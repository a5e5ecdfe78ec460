"""The table of commands, and how one is found: by name, imported when it is called and not before.

``glasslog verify`` must start where only the base package is installed, and fast: nothing here may import trio,
libp2p, httpx, pydantic or structlog. A test holds it to that.

Other packages add words through the entry-point group ``glasslog.commands``: each entry point is a table like
``COMMANDS``. It is looked at for ``--help`` and for words that are not ours.
"""

from __future__ import annotations

from collections.abc import Mapping
from importlib import import_module
from types import MappingProxyType
from typing import Any, TypeAlias

import typer
from typer.core import TyperCommand, TyperGroup

from glasslog_cli.plain_values import read_plainly

Words: TypeAlias = "Mapping[str, tuple[str, str | Words]]"
"""By word: its help, and ``module:function`` (``command`` where none is named), or a table, which makes it a group."""

COMMANDS: Words = {
    "demo": ("Watch a lab train a model and a network log it.", ".trials.demo"),
    "context": (
        "Choose your node, log and trust policy once.",
        {
            "add": ("Save a node, log and trust policy under a name.", ".context:add"),
            "use": ("Make a context the current one.", ".context:use"),
            "list": ("List your contexts.", ".context:list_contexts"),
            "show": ("Show the settings in effect, and where each comes from.", ".context:show"),
            "remove": ("Delete a context.", ".context:remove"),
        },
    ),
    "testnet": (
        "A network on one machine, for trying things out.",
        {
            "new": ("Make a network's keys, genesis, policy and configurations.", ".trials.testnet:new"),
            "up": ("Run it until Ctrl-C.", ".trials.testnet:up"),
        },
    ),
    "member": (
        "Become a member of a network.",
        {"new": ("Make keys at home, and a card for the others.", ".node.founding:new_member")},
    ),
    "network": (
        "Found a network with others, and change it.",
        {
            "found": ("Make the genesis from the cards of all members.", ".node.founding:found"),
            "sign": ("Sign the genesis, offline, as one of its founders.", ".node.founding:sign"),
            "change": (
                "The one way to change a network, or to repair it.",
                {
                    "propose": ("Make a change, or join what others sent.", ".network.proposing:propose"),
                    "show": ("Say in words what a change does.", ".network.showing:show"),
                    "check": ("Ask your node whether a change is ready.", ".network.checking:check"),
                    "close": ("Let your validator end the epoch.", ".network.closing:close"),
                    "approve": ("Approve a change with your governance key.", ".network.approving:approve"),
                    "apply": ("Let your node apply an approved change.", ".network.closing:apply"),
                    "status": ("Show who follows, and how far the epoch's end is.", ".network.checking:status"),
                },
            ),
        },
    ),
    "node": (
        "Run a node.",
        {
            "init": ("Write a new node's configuration, token and policy.", ".node.founding:init"),
            "check": ("Look at keys, ports, clock, disk and peers; change nothing.", ".node.check"),
            "move-governance-key": (
                "Take a governance key out of a node's folder.",
                ".node.founding:move_key",
            ),
            "run": ("Run one node in the foreground.", ".node.run:run"),
            "serve-public": ("Serve a node's replica read-only, in its own process.", ".node.run:serve_public"),
            "receipt-key": ("Show, make, replace or declare a node's receipt key.", ".node.receipt_key:keep"),
            "restore": ("Put a copy in the place of a lost store.", ".node.restore"),
            "recover": ("After lost state: who has answered, and what is waited for.", ".node.recover"),
            "archive": ("Move old entries to cheaper storage.", ".node.archive"),
            "encrypt-keys": ("Encrypt a folder of keys with a passphrase.", ".node.encrypt_keys"),
            "withdraw-rules": (
                "Before older software: take back what a validator says of its votes.",
                ".node.withdraw_rules",
            ),
        },
    ),
    "submit": ("Submit in-toto statements to your node.", ".node.submit"),
    "prove": ("Fetch the bundle that proves one entry.", ".node.prove"),
    "publish": ("Publish a model with its lineage, and write its proof file.", ".lab.publish"),
    "verify": ("Verify a downloaded model, or any proof, offline.", ".reading.verify"),
    "receipt": ("Gather validators' receipts of one entry, for SCITT.", ".node.receipt"),
    "audit": ("Check a whole copy of a log: leaves, tree, signatures.", ".reading.audit"),
    "compare": ("Compare copies of a log: one history or two, who signed.", ".reading.compare"),
    "list": ("List what was published, by author, day and type.", ".reading.list"),
    "find": ("Find everything a log says about weights or a digest.", ".reading.find"),
    "assess": ("Assess one model: its lineage, the rules, what is missing.", ".reading.assess"),
    "lineage": ("Show what a model comes from: text, SVG, PROV-JSON.", ".reading.lineage"),
    "report": ("Write an audit report for readers new to logs, or redo one.", ".reading.report"),
    "status": ("Show where a node stands, and why it is not finalizing.", ".node.status"),
    "backup": ("Copy a node's replica, also while it runs.", ".node.backup"),
    "mirror": (
        "Copies of a log that any web server or bucket serves.",
        {
            "export": ("Write a replica's published log as files.", ".reading.mirror:export"),
            "sync": ("Bring a mirror up to what is published elsewhere.", ".reading.mirror:sync"),
            "check": ("Make a copy's explorer and search index again, and compare.", ".reading.site:check"),
        },
    ),
    "witness": (
        "Cosignatures of public witnesses, who are no members.",
        {
            "feed": ("Offer checkpoints to witnesses; keep what they cosign.", ".reading.witness:feed"),
            "check": ("Check a witnessed checkpoint against a policy.", ".reading.witness:check"),
            "policy": ("Print a policy that asks for witnesses too.", ".reading.witness:policy"),
        },
    ),
    "trust": (
        "Policies: whom you trust.",
        {
            "show": ("Show a policy's validators, keys and quorum, in words.", ".reading.trust:show"),
            "policy": ("Print a policy as other programs want it.", ".reading.trust:policy"),
            "update": ("Follow a log to its newest policy.", ".reading.trust_update"),
            "receipt-keys": ("Find the keys of receipts that validators declared.", ".node.receipt_key:collect"),
        },
    ),
    "errors": ("Say what a code in a message means, and what to do.", ".errors"),
    "bench": (
        "Measurements.",
        {
            "load": ("Put load on a real local network and measure it from outside.", ".trials.bench:load"),
            "compare": ("Measure every goal of speed beside its floor or peer.", ".trials.compare"),
            "audit": ("Audit a log of a million attestations, and measure that.", ".trials.bench:audit"),
            "overlap": ("Estimate how much of one text is in another, and check that.", ".trials.overlap:bench"),
            "imprints": ("How often imprints of strangers match, and what they find.", ".trials.imprints:calibrate"),
            "coins": ("Train small students, and see which ones sealed coins find.", ".trials.calibration:coins"),
        },
    ),
    "attest": (
        "State something: model, data set, run, evaluation, release ...",
        {
            "model": ("What a model consists of: tensors and files by digest.", ".lab.weights:attest_model"),
            "dataset": ("What a data set consists of: a root over its records.", ".lab.datasets:attest_dataset"),
            "run": ("A training run and its segments, from its journal.", ".lab.record:attest_run"),
            "segment": ("Some steps of a run; the recorder states these.", ".lab.attest:state_training_segment"),
            "evaluation-bar": ("What will count as passed, set beforehand.", ".lab.attest:state_evaluation_bar"),
            "evaluation": ("What an evaluation gave.", ".lab.attest:state_evaluation"),
            "release": ("That a model is placed on a market.", ".lab.attest:state_release"),
            "usage": ("How much of an API was used, under which agreement.", ".lab.attest:state_api_usage"),
            "rights": ("Who may do what with something.", ".lab.attest:state_rights"),
            "author": ("Who you are.", ".lab.attest:state_author"),
            "content-summary": ("The summary of training content for the EU.", ".lab.attest:state_content_summary"),
            "replay": ("What a replay of a run gave.", ".lab.attest:state_replay"),
            "finding": ("What an examination of a suspect found.", ".lab.attest:state_finding"),
            "beacon": ("Random bytes that nobody could know before, for others' tests.", ".lab.beacon:attest_beacon"),
            "imprint": ("Signs by which weights are recognised, also if changed.", ".lab.imprints:attest_imprint"),
            "withdrawal": ("That you no longer stand by a statement.", ".lab.attest:state_withdrawal"),
            "audit-report": ("What an audit of the ledger gave.", ".lab.attest:state_audit_report"),
            "compromise-notice": ("That a key is no longer yours alone.", ".lab.attest:state_compromise_notice"),
        },
    ),
    "coins": (
        "Find out whether a model learned from your answers.",
        {
            "new": ("Prepare: fix plan and secret, and make the key to serve with.", ".lab.coins:new"),
            "quality": ("Measure what your answers lose under the key.", ".lab.coins_key:quality"),
            "pick": ("Let the coins pick labels, or versions of records to publish.", ".lab.coins_key:pick"),
            "measure": ("Measure a suspect without the secret, and log that.", ".lab.measuring:measure"),
            "look": ("See at home whether a test would be worth it.", ".reading.coins:look"),
            "open": ("Open the secret: one file, the case, for whoever tests.", ".reading.coins:open_case"),
            "test": ("Test a measured suspect against the opened secret.", ".reading.coins:judge_table"),
            "day": ("Write down by digest what you served on a day, to be logged.", ".lab.draws:fix_day"),
            "draws": ("Look whether a suspect fits your very answers: a lead at best.", ".lab.draws:draws"),
        },
    ),
    "trace": ("Learn whose weights a model resembles, by imprints in a log.", ".lab.imprints:trace"),
    "overlap": (
        "How much of one data set is in another, with proofs.",
        {
            "ask": ("Draw questions from the data set that is looked for.", ".lab.overlap:ask"),
            "answer": ("Answer them from the index of the other data set.", ".lab.overlap:answer"),
            "verify": ("Verify the answers offline, and state what follows.", ".lab.overlap:verify"),
            "count": ("Look up a sample at hand in an index.", ".lab.overlap:count"),
        },
    ),
    "diff": ("Compare two models tensor by tensor.", ".lab.weights:diff"),
    "prove-tensor": ("Prove that one tensor is in a model.", ".lab.weights:prove_tensor"),
    "verify-tensor": ("Verify such a proof offline.", ".lab.weights:verify_tensor"),
    "verify-step": ("Verify that a run recorded a step.", ".lab.origin:verify_step"),
    "prove-record": ("Prove that a record is, or is not, in a data set.", ".lab.records:prove_record"),
    "verify-record": ("Verify such a proof offline.", ".lab.records:verify_record"),
    "record": ("Run a training and record its every step.", ".lab.record:record"),
    "replay": ("Re-execute random segments of a run.", ".lab.record:replay"),
    "journal": ("Verify what the recorder wrote.", ".lab.record:show_journal"),
    "import": ("Import what is already published.", ".lab.importing:import_"),
    "export": ("Write statements in a format that others read.", ".lab.formats:export"),
    "vault": (
        "Where what is sealed is kept.",
        {
            "new": ("Make an empty vault.", ".lab.sealing:new_vault"),
            "list": ("List what a vault can open, and what was erased.", ".lab.sealing:list_vault"),
        },
    ),
    "seal": ("Seal a statement.", ".lab.sealing:seal"),
    "open": ("Decrypt and verify a disclosure.", ".lab.sealing:open_file"),
    "opening": ("Write what opens a sealed entry.", ".lab.sealing:opening"),
    "disclose": ("Encrypt an entry's opening to one auditor.", ".lab.sealing:disclose"),
    "sealed-bar": (
        "An evaluation bar that is a secret until its day.",
        {
            "announce": ("Say that a sealed entry is one, and when you will open it.", ".lab.sealing:announce_bar"),
            "open": ("State it in the clear.", ".lab.sealing:open_bar"),
        },
    ),
    "erase": ("Destroy a sealed entry's key and content.", ".lab.sealing:erase"),
    "reader-key": ("Make an auditor's or custodian's key pair.", ".lab.sealing:reader_key"),
    "escrow": (
        "Keys in the hands of several custodians.",
        {
            "split": ("Split a key among custodians.", ".lab.sealing:escrow_split"),
            "open": ("Take a custodian's share out of its envelope.", ".lab.sealing:escrow_open"),
            "join": ("Join shares and put the key back.", ".lab.sealing:escrow_join"),
        },
    ),
    "seal-clock": ("Seal one entry per period, run or no run.", ".lab.sealing:seal_clock"),
    "evidence": (
        "Originals kept outside the log, by digest.",
        {
            "add": ("Keep originals, each by its digest.", ".lab.evidence:add"),
            "verify": ("Verify every original that is kept.", ".lab.evidence:verify"),
            "erase": ("Delete an original; its digest stays.", ".lab.evidence:erase"),
        },
    ),
}
ENTRY_POINTS = "glasslog.commands"


def _placeholder() -> None:
    """Do nothing: a group has no work of its own."""


def list_added() -> Words:
    """Return the words that installed packages add to ours; none of ours can be taken."""
    from importlib.metadata import entry_points  # not above: slow, and our own commands do without

    added: dict[str, tuple[str, str | Words]] = {}
    for point in sorted(entry_points(group=ENTRY_POINTS), key=lambda point: point.name):
        if point.value != "glasslog_lab.cli.app:WORDS":  # of an installation from before: these words are ours now
            added |= point.load()
    return {word: entry for word, entry in added.items() if word not in COMMANDS}


class LazyGroup(TyperGroup):
    """A group that lists its commands from a table and imports the one that is called."""

    words: Words = MappingProxyType({})
    takes_more = False

    def __init__(self, **attrs: Any) -> None:  # noqa: ANN401 - passed through to Typer as they come
        super().__init__(**attrs)
        self._add(self.words)

    def list_commands(self, ctx: Any) -> list[str]:  # noqa: ARG002, ANN401 - Typer's signature, its type private
        """Return the commands in the order of the table; what other packages add comes last."""
        self._take_more()
        return list(self.commands)

    def get_params(self, ctx: Any) -> list[Any]:  # noqa: ANN401 - the types are Typer's private ones
        """Return ``--help``, which is read without pydantic."""
        return read_plainly(super().get_params(ctx))

    def resolve_command(self, ctx: Any, args: list[str]) -> Any:  # noqa: ANN401 - the types are Typer's private ones
        """Return the command that ``args`` begins with, imported."""
        if args and args[0] not in self.commands:
            self._take_more()
        name, command, rest = super().resolve_command(ctx, args)
        if name is None:
            return name, command, rest
        help_line, place = self.words[name]
        if not isinstance(place, str):
            return name, typer.main.get_command(_as_group(place, help_line)), rest
        module, _, function = place.partition(":")
        return name, _as_command(name, getattr(import_module(module, __package__), function or "command")), rest

    def _take_more(self) -> None:
        if self.takes_more:
            self.takes_more = False
            added = list_added()
            self.words = {**self.words, **added}
            self._add(added)

    def _add(self, words: Words) -> None:
        """List the words; what stands behind one is made when it is called."""
        for name, (help_line, _) in words.items():
            self.add_command(TyperCommand(name, help=help_line, rich_markup_mode=None))


def _as_group(table: Words, help_line: str, *, takes_more: bool = False) -> typer.Typer:
    kind = type("LazyGroup", (LazyGroup,), {"words": table, "takes_more": takes_more})
    group = typer.Typer(
        cls=kind, no_args_is_help=True, add_completion=False, rich_markup_mode=None, pretty_exceptions_enable=False
    )
    group.callback(help=help_line)(_placeholder)
    return group


def _as_command(name: str, function: Any) -> Any:  # noqa: ANN401 - any signature Typer understands
    from glasslog_cli.defaults import CommandWithDefaults  # not above: listing the commands does not need it

    single = typer.Typer(add_completion=False, rich_markup_mode=None)
    single.command(name=name, cls=CommandWithDefaults, help=function.__doc__)(function)
    return typer.main.get_command(single)


def build_app() -> typer.Typer:
    """Return the whole command line."""
    about = "A shared, append-only audit log for AI provenance. `glasslog --version` says which one this is."
    return _as_group(COMMANDS, about, takes_more=True)
