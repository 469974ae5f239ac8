"""Subscriptions from tables and files: text, CSV, Excel, JSON, YAML, Parquet, folders of these, and saved indexes.

docs/reference/subscriptions.md describes the formats. Of several subscriptions with one id the last one counts, files
in the order in which they are named and in folders by path; each of the others is a dead letter that says where both
are.
"""

import typing

from sardonyx.compat.names import old_names
from sardonyx.subscriptions.saved import is_index
from sardonyx.subscriptions.sources import read

__all__ = ["is_index", "read"]

if not typing.TYPE_CHECKING:  # type checkers would accept any name
    __getattr__ = old_names(__name__)
