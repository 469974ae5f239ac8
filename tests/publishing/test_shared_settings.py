"""What another process gets of the service's settings, and what it must bring itself."""

from __future__ import annotations

import json
import shutil
from collections.abc import Iterator
from pathlib import Path
from typing import Any, get_args

import pytest
from pydantic import BaseModel

from sardonyx.inputs.entities import Entities
from sardonyx.profiles import Profile
from sardonyx.publishing.settings import PublishingSettings, StreamRules
from sardonyx.publishing.shared_settings import SettingsMismatchError, SharedSettings
from sardonyx.service.connectors.kafka.settings import TopicSettings
from sardonyx.service.connectors.pipeline import JobSettings
from sardonyx.service.settings import ServiceSettings, StreamSettings
from sardonyx.store.pipelines import Options

# A new setting must be added to one of these classes. If publishing depends on it, it belongs in `PublishingSettings`
# or `Options`. If it names a file or may hold a secret, `SharedSettings` must treat it so.
COPIED = {
    "": "result_copies_bytes",
    "streams.x.": "keep_days clock events unwrap follow_references geocode_properties",
    "lookups.x.": "query timeout_seconds tenants",
    "quotas.": """subscriptions endpoints feeds feed_interval_seconds joins keys event_streams requests_per_second
        cpu_seconds_per_minute cost_limit delay_seconds once_per_seconds join_window_seconds join_state_bytes
        subscription_bytes notification_bytes_per_day backlog_bytes buffered_bytes""",
    "broker.": "matcher strategy hits notification_ids",
    "broker.limits.": """document_bytes depth attributes name_bytes text_bytes nodes entity_amplification
        entity_floor_bytes entity_bytes entity_depth doctype json_documents repair query_bytes query_depth query_parts
        cost_limit output_bytes unpacked_bytes unpacked_ratio archive_members archive_depth
        allow_misleading_queries""",
    "broker.xpush.": "top_down early training precompute_values store_bytes",
    "broker.joins.": """lateness grace hold_timeout ahead ahead_by_stream state_bytes memory_bytes results timestamps
        namespaces time_zone""",
}
FILES = {"streams.x.profile", "streams.x.geocodes", "broker.dtd"}
SECRET = {"lookups.x.database"}
LOCAL = {"broker.threads", "broker.register_rows"}
CONNECTIONS = {"store", "schema_name", "kafka"}
SERVICE_ONLY = {
    "data", "host", "port", "public_url", "time_zone", "trusted_proxies", "limits", "allowed_networks", "webhooks",
    "tenant_networks",
    "channels", "notices", "retention_connections", "join_queue_bytes", "publisher_retry_seconds", "log_format", "site",
}  # fmt: skip
NAMING_A_SOURCE = {"kafka", "topic", "runs_on", "pipeline"}
NOT_ON_SPARK = {"extract", "link_prefixes", "link_retry_seconds", "notify_backlog"}


def keys_of(model: type[BaseModel]) -> Iterator[str]:
    """The paths of all settings, with `x` for the name of a stream or look-up."""
    for name, field in model.model_fields.items():
        types = (field.annotation, *get_args(field.annotation))
        if nested := next((kind for kind in types if hasattr(kind, "model_fields")), None):
            prefix = name if nested is field.annotation else f"{name}.x"
            yield from (f"{prefix}.{key}" for key in keys_of(nested))
        else:
            yield name


def paths_of(values: dict[str, Any]) -> Iterator[str]:
    for name, value in values.items():
        yield from (f"{name}.{path}" for path in paths_of(value)) if value and isinstance(value, dict) else [name]


def stored(**fields: Any) -> SharedSettings:
    settings = PublishingSettings(**fields)
    entities = settings.broker.dtd and Entities.read(settings.broker.dtd)
    return SharedSettings.from_json(SharedSettings.of(settings, entities, "salt", {}, []).to_json())


def test_every_setting_is_classified() -> None:
    copied = {prefix + name for prefix, names in COPIED.items() for name in names.split()}
    assert set(keys_of(PublishingSettings)) == copied | FILES | SECRET | LOCAL
    shared = stored(streams={"x": {}}, lookups={"x": {"query": "SELECT 1, 2"}})
    with_zone = stored(broker={"joins": {"timestamps": {"x": "/a/@t"}, "time_zone": "+02:00"}})
    assert with_zone.values["broker"]["joins"]["time_zone"] == "+02:00"
    assert set(paths_of(shared.values)) == copied
    assert ServiceSettings.model_fields.keys() - PublishingSettings.model_fields.keys() == CONNECTIONS | SERVICE_ONLY
    assert StreamSettings.model_fields.keys() - StreamRules.model_fields.keys() == {"sources"}
    of_sources = {*TopicSettings.model_fields, *JobSettings.model_fields}
    assert of_sources == {*Options._fields, *NAMING_A_SOURCE, *NOT_ON_SPARK}


def test_values_are_the_services_and_threads_are_local(tmp_path: Path) -> None:
    joins = {"lateness": "7 us", "ahead_by_stream": {"é": "100000000 d"}, "timestamps": {"é": "/a/@t"}}
    fields = {
        "streams": {"é": {"profile": "cap", "events": True, "keep_days": float("inf")}, "b": {"keep_days": 30}},
        "lookups": {"credit": {"query": "SELECT 1, 2", "tenants": ["acme"]}},
    }
    shared = stored(**fields, broker={"joins": joins, "threads": 9})
    local = PublishingSettings(streams={**fields["streams"], "b": {}}, broker={"joins": joins, "threads": 1})
    assert shared.resolve(local, tmp_path) == PublishingSettings(**fields, broker=local.broker)
    assert shared.overridden(local) == ["streams.b.keep_days", "lookups.credit"]


def test_a_setting_of_a_later_release_is_named(tmp_path: Path) -> None:
    (shared := stored()).values["quotas"]["later"] = 1
    with pytest.raises(SettingsMismatchError, match=r"quotas\.later is not a setting"):
        shared.resolve(PublishingSettings(), tmp_path)


@pytest.mark.parametrize("name", Profile.names())
def test_a_profile_of_the_user_needs_no_copy(tmp_path: Path, name: str) -> None:
    folder = shutil.copytree(Profile.load(name).folder, tmp_path / "mine")
    shared = stored(streams={"s": {"profile": str(folder)}})
    shutil.rmtree(folder)
    taken = Profile.load(shared.resolve(PublishingSettings(), tmp_path).streams["s"].profile)
    assert taken.model_dump() == Profile.load(name).model_dump() | {"name": "mine", "folder": taken.folder}


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_a_table_of_geocodes_is_stored_once(tmp_path: Path, encoding: str) -> None:
    (file := tmp_path / "codes.json").write_text('{"name": "Zürich"}', encoding)
    shared = stored(streams={name: {"geocodes": file} for name in "ab"})
    file.unlink()
    (taken,) = {stream.geocodes for stream in shared.resolve(PublishingSettings(), tmp_path).streams.values()}
    assert json.loads(taken.read_bytes()) == {"name": "Zürich"}


def test_entities_are_the_services_even_if_a_module_of_the_local_dtd_differs(tmp_path: Path) -> None:
    (dtd := tmp_path / "main.dtd").write_text('<!ENTITY % module SYSTEM "module.ent">%module;')
    (module := tmp_path / "module.ent").write_text(
        """<!ENTITY a '&#252; "&b;" &#37; <i>&#38;#60;</i>'><!ENTITY b ""><!ENTITY lt "&#38;#60;">"""
    )
    shared, local, entities = stored(broker={"dtd": dtd}), PublishingSettings(broker={"dtd": dtd}), Entities.read(dtd)
    assert shared.resolve(local, tmp_path).broker.dtd == dtd
    module.write_text('<!ENTITY a "old">')
    assert Entities.read(shared.resolve(local, tmp_path).broker.dtd) == entities
    assert stored().resolve(local, tmp_path).broker.dtd is None


@pytest.mark.parametrize(
    ("field", "value", "accepted", "refused"),
    [
        ("database", "postgresql://a:hunter2@db/crm", "postgres://b:other@db:5432/crm", "postgresql://a:hunter2@db/x"),
        ("database", "postgresql:///crm?host=a&password=hunter2", "postgresql://a/crm", "postgresql:///crm?host=b"),
        ("query", "SELECT dblink('password=hunter2')", "SELECT dblink('password=hunter2')", "SELECT dblink('')"),
    ],
)
def test_secrets_come_from_the_local_settings(
    tmp_path: Path, field: str, value: str, accepted: str, refused: str
) -> None:
    def lookups(given: str) -> dict[str, Any]:
        return {"credit": {"query": "SELECT 1, 2", field: given}}

    shared, local = stored(lookups=lookups(value)), PublishingSettings(lookups=lookups(accepted))
    assert "hunter2" not in shared.to_json()
    assert (shared.resolve(local, tmp_path), shared.overridden(local)) == (local, [])
    with pytest.raises(SettingsMismatchError, match=rf"^lookups\.credit\.{field} differs") as raised:
        shared.resolve(PublishingSettings(lookups=lookups(refused)), tmp_path)
    assert "hunter2" not in str(raised.value)
    with pytest.raises(SettingsMismatchError, match=rf"^lookups\.credit\.{field} .* Copy it"):
        shared.resolve(PublishingSettings(), tmp_path)
