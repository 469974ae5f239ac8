"""Settings: described, checked when made, read from files and environment, and handed to the core."""

import json
import os
import pickle
import subprocess
import sys
from datetime import timedelta
from typing import Any

import pytest

from sardonyx import Broker, BrokerSettings, JoinSettings, Limits, XPushSettings
from sardonyx.errors import SettingsError
from sardonyx.settings import Settings

PARTS = {"limits": Limits, "xpush": XPushSettings, "joins": JoinSettings}


@pytest.mark.parametrize("cls", [Limits, BrokerSettings, XPushSettings, JoinSettings])
def test_every_setting_is_described(cls: type[Settings]) -> None:
    schema = cls.model_json_schema()
    assert ">>>" not in json.dumps(schema)
    assert list(schema["properties"]) == list(cls.model_fields)
    for name, said in schema["properties"].items():
        assert said["description"].endswith("."), name
        assert "unit" in said or said.get("type") != "integer", name


@pytest.mark.parametrize(
    ("given", "message"),
    [
        ({"limits": {"depth": 0}}, "limits.depth is 0; it must be at least 1"),
        ({"limits": {"depth": 70_000}}, "limits.depth is 70000; it must be at most 65534"),
        ({"limits": {"depth": True}}, "limits.depth is True; it must be a valid integer"),
        ({"limits": {"depth": "deep"}}, "limits.depth is 'deep'; it must be a valid integer"),
        ({"limits": {"document_bytes": 2**31}}, "limits.document_bytes is 2147483648; it must be at most 2147483647"),
        ({"limits": {"doctype": "maybe"}}, "limits.doctype is 'maybe'; it must be 'allow' or 'forbid'"),
        ({"limits": {"nodes": None}}, "limits.nodes is None; it must be"),
        ({"limits": {"depht": 7}}, "limits.depht is not a setting; there are document_bytes, depth"),
        ({"limits": {5: 7}}, "limits.5 is 5"),
        ({"limits": 7}, "limits is 7; it must be"),
        ({"thread": 7}, "thread is not a setting; there are limits"),
        ({"threads": 0}, "threads is 0; it must be at least 1"),
        ({"matcher": "magic"}, "matcher is 'magic'; it must be 'inverted', 'xpush' or 'naive'"),
        ({"register_rows": 0}, "register_rows is 0"),
        ({"dtd": 7}, "dtd is 7; it must be the name of a file, or the text of a DTD"),
        ({"xpush": {"top_down": "maybe"}}, "xpush.top_down is 'maybe'"),
        ({"xpush": {"store_bytes": -1}}, "xpush.store_bytes is -1; it must be at least 0"),
        ({"joins": {"lateness": "-5 s"}}, "joins.lateness is '-5 s'; it must be a time, 0 or more"),
        ({"joins": {"timestamps": {"news": 5}}}, "joins.timestamps.news is 5"),
    ],
)
def test_what_is_refused_is_named_as_it_was_written(given: dict[str, Any], message: str) -> None:
    with pytest.raises(SettingsError) as caught:
        BrokerSettings(**given)
    assert caught.value.message.startswith(message)
    for name, part in PARTS.items():
        if isinstance(given.get(name), dict) and 5 not in given[name]:
            with pytest.raises(SettingsError) as caught:
                part(**given[name])
            assert caught.value.message.startswith(message.removeprefix(f"{name}."))


def test_plain_data() -> None:
    settings = BrokerSettings(threads=3, limits={"depth": "7", "doctype": "forbid"})
    assert settings == BrokerSettings(threads=3, limits=Limits(depth=7, doctype="forbid"))
    assert BrokerSettings(**settings.model_dump(mode="json")) == settings


@pytest.mark.parametrize(
    ("written", "seconds"),
    [(5, 5), ("5", 5), ("5 s", 5), ("1.5h", 5400), ("250 ms", 0.25), ("PT2M", 120), (timedelta(days=2), 172_800)],
)
def test_times(written: Any, seconds: float) -> None:
    assert JoinSettings(lateness=written).lateness == timedelta(seconds=seconds)
    assert JoinSettings(ahead_by_stream={"a": written}).for_core()["ahead_us_by_stream"] == {"a": seconds * 1_000_000}


@pytest.mark.filterwarnings("error")
def test_a_subclass_passes_on_its_own_default() -> None:
    class Shallow(Limits, frozen=True):
        depth: int = 5

    class Derived(Shallow, frozen=True):
        pass

    assert (Derived().depth, Derived().nodes) == (5, Limits().nodes)


def test_they_are_values() -> None:
    one = BrokerSettings(joins=JoinSettings(timestamps={"news": "//date"}), limits=Limits(depth=7))
    other = pickle.loads(pickle.dumps(one))
    assert (one, hash(one)) == (other, hash(other))
    assert one != BrokerSettings()
    with pytest.raises(ValueError, match="frozen"):
        one.threads = 4  # type: ignore[misc]


class TestEnvironment:
    def test_it_counts_where_nothing_else_is_said(self, monkeypatch: pytest.MonkeyPatch) -> None:
        monkeypatch.setenv("SARDONYX_LIMITS__DEPTH", "7")
        monkeypatch.setenv("SARDONYX_THREADS", "3")
        monkeypatch.setenv("SARDONYX_JOINS__LATENESS", "5 s")
        settings = BrokerSettings.from_environment(threads=4, limits={"doctype": "forbid"})
        joins = JoinSettings(lateness=timedelta(seconds=5))
        assert settings == BrokerSettings(limits=Limits(depth=7, doctype="forbid"), threads=4, joins=joins)
        assert Broker().settings.limits.depth == 7
        assert Broker(BrokerSettings()).settings == BrokerSettings()

    def test_it_is_logged(self, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture) -> None:
        monkeypatch.setenv("SARDONYX_LIMITS__DEPTH", "7")
        with caplog.at_level("INFO", "sardonyx"):
            Broker()
        assert "SARDONYX_LIMITS__DEPTH" in caplog.text

    @pytest.mark.parametrize(
        ("name", "value", "message"),
        [
            ("SARDONYX_LIMITS__DEPTH", "deep", "limits.depth is 'deep'"),
            ("SARDONYX_LIMITS__DEPHT", "7", "limits.depht is not a setting"),
            ("SARDONYX_LIMITS", "{", "limits"),
        ],
    )
    def test_mistakes(self, name: str, value: str, message: str, monkeypatch: pytest.MonkeyPatch) -> None:
        monkeypatch.setenv(name, value)
        with pytest.raises(SettingsError, match=message):
            Broker()


def test_an_unknown_matcher_is_refused() -> None:
    with pytest.raises(SettingsError, match="matcher"):
        Broker(matcher="magic")  # type: ignore[arg-type]


def test_reading_the_environment_costs_nothing_where_it_says_nothing() -> None:
    code = "import sys, sardonyx; sardonyx.Broker(); print('pydantic_settings' in sys.modules)"
    environment = {name: value for name, value in os.environ.items() if not name.startswith("SARDONYX_")}
    done = subprocess.run(
        [sys.executable, "-c", code], capture_output=True, text=True, timeout=60, check=True, env=environment
    )
    assert done.stdout.strip() == "False"
