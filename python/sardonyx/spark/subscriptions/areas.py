"""`SubscriptionAreas`: the areas of a store's subscriptions, which its index does not hold."""

from __future__ import annotations

import hashlib
import json
import re
import zlib
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import Self

from sardonyx.errors import GenerationError
from sardonyx.generations import Generation
from sardonyx.system.storage import Folder

__all__ = ["SubscriptionAreas"]

_NAME = re.compile(r"areas-[0-9a-f]{32}\.bin")


@dataclass(frozen=True, slots=True)
class SubscriptionAreas:
    """Compressed GeoJSON by subscription id, which travels inside tasks. Thread-safe.

    A stream saves it beside its generations, and gives its `name` as their `source_digest`. A pin holds that digest,
    so a replayed batch gets the areas of its first attempt.
    """

    name: str
    """A file name with the hash of the content."""
    content: bytes = field(compare=False, repr=False)

    @classmethod
    def of(cls, areas: Mapping[str, str]) -> Self | None:
        """None if no subscription has an area."""
        return cls._named(zlib.compress(json.dumps(areas, sort_keys=True).encode(), 1)) if areas else None

    @classmethod
    def _named(cls, content: bytes) -> Self:
        return cls(f"areas-{hashlib.sha256(content).hexdigest()[:32]}.bin", content)

    @classmethod
    def load(cls, directory: Folder, generation: Generation) -> Self | None:
        """The areas of a generation, if it has any. Raises `GenerationError` if their file is missing or damaged."""
        if not _NAME.fullmatch(name := generation.source_digest or ""):
            return None
        if (areas := cls._named(directory.read(name) or b"")).name != name:
            raise GenerationError(f"{directory / name} is missing or damaged; it has the areas of subscriptions")
        return areas

    @staticmethod
    def clean(directory: Folder, used_names: Callable[[], set[str | None]]) -> None:
        """Delete the files that no generation needs. `used_names` is called only if there are several."""
        if len(names := set(filter(_NAME.fullmatch, directory.names()))) > 1:
            for name in names - used_names():
                directory.delete(name)

    def unpacked(self) -> dict[str, str]:
        """The GeoJSON by subscription id."""
        areas: dict[str, str] = json.loads(zlib.decompress(self.content))
        return areas
