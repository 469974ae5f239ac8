"""The store: the database that owns subscriptions, documents and notifications.

SQLite by default, PostgreSQL to grow. The tables are plain (`sardonyx.store.tables`), so that a customer's own tables
can refer to them and be joined with them. Needs the extra `store`.
"""

from sardonyx.errors import MissingExtraError

try:
    from sardonyx.store.changes import Changes
    from sardonyx.store.reference_data.settings import LookupSettings
    from sardonyx.store.saved import SavedIndex
    from sardonyx.store.store import Store
    from sardonyx.store.subscriptions import Delivery
    from sardonyx.store.waiting import match_waiting
except ImportError as error:
    raise MissingExtraError(f"the store needs more packages: pip install 'sardonyx[store]' ({error})") from error

__all__ = ["Changes", "Delivery", "LookupSettings", "SavedIndex", "Store", "match_waiting"]
