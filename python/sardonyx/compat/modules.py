"""Import paths of earlier releases: a finder that Python asks last supplies a module for each."""

from __future__ import annotations

import sys
from importlib import import_module
from importlib.machinery import ModuleSpec
from types import ModuleType
from typing import Any, cast

from sardonyx.compat import warn
from sardonyx.compat.names import NAMES, old_names

MOVED = {
    "batches": "subscriptions.sources",
    "dtd": "inputs.dtd",
    "durable": "system.durable",
    "ending": "system.shutdown",
    "environment": "system.environment",
    "folders": "system.folders",
    "payloads": "inputs.payloads",
    "readers": "subscriptions.readers",
    "repeats": "subscriptions.duplicates",
    "schema": "inputs.element_graph",
    "service.backup": "service.operations.backup",
    "service.counting": "store.maintenance.counting",
    "service.endpoints": "service.delivery.endpoints",
    "service.exclusive": "store.delivery.claim",
    "service.feed": "service.delivery.atom",
    "service.gate": "service.access.gate",
    "service.geometry": "service.areas.geometry",
    "service.joins": "store.join_state",
    "service.log": "service.delivery.log",
    "service.metrics": "service.operations.metrics",
    "service.population": "service.subscriptions",
    "service.queries": "store.reading.queries",
    "service.records": "store.records",
    "service.running": "service.operations.server",
    "service.search": "store.reading.search",
    "service.summary": "service.console.summary",
    "service.trying": "service.backtesting",
    "service.webhooks": "service.delivery.webhooks",
    "service.worker": "service.delivery.worker",
    "spark.column_task": "spark.column.task",
    "spark.column_udf": "spark.column.udf",
    "spark.columns": "spark.column.functions",
    "spark.followed": "spark.streams.followed",
    "spark.following": "spark.streams.each_batch",
    "spark.growing": "system.growing",
    "spark.join_state": "spark.joins.state",
    "spark.joining": "spark.joins.batch",
    "spark.kafka_options": "spark.sites.kafka_options",
    "spark.population": "spark.column.population",
    "spark.records": "spark.inputs.records",
    "spark.route_task": "spark.sites.task",
    "spark.routing": "spark.sites.runner",
    "spark.settings": "spark.pipeline.settings",
    "spark.shipping": "spark.column.shipping",
    "store.bulk": "store.db.bulk",
    "store.schema": "store.db.schema",
    "tabular": "subscriptions.tabular",
}
"""Modules below `sardonyx` that moved whole. Names that went elsewhere are in `NAMES`."""


class OldModules:
    """Finder and loader of the modules in `MOVED` and `NAMES` that have no file."""

    def find_spec(self, name: str, _path: object = None, _target: object = None, /) -> ModuleSpec | None:
        """A spec for an old module; None for any other."""
        package, _, below = name.partition(".")
        is_old = package == "sardonyx" and (below in MOVED or name in NAMES)
        return ModuleSpec(name, cast("Any", self)) if is_old else None

    def create_module(self, _spec: ModuleSpec) -> None:
        """Use Python's default module."""

    def exec_module(self, module: ModuleType) -> None:
        """Forward the module's attributes, with a `DeprecationWarning`."""
        old = module.__name__
        moved = MOVED.get(old.removeprefix("sardonyx."))

        def find(name: str) -> Any:
            if moved is None or name in NAMES.get(old, ()):
                return old_names(old)(name)
            if name.startswith("__") and name != "__all__":  # tools probe every loaded module for these
                raise AttributeError(name)
            value = getattr(import_module(f"sardonyx.{moved}"), name)
            warn(old, f"sardonyx.{moved}")
            return value

        vars(module)["__getattr__"] = find


def install() -> None:
    """Make the old paths importable."""
    sys.meta_path.append(OldModules())
