"""The names that a store, and matching inside PostgreSQL, take in a database."""

from __future__ import annotations

from sardonyx.store import tables
from sardonyx.store.db.catalog import Component

__all__ = ["INSTALLATION", "STORE", "VERSION_TABLE"]

VERSION_TABLE = "sardonyx_version"
"""Holds the migration version; `alembic_version` is the user's."""

_TABLES = tables.metadata.tables.values()

STORE = Component(
    tables={VERSION_TABLE: ["version_num"], **{table.name: table.columns.keys() for table in _TABLES}},
    relations=[
        *(str(index.name) for table in _TABLES for index in table.indexes),
        "notification_subscription_id",  # one migration creates it, and another drops it
    ],
    implicit=[
        f"{VERSION_TABLE}_pkc",
        *(str(key.name) for table in _TABLES for key in table.constraints - table.foreign_key_constraints),
        *(f"{table.name}_number_seq" for table in _TABLES if "number" in table.columns and table is not tables.sample),
    ],
    functions=["sardonyx_record_change"],
    triggers=[f"sardonyx_subscription_{each}" for each in ("replacing", "inserted", "updating", "updated", "deleting")],
)
"""What the migrations create."""

INSTALLATION = Component(
    tables={
        "tag_path": ["tag_path", "text", "last_name"],
        "path_pattern": ["path", "last_name", "names", "pattern", "selects_text"],
        "path_match": ["tag_path", "path", "use"],
        "verification": ["number", "xpath"],
        "sardonyx_unmatched": ["documents", "applied_version", "store_version", "last_subscription"],
        "sardonyx_last_change": ["version"],
    },
    relations=[
        "delayed_subscription",
        "notification_transaction",
        "path_pattern_last_name",
        "path_pattern_selects_text",
        "tag_path_last_name",
        "tag_path_text",
    ],
    implicit=[
        "path_match_pkey",
        "path_pattern_pkey",
        "sardonyx_last_change_pkey",
        "tag_path_pkey",
        "tag_path_tag_path_seq",
        "verification_pkey",
    ],
    functions=[
        "document_content",
        "document_nodes",
        "find_matches",
        "match_waiting",
        "matching_subscriptions",
        "notifications_of",
        "number_key",
        "publish_document",
        "sardonyx_match_unmatched",
        "sardonyx_note_change",
        "sardonyx_unmatched_committed",
        "sardonyx_verifiable",
        "tag_path_numbers",
        "xpath_answer",
        "xpath_number",
    ],
    triggers=["publish_document", "sardonyx_payload_updated", "sardonyx_unmatched_committed"],
)
"""What `sardonyx.relational.install` creates. The service looks for it too, without needing that package."""
