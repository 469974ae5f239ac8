"""Environment variables in settings."""

from __future__ import annotations

import os
import re
from typing import Any

from sardonyx.errors import SettingsError

__all__ = ["expand"]

_VARIABLE = re.compile(r"\$\{(\w+)\}")


def expand(setting: str, value: Any) -> Any:
    """A value with each `${NAME}` replaced, if it is a text. Raises `SettingsError` for a variable that is not set."""

    def variable(found: re.Match[str]) -> str:
        if found[1] not in os.environ:
            raise SettingsError(f"{setting} needs the variable {found[1]}, which is not set in the environment")
        return os.environ[found[1]]

    return _VARIABLE.sub(variable, value) if isinstance(value, str) else value
