"""`JobSettings`: a source with the key `pipeline`, which a Spark job of the user's publishes."""

from __future__ import annotations

from typing import Any

from pydantic import Field

from sardonyx.errors import SettingsError
from sardonyx.service.contracts.sources import Source, SourceSettings
from sardonyx.store.pipelines import Options

__all__ = ["JobSettings", "check_for_spark"]


def check_for_spark(source: SourceSettings, service_settings: Any) -> None:
    """Raise `SettingsError` if Spark cannot publish a source of a service."""
    if not service_settings.is_postgresql:
        reason = "Spark's executors cannot write to SQLite; set `store` to the URL of a PostgreSQL database"
    elif service_settings.site is not None:
        reason = "Spark stores only what this service wants, so other sites would miss documents; remove `site`"
    elif source.extract is not None:
        reason = "`extract` is not supported on Spark; let the service read this source"
    else:
        return
    raise SettingsError(f"source {source.name}: {reason}")


class JobSettings(SourceSettings, frozen=True):
    """A Spark job that calls `sardonyx.spark.publish_each_batch`."""

    peer = "Spark"

    pipeline: str = Field(
        pattern=r"^[A-Za-z0-9._-]{1,100}$",
        description="For a Spark job of your own: the name that it gives to `publish_each_batch`.",
    )
    obey_stream_header: bool | None = Field(
        default=None, description="For a job that publishes Kafka's records: as for a Kafka source."
    )

    def check_in(self, name: str, service_settings: Any) -> None:
        """Raise `SettingsError` as `check_for_spark` does, or if another stream has a source of this name."""
        check_for_spark(self, service_settings)
        for other, stream in service_settings.streams.items():
            if other != name and any(each.name == self.name for each in stream.sources):
                raise self._refusal(f"the streams {name!r} and {other!r} need a pipeline each")

    def source(self, context: Any) -> Source:
        """The source that follows the job."""
        from sardonyx.service.sources.pipelines import PipelineSource  # settings load without the service

        return PipelineSource(context, self.spark_options())

    def spark_options(self) -> Options:
        """The settings of this source that Spark's tasks need."""
        return Options(self.record, self.skip_repeated_records, None, self.ignore_formatting, self.obey_stream_header)
