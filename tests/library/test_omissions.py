"""What a `Broker` leaves out of an answer or a restored state is reported."""

import json
from pathlib import Path

import pytest
from click.testing import CliRunner

from sardonyx import Broker, BrokerSettings, Document, Limits
from sardonyx.cli import main
from sardonyx.errors import CostLimitError

JOIN = "/a->a[@k->x] FOLLOWED BY{x = y, 1 h} /b->b[@k->y]"


def test_groups_name_a_failing_transformation() -> None:
    broker = Broker()
    queries = {"bad": "xs:integer($i) > 0", "good": "$i = 'x'"}
    broker.register_many((name, f"for $i in //i where {test} return $i", "xquery") for name, test in queries.items())
    with pytest.warns(UserWarning, match="left out: 1, such as 'bad': .*FORG0001"):
        assert list(broker.groups("<d><i>x</i></d>")) == ["good"]
    assert list(broker.groups("<d><i>1</i></d>")) == ["bad"]


def test_groups_name_a_transformation_beyond_the_limits() -> None:
    broker = Broker(BrokerSettings(limits=Limits(output_bytes=2000)))
    broker.register_many((name, f"for $n in //{name} return $n", "xquery") for name in ("large", "small"))
    with pytest.warns(UserWarning, match="left out: 1, such as 'large'"):
        assert list(broker.groups(f"<d><large>{'x' * 5000}</large><small/></d>")) == ["small"]


def test_groups_keep_the_lists_of_an_empty_inner_loop() -> None:
    inner = "for $j in $i/j return <y>{$j/a}{for $k in $j/k return <z>{$k/b}</z>}{$j/c}</y>"
    broker = Broker()
    broker.register("t", f"for $i in /r/i return <x>{{{inner}}}{{$i/d}}</x>", language="xquery")
    groups = broker.groups("<r><i><d/></i><i><j><c/></j><j><a/><k><b/></k></j><d/></i></r>")
    assert groups == {"t": [[[], [], [], ["<d/>"]], [["<a/>"], ["<b/>"], ["<c/>"], ["<d/>"]]]}


def test_only_output_bytes_bounds_the_nodes() -> None:
    document = f"<d>{'<i/>' * 1500}</d>"
    (result,) = Broker.open({"all": "//i"}).match(document, nodes=True)
    assert [node.path for node in result.nodes] == [f"/d/i[{number}]" for number in range(1, 1501)]
    small = Broker(BrokerSettings(limits={"output_bytes": 10_000}))
    small.register("all", "//i")
    with pytest.raises(CostLimitError, match="output_bytes"):
        small.match(document, nodes=True)


def test_the_command_line_gives_all_nodes(tmp_path: Path) -> None:
    (tmp_path / "d.xml").write_text(f"<d>{'<i/>' * 1001}</d>")
    done = CliRunner().invoke(main, ["match", "--nodes", "--json", "-q", "//i", str(tmp_path / "d.xml")])
    assert (done.exit_code, done.stderr, len(json.loads(done.stdout)["nodes"])) == (0, "", 1001)


def test_restoring_names_the_joins_that_lose_their_state(tmp_path: Path) -> None:
    before, after = Broker(), Broker()
    before.register_many((name, JOIN, "xscl") for name in ("same", "changed", "missing"))
    before.publish(Document("a", "<a k='1'/>"))
    before.save_state(tmp_path / "state")
    after.register_many(
        [("same", JOIN, "xscl"), ("changed", JOIN.replace("1 h", "2 h"), "xscl"), ("new", JOIN, "xscl")]
    )
    with pytest.warns(UserWarning, match="saved joins") as caught:
        after.restore_state(tmp_path / "state")
    changed, missing = (str(each.message) for each in caught)
    assert changed.endswith("start with an empty state: 1, such as 'changed'")
    assert missing.endswith("before you restore it): 1, such as 'missing'")
    assert [each.subscription_id for each in after.publish(Document("b", "<b k='1'/>"))] == ["same"]
