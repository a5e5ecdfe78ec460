"""LMDB storage for a copy of the log, with backups, archives and a search index (specs/protocol/storage.md)."""

from glasslog_store.backup import backup_replica, open_replica
from glasslog_store.rollback_guard import create_guard, default_guard_path
from glasslog_store.search_index import SearchIndex
from glasslog_store.store import Store

__all__ = ["SearchIndex", "Store", "backup_replica", "create_guard", "default_guard_path", "open_replica"]
