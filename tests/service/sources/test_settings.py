"""The key that names a connector selects its settings."""

import copy
import pickle
from importlib.metadata import EntryPoint
from pathlib import Path

import pytest

from sardonyx.errors import SettingsError
from sardonyx.service import ServiceSettings
from sardonyx.service.contracts import SourceSettings, registry

CLUSTERS = {"main": {"bootstrap.servers": ""}}


def settings_with(source):
    return ServiceSettings(kafka=CLUSTERS, streams={"s": {"sources": [source]}})


@pytest.mark.parametrize(
    ("given", "name", "seconds"),
    [
        ({"feed": "https://me:s3cret@example.org/a", "headers": {"Key": "s3cret"}}, "https://example.org/a", 60),
        ({"folder": Path("/in"), "record": "a", "every_seconds": 5}, "/in", 5),
        ({"kafka": "main", "topic": "t", "group": "g"}, "kafka:main/t", None),
    ],
)
def test_every_way_to_make_settings_gives_the_same(given, name, seconds):
    source = SourceSettings(**given)
    settings = settings_with(given)
    others = [
        *settings.streams["s"].sources,
        *settings_with(source).streams["s"].sources,
        *ServiceSettings(**settings.model_dump()).streams["s"].sources,
        *ServiceSettings.model_validate_json(settings.model_dump_json()).streams["s"].sources,
        SourceSettings.model_validate(given),
        pickle.loads(pickle.dumps(source)),
        copy.deepcopy(source),
    ]
    assert {source, *others} == {source}
    assert isinstance(source, SourceSettings)
    assert (source.connector, source.name, source.poll_seconds) == (next(iter(given)), name, seconds)
    assert {key: getattr(source, key) for key in given} == given
    assert "s3cret" not in repr(settings)
    assert not hasattr(source, "fed")


@pytest.mark.parametrize(
    ("source", "said"),
    [
        ({"fed": "https://a:s3cret@b"}, r"s.sources.0: none of its keys \(fed\) names .* are feed, folder, kafka"),
        ({"https://a:s3cret@b": None}, r"none of its keys \(\*\*\*\)"),
        ("https://a:s3cret@b", "s.sources.0: it must be a mapping with the key of a connector: feed, folder, kafka"),
        ({"feed": ["https://a:s3cret@b"]}, "s.sources.0: feed: it must be a valid string"),
        ({"feed": "https://b", "headers": "Key: s3cret"}, "s.sources.0: headers: it must be a valid dict"),
        ({"feed": "https://b", "every_seconds": 0}, "s.sources.0: every_seconds: it must be at least 1"),
        (
            {"folder": "/in", "evry": "s3cret"},
            "source /in: evry is not .* only record, .* ignore_formatting, .* and every_seconds go with folder$",
        ),
        ({"folder": "/in", "proxy": "http://a:s3cret@b"}, "settings such as proxy need feed"),
        ({"folder": "/in", "ignore_counters": False}, "settings such as ignore_counters need feed"),
    ],
)
def test_mistakes_are_named_without_their_values(source, said):
    with pytest.raises(SettingsError, match=said) as caught:
        settings_with(source)
    assert "s3cret" not in str(caught.value)


@pytest.mark.parametrize(
    ("target", "said"),
    [("no_such_module:Settings", "cannot be loaded: No module named"), ("pathlib:Path", "must name the connector's")],
)
def test_a_broken_package_concerns_only_settings_that_name_it(monkeypatch, target, said):
    name = target.partition(":")[0]
    monkeypatch.setitem(registry._entry_points("sardonyx.sources"), name, EntryPoint(name, target, "sardonyx.sources"))
    with pytest.raises(SettingsError, match=said):
        settings_with({name: "x"})
    with pytest.raises(SettingsError, match="settings such as topic need kafka"):
        settings_with({"folder": "in", "topic": "t"})
    assert SourceSettings(folder="/in").name == "/in"
