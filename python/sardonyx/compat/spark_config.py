"""`PipelineConfig` and its files, translated to `PipelineSettings`."""

from __future__ import annotations

import os
from collections.abc import Mapping
from pathlib import Path
from typing import Annotated, Any, Literal, Self

from pydantic import BeforeValidator, Field, NonNegativeFloat, PositiveInt, model_validator

from sardonyx.compat.settings import OldSettings
from sardonyx.errors import SettingsError
from sardonyx.settings import JoinSettings, Limits, MatcherName, Settings
from sardonyx.spark.settings import PipelineSettings, SinkSettings, SourceSettings
from sardonyx.system.locations import local_path

_Path = Annotated[str, BeforeValidator(lambda value: os.fspath(value) if isinstance(value, os.PathLike) else value)]
_Text = Annotated[str, BeforeValidator(lambda value: str(value).lower() if isinstance(value, bool) else str(value))]
_FORMATS = {"files": "binaryFile", "records": "binaryFile", "jsonl": "json"}


class _Config(Settings, OldSettings, frozen=True):
    @classmethod
    def __pydantic_init_subclass__(cls, **_options: Any) -> None:
        cls.__deprecated_parameters__ = tuple(cls.model_fields)  # type: ignore[attr-defined]

    @model_validator(mode="after")
    def _translates(self) -> Self:
        self.settings()  # type: ignore[attr-defined]
        return self


class SourceConfig(_Config, frozen=True):
    """Where the documents are."""

    kind: Literal["files", "records", "parquet", "jsonl"]
    path: _Path
    record: str | None = None
    glob: str | None = None
    stream: str | None = None
    max_files_per_trigger: PositiveInt | None = None
    batch_bytes: PositiveInt = 4 * 1024 * 1024

    def settings(self) -> SourceSettings:
        """Today's equivalent."""
        if (self.record is not None) != (self.kind == "records"):
            raise SettingsError("source.record names the record element: needed for kind 'records', for no other")
        named = {"pathGlobFilter": self.glob, "maxFilesPerTrigger": self.max_files_per_trigger}
        options = {name: str(value) for name, value in named.items() if value is not None}
        options |= {"recursiveFileLookup": "true"} if self.kind == "jsonl" else {}
        kind = _FORMATS.get(self.kind, self.kind)
        return SourceSettings(path=self.path, format=kind, options=options, record=self.record, stream=self.stream)


class SinkConfig(_Config, frozen=True):
    """Where the results go."""

    kind: Literal["parquet", "jsonl", "console"]
    path: _Path | None = None

    def settings(self) -> SinkSettings:
        """Today's equivalent."""
        if (self.path is None) != (self.kind == "console"):
            raise SettingsError(f"sink.path is {self.path!r}; parquet and jsonl need one, console takes none")
        path = None if self.path is None else f"file:{local_path(self.path, 'sink.path').absolute()}"
        return SinkSettings(path=path, format=_FORMATS.get(self.kind, self.kind), by_outcome=path is not None)


class PipelineConfig(_Config, frozen=True):
    """A whole pipeline. Settings without an equivalent today changed no answer, and are ignored."""

    source: SourceConfig
    subscriptions: _Path
    sink: SinkConfig
    checkpoint: _Path | None = None
    trigger: Literal["once", "available_now"] | NonNegativeFloat = "available_now"
    matcher: MatcherName = "inverted"
    limits: Limits = Field(default_factory=Limits)
    joins: JoinSettings = Field(default_factory=JoinSettings)
    output_bytes: PositiveInt = 16 * 1024 * 1024
    spark: dict[str, _Text] = Field(default={})
    cores: int = 2
    retain_batches: int = Field(default=10, ge=2)
    snapshot_batches: PositiveInt = 10
    allow_state_loss: bool = False  # today's errors recommend it

    def settings(self) -> PipelineSettings:
        """Today's equivalent."""
        same = {name: value for name, value in self if name in PipelineSettings.model_fields}
        if self.checkpoint is None or self.trigger == "once":
            del same["trigger"]
        same.update(source=self.source.settings(), sink=self.sink.settings())
        return PipelineSettings(**same)

    @classmethod
    def from_mapping(cls, mapping: Mapping[str, Any]) -> Self:
        """From plain data."""
        return cls(**mapping)

    @classmethod
    def from_yaml(cls, path: str | Path) -> Self:
        """From a file."""
        from sardonyx.cli.run import read_yaml

        return cls(**read_yaml(Path(path)))


def old_keys(given: Mapping[str, Any]) -> list[str]:
    """What only the old release accepts in the settings of `sardonyx run`."""
    parts = {name: part for name, part in given.items() if isinstance(part, dict)}
    found = [*given, *(f"{name}.{key}" for name, part in parts.items() for key in part)]
    old = {"source.kind", "source.glob", "source.max_files_per_trigger", "source.batch_bytes", "sink.kind"}
    old |= {"joins.lateness_us", *(PipelineConfig.model_fields.keys() - PipelineSettings.model_fields.keys())}
    return [key for key in found if key in old] + ["trigger once"] * (given.get("trigger") == "once")
