"""LMDB storage for a copy of the log, with backups, archives and a search index (specs/protocol/storage.md)."""

from typing import TYPE_CHECKING

from glasslog.lazy_exports import export_lazily

if TYPE_CHECKING:
    from glasslog_store.backup import backup_replica, open_replica
    from glasslog_store.rollback_guard import create_guard, default_guard_path
    from glasslog_store.search_index import SearchIndex
    from glasslog_store.store import Store
else:
    __getattr__ = export_lazily(
        __name__,
        {
            "glasslog_store.backup": ["backup_replica", "open_replica"],
            "glasslog_store.rollback_guard": ["create_guard", "default_guard_path"],
            "glasslog_store.search_index": ["SearchIndex"],
            "glasslog_store.store": ["Store"],
        },
    )

__all__ = ["SearchIndex", "Store", "backup_replica", "create_guard", "default_guard_path", "open_replica"]
