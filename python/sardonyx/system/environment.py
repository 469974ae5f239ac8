"""Settings from environment variables: `SARDONYX_THREADS`, `SARDONYX_LIMITS__DEPTH`."""

from __future__ import annotations

import logging
import os
from collections.abc import Mapping
from typing import Any

from pydantic import BaseModel
from pydantic_settings import BaseSettings
from pydantic_settings import SettingsError as UnreadableError

from sardonyx.errors import SettingsError
from sardonyx.system.json_objects import RepeatedNameError, check_names

__all__ = ["read"]

_OF_COMMANDS = ("SARDONYX_API_KEY", "SARDONYX_UPGRADE_COPY", "SARDONYX_URL")
"""Variables that options of the command line, or the store, read."""


def read[S: BaseModel](model: type[S], prefix: str, given: Mapping[str, Any]) -> S:
    """The settings that variables and `given` values make together; these outrank variables."""

    class Environment(model, BaseSettings, frozen=True, env_prefix=prefix, env_nested_delimiter="__"):  # type: ignore[misc,valid-type]
        pass

    names = sorted(name for name in os.environ if name.upper().startswith(prefix) and name not in _OF_COMMANDS)
    unknown = [name for name in names if name[len(prefix) :].partition("__")[0].lower() not in model.model_fields]
    known = [name for name in names if name not in unknown]
    for name in known:
        try:
            check_names(os.environ[name])
        except RepeatedNameError as error:
            raise SettingsError(f"the environment variable {name}: {error}") from None
    try:
        found = Environment(**given)
    except UnreadableError as error:
        raise SettingsError(f"environment variables {prefix}...: {error}") from None
    log = logging.getLogger("sardonyx")
    if known:
        log.info("settings are read from the environment: %s", ", ".join(known))
    if unknown:
        settings = ", ".join(model.model_fields)
        log.warning("environment variables that are not settings: %s; settings are %s", ", ".join(unknown), settings)
    return model(**{name: getattr(found, name) for name in found.model_fields_set})
