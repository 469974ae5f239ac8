"""Sources turn files, tables and Kafka topics into documents."""

import typing

from sardonyx.compat.names import old_names

if not typing.TYPE_CHECKING:  # type checkers would accept any name
    __getattr__ = old_names(__name__)
