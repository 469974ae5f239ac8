"""Opens the channels that the store has."""

from __future__ import annotations

import logging

from sardonyx.errors import MissingExtraError, SettingsError
from sardonyx.service.connectors.apprise.fields import fields_of
from sardonyx.service.delivery.channels import Channels
from sardonyx.store import Store
from sardonyx.store.service import channels

__all__ = ["open_stored"]

_log = logging.getLogger("sardonyx")


def open_stored(store: Store, running: Channels) -> None:
    """Add the stored channels. None keeps the service from starting, since only a running service can change them."""
    for name, stored in channels.load(store).items():
        if name in running.context.settings.channels:
            _log.warning("the channel %s of the settings file is used, and not the stored one of that name", name)
            continue
        try:
            running.put(running.open(name, fields_of(stored.fields).settings(stored.secret)))
        except (SettingsError, MissingExtraError) as error:
            running.problems[name] = str(error)
            _log.warning("the channel %s cannot be used, so its notifications wait: %s", name, error)
