"""The control plane of a site: its subscriptions, what it announces, and the routing tables of its links."""

import typing

from sardonyx.compat.names import old_names

if not typing.TYPE_CHECKING:  # type checkers would accept any name
    __getattr__ = old_names(__name__)
