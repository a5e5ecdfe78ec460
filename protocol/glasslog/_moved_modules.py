"""Keep the module paths of release 0.6.0 importable. glasslog's own code uses only the current paths.

Both paths give the same module object, so classes, exceptions and pickles are the same under either name.
"""

from __future__ import annotations

import sys
from importlib import import_module
from importlib.machinery import ModuleSpec
from importlib.util import find_spec
from types import ModuleType
from typing import Any, cast

# Each package, with the modules that moved into it from the package above it.
_MOVED_INTO = {
    "glasslog.text": "pasted_text percent_encoding plurals quoting sentences",
    "glasslog.encoding": "codec lenient_cbor statement",
    "glasslog.crypto": "checkpoint cose identity merkle signed_note tiles",
    "glasslog.weights": "tensor_proofs tensors",
    "glasslog.ledger": """
        block block_body clock_rule date_list entry independence ledger membership timestamps
    """,
    "glasslog.trust": "policy tlog_proof witness_protocol",
    "glasslog.claims.index": """
        attestation_index attestation_reader claim_store compromised_keys digest_search examiner_checks file_listing
        logged_pins logged_releases logged_variants name_search publisher_names result_cache run_segments
        typed_attestation unreadable_withdrawals weight_derivations weights_attribution weights_identity withdrawals
    """,
    "glasslog.claims.lineage": """
        contested_weights declared_bases lineage lineage_parts lineage_values pinned_sources publisher_records
        usage_terms
    """,
    "glasslog.claims.verdict": "ancestor_licences objections release_status",
    "glasslog.claims.disputes": """
        finding_descriptions headline headline_points replay_coverage result_weighing watermark_test_inputs
    """,
    "glasslog.claims.rules": "check_dependencies rule_engine single_pass verdicts",
    "glasslog.claims.assessment": """
        compliance_profiles lineage_pins mistaken_digests model_assessment model_cards model_summary
    """,
    "glasslog_host.files": """
        file_io file_permissions genesis_file last_checkpoint node_owner output_files reconfiguration_file
        static_log_files temporary_files
    """,
    "glasslog_host.http": "admin_socket http_client http_connection http_messages http_prefetch http_routes",
    "glasslog_host.keys": """
        governance_approval governance_key key_files membership_requests passphrases pkcs11_keys pkcs11_uri
    """,
}

CURRENT_PATHS = {
    f"{package.rpartition('.')[0]}.{module}": f"{package}.{module}"
    for package, modules in _MOVED_INTO.items()
    for module in modules.split()
} | {"glasslog.consensus.reconfiguration_file": "glasslog.reconfiguration_file"}
"""The current path of each moved module, by its old path."""


class _OldPathImporter:
    """An import finder and loader for the old paths."""

    def find_spec(self, name: str, _path: object, _target: object = None, /) -> ModuleSpec | None:
        if name not in CURRENT_PATHS or name in _MOVED_INTO:
            return None
        return ModuleSpec(name, cast("Any", self))  # the base class of loaders is slow to import

    def create_module(self, spec: ModuleSpec) -> ModuleType:
        """Return a placeholder, because Python would overwrite the ``__spec__`` of the real module.

        Another thread that imports the same path can get the placeholder, which therefore has to work too.
        """
        import_module(CURRENT_PATHS[spec.name])
        return _ForwardingModule(spec.name)

    def exec_module(self, placeholder: ModuleType) -> None:
        sys.modules[placeholder.__name__] = import_module(CURRENT_PATHS[placeholder.__name__])


class _ForwardingModule(ModuleType):
    """A package or placeholder at a module's old path, which reads and writes that module's names."""

    def _import_target(self) -> ModuleType:
        return import_module(CURRENT_PATHS[self.__name__])

    def _is_own(self, name: str) -> bool:
        """Return whether a name belongs to the import system, or is a submodule of this package."""
        if name.startswith("__") or not name.isidentifier():
            return True
        return self.__name__ in _MOVED_INTO and find_spec(f"{self.__name__}.{name}") is not None

    def __getattr__(self, name: str) -> object:
        if name == "__all__":
            return [each for each in dir(self) if not each.startswith("_")]
        if self._is_own(name):  # `from package import module` tries this first, which must not load the target
            raise AttributeError(f"module {self.__name__!r} has no attribute {name!r}")
        return getattr(self._import_target(), name)

    def __setattr__(self, name: str, value: object) -> None:
        if self._is_own(name):
            super().__setattr__(name, value)
        else:
            setattr(self._import_target(), name, value)

    def __delattr__(self, name: str) -> None:
        if self._is_own(name):
            super().__delattr__(name)
        else:
            delattr(self._import_target(), name)

    def __dir__(self) -> list[str]:
        return dir(self._import_target())


def keep_old_paths() -> None:
    """Make the old paths importable. The finder goes first, because a leftover folder of bytecode would hide it."""
    sys.meta_path.insert(0, _OldPathImporter())


def keep_old_names(package: str) -> None:
    """Let a package offer the names of the module that had its path."""
    sys.modules[package].__class__ = _ForwardingModule
