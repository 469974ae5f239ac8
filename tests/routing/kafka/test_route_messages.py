"""What `route check` and `route subscribe` say while a site lags behind its file or its registrations."""

from __future__ import annotations

import json

from click.testing import CliRunner

from sardonyx.cli import main, route_subscriptions
from sardonyx.routing.kafka.admin.check import check
from sardonyx.routing.kafka.admin.propagation import wait_in_force
from sardonyx.routing.kafka.admin.state import registered
from tests.routing.kafka_sites import Sites


def test_the_count_to_go_and_the_changed_links(cluster, tmp_path, monkeypatch):
    sites = Sites(tmp_path, cluster[0], [("a", "b"), ("b", "c")])
    a, b, c = (sites.prefix + name for name in "abc")
    with sites.running():
        assert not wait_in_force(sites.settings["a"], 120).waiting
    monkeypatch.setattr(route_subscriptions, "_PROGRESS_SECONDS", 0)
    file = tmp_path / "many.jsonl"
    file.write_text("\n".join(json.dumps({"id": str(number), "query": "/a"}) for number in range(60)))
    command = ["route", "subscribe", str(sites.files["a"]), "-s", str(file), "--wait", "--timeout", "0"]
    assert f"{b} (up to 60 to go)" in CliRunner().invoke(main, command).output
    sites.relink("a", [("a", "b"), ("a", "c")])
    changes = f"this file adds [{a}, {c}] and removes [{b}, {c}]"
    assert [problem.partition(". ")[0] for problem in check(sites.settings["a"]) if "`links`" in problem][:2] == [
        f"the workers of {a} last ran with other `links`: {changes}",
        f"{b} has different `links`: {changes}",
    ]


def test_a_switch_removes_and_a_text_file_replaces_no_line(cluster, tmp_path):
    sites = Sites(tmp_path, cluster[0], [("a", "a")])

    def subscribe(name, text):
        (tmp_path / name).write_text(text)
        command = ["route", "subscribe", str(sites.files["a"]), "-s", str(tmp_path / name), "--timeout", "0"]
        output = CliRunner().invoke(main, command).output
        broker = registered(sites.settings["a"])
        return {name: broker[name].query for name in broker}, output

    assert subscribe("x.txt", "/a\n/b")[0] == {"1": "/a", "2": "/b"}
    queries, output = subscribe("y.txt", "/c")
    assert (queries["1"], "another query already has the id '1'" in output) == ("/a", True)
    queries, output = subscribe("off.csv", "id,query,enabled\n1,/a,no\n3,/c,no")
    assert (queries, "1 subscription switched off" in output) == ({"2": "/b"}, True)
