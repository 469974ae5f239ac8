"""The time until which equal content and Kafka's keys have counted as ids."""

import time

import sqlalchemy as sa
from alembic import op

revision = "0035"
down_revision = "0033"


def upgrade() -> None:
    """Note the present time, unless the store has no document that could come again."""
    op.execute("DELETE FROM source_item WHERE source_id = 'kafka:fetched'")
    statement = sa.text(
        "INSERT INTO source_item (source_id, stream, item, mark) "
        "SELECT 'upgrade:ids', '', '', :now WHERE EXISTS (SELECT 1 FROM document)"
    )
    op.get_bind().execute(statement, {"now": str(time.time())})
