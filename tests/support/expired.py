"""Deletes chosen documents as retention does, for the tests of joins that lack a part of their window."""

import sqlalchemy as sa

from sardonyx.store import tables
from sardonyx.store.service.maintenance.batches import Batches


def expire(store, stream, document_id):
    """Delete one document, whatever its age."""
    is_chosen = sa.and_(tables.document.c.stream == stream, tables.document.c.document_id == document_id)
    Batches(store, None, False, frozenset).delete_documents(stream, is_chosen)
