"""Logs under older rules, which no command founds any more. Only tests of migration use them."""

from glasslog.reconfiguration.approvals import Decision, Stopped
from glasslog.reconfiguration.bootstrap import founding_change, list_founders
from glasslog.rule_versions import FIRST
from glasslog_host.files.genesis_file import load_genesis
from glasslog_host.keys.governance_approval import sign_approval
from glasslog_host.keys.key_files import Purpose, read_key
from glasslog_node.config import load_config
from glasslog_store.operator_requests import OperatorRequests


def set_founding_rules(configs, governance_folders, version):
    """Make nodes that have never run begin under this rules version, as if their founders had signed for it."""
    settings = [load_config(config) for config in configs]
    founders = load_genesis(settings[0].genesis).membership
    approvals = []
    for founder in list_founders(founders):
        folder = governance_folders[founder.name]
        for record in folder.glob("approved-*"):
            record.unlink()
        if version != FIRST.version:
            key = read_key(folder, Purpose.GOVERNANCE, founder.name)
            approvals.append(sign_approval(founding_change(founders, version), key, folder, Stopped.SWITCHED_OFF))
    decision = Decision(founding_change(founders, version), tuple(approvals)) if approvals else None
    for each in settings:
        OperatorRequests(each.data).keep_founding(decision)


def with_rules(testnet, version):
    """Return a new testnet after making it begin under this rules version."""
    folders = {node.name: testnet.folder / f"{node.name}.governance" for node in testnet.validators}
    set_founding_rules([node.config_path for node in testnet.nodes], folders, version)
    return testnet
