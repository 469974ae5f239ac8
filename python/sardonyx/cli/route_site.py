"""What the commands of `sardonyx route` share: the file of a site, and how errors end them."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import TYPE_CHECKING

import click

from sardonyx.cli import common

if TYPE_CHECKING:
    from sardonyx.routing.kafka import SiteSettings

__all__ = ["FILE", "opened"]

FILE = click.argument("file", type=click.Path(exists=True, dir_okay=False, path_type=Path), metavar="SITE")
"""The file of a site."""


@contextmanager
def opened(file: Path) -> Iterator[SiteSettings]:
    """The settings of a site; errors of the library and of Kafka end the command."""
    with common.failures():
        from sardonyx.kafka.clients import KafkaException, tell_if_silent
        from sardonyx.routing.kafka import SiteSettings

        settings = SiteSettings.read(file)
        try:
            tell_if_silent(settings.cluster(), settings.site)
            yield settings
        except KafkaException as error:
            raise click.ClickException(f"the Kafka of {settings.site}: {error.args[0].str()}") from error
