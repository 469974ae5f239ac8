"""The functions of in-database matching, which `sardonyx relational install` replaces and no migration does."""

from __future__ import annotations

import shlex

from sardonyx.errors import SettingsError
from sardonyx.store.db.catalog import Catalog
from sardonyx.store.db.namespace import literal

__all__ = ["check_installed_functions"]


def check_installed_functions(catalog: Catalog) -> None:
    """Raise `SettingsError` beside the `match_waiting()` of release 0.1.0, which would never log held notifications."""
    if catalog.dialect != "postgresql":
        return
    namespace = catalog.namespace
    function = literal(namespace.qualified("match_waiting()"))
    ((source,),) = catalog.execute(f"SELECT coalesce(pg_get_functiondef(to_regprocedure({function})), '')")
    if "waiting_document" in source and "sardonyx_held_notification" not in source:
        option = f" --schema {shlex.quote(namespace.schema)}" if namespace.is_explicit else ""
        raise SettingsError(
            "the store's SQL function match_waiting() is of an earlier release, and would miss delayed notifications; "
            f"run `sardonyx relational install URL{option}`. Documents keep waiting until then"
        )
