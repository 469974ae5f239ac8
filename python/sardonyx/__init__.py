"""Sardonyx: XML publish/subscribe.

Register many standing queries (subscriptions: filters in XPath, transformations in XQuery, joins in XSCL) and
publish XML documents: each document gives a notification for every subscription that it satisfies. `Broker` does this
in process, `sardonyx.spark` in Spark jobs and streams, and the command `sardonyx` in the shell.

>>> from sardonyx import Broker
>>> broker = Broker()
>>> broker.register("expensive", "//price[. > 100]")
>>> broker.match("<order><price>120</price></order>")
['expensive']
"""

import typing

from sardonyx import errors
from sardonyx._core import __version__
from sardonyx.broker import Broker, check
from sardonyx.compat.modules import install as _install_old_modules
from sardonyx.compat.names import old_names as _old_names
from sardonyx.errors import SardonyxError
from sardonyx.explanation import Explanation
from sardonyx.fields import Fields
from sardonyx.inputs.documents import read_documents
from sardonyx.inputs.json_mapping import json_as_xml
from sardonyx.model import DeadLetter, Document, MatchedNode, Notification, Subscription
from sardonyx.reports import MatchReport, MatchResult, PublishReport, PublishTables, RegisterReport
from sardonyx.settings import BrokerSettings, JoinSettings, Limits, XPushSettings

__all__ = [
    "Broker",
    "BrokerSettings",
    "DeadLetter",
    "Document",
    "Explanation",
    "Fields",
    "JoinSettings",
    "Limits",
    "MatchReport",
    "MatchResult",
    "MatchedNode",
    "Notification",
    "PublishReport",
    "PublishTables",
    "RegisterReport",
    "SardonyxError",
    "Subscription",
    "XPushSettings",
    "__version__",
    "check",
    "errors",
    "json_as_xml",
    "read_documents",
]

_install_old_modules()

if not typing.TYPE_CHECKING:  # type checkers would accept any name
    __getattr__ = _old_names(__name__)
