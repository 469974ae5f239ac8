"""DTDs given once: what is read of them, who uses it, and that it changes no answer."""

from pathlib import Path

import pytest

from sardonyx import Broker, BrokerSettings, XPushSettings
from sardonyx.errors import SettingsError
from sardonyx.inputs.element_graph import read_schema

DTD = """
<!ELEMENT report (head, figure*, note?)>
<!ELEMENT head (title)>
<!ELEMENT figure (title, (image | part)+)>
<!ELEMENT part (note*)>
<!ELEMENT title (#PCDATA)>
<!ELEMENT image (#PCDATA)>
<!ELEMENT note (#PCDATA)>
"""
VALID = "<report><head><title>r</title></head><figure><title/><image>1</image><image>2</image></figure></report>"
BROKEN = "<report><figure><part><image>1</image></part><image>2</image></figure></report>"
ALIKE = [
    "for $f in //figure return <x>{$f//image}</x>",
    "for $f in /report/figure return <x>{$f/image}</x>",
    "for $f in /report//figure return <x>{$f//image}</x>",
]


def registered(settings: BrokerSettings) -> Broker:
    broker = Broker(settings)
    report = broker.register_many([(str(number), query, "xquery") for number, query in enumerate(ALIKE)])
    assert not report.refused
    return broker


class TestReading:
    def test_elements_and_order(self) -> None:
        elements, order = read_schema(DTD)
        assert elements["figure"] == ["title", "image", "part"]
        assert elements["note"] == []
        assert order == [["head", "figure", "note"], ["title", "image"], ["title", "part"]]

    def test_an_order_that_another_element_breaks_is_none(self) -> None:
        _, order = read_schema("<!ELEMENT r (x, y)> <!ELEMENT x (a, b, c)> <!ELEMENT y (b, a)> " + leaves("abc"))
        assert order == [["x", "y"], ["a", "c"], ["b", "c"]]
        _, order = read_schema("<!ELEMENT r (a, b)+> " + leaves("ab"))
        assert order == []

    def test_any_allows_everything(self) -> None:
        elements, order = read_schema("<!ELEMENT r (a, b)> <!ELEMENT a ANY> <!ELEMENT b EMPTY>")
        assert elements["a"] == ["r", "a", "b"]
        assert order == []

    @pytest.mark.parametrize(
        ("text", "words"),
        [("<!ELEMENT a (b)>", "'b', which is not declared"), ("<!ELEMENT a EMPTY", "is not a DTD: line 1"), (" ", "")],
    )
    def test_errors_name_the_file(self, text: str, words: str, tmp_path: Path) -> None:
        file = tmp_path / "bad.dtd"
        file.write_text(text)
        with pytest.raises(SettingsError, match=rf"^dtd: .*bad\.dtd.*{words}"):
            Broker(BrokerSettings(dtd=file))

    @pytest.mark.parametrize(
        "rest", ["<!ELEMENT a (b, math?)><!ELEMENT b EMPTY>", '<![%prefixed;[<!ENTITY x "y">]]><!ELEMENT a ANY>']
    )
    def test_errors_name_a_missing_included_file(self, rest: str, tmp_path: Path) -> None:
        (file := tmp_path / "a.dtd").write_text(f'<!ENTITY % names SYSTEM "names.mod">%names;{rest}')
        with pytest.raises(SettingsError, match=f"includes a file that cannot be opened.*: {tmp_path}/names.mod$"):
            Broker(BrokerSettings(dtd=file))

    def test_included_files_are_beside_the_dtd(self, tmp_path: Path) -> None:
        (tmp_path / "a.dtd").write_text('<!ENTITY % names SYSTEM "names.mod">%names;<!ELEMENT a (b)>')
        (tmp_path / "names.mod").write_text("<!ELEMENT b EMPTY>")
        assert read_schema(tmp_path / "a.dtd")[0] == {"a": ["b"], "b": []}

    def test_an_error_in_an_included_file_names_that_file(self, tmp_path: Path) -> None:
        (tmp_path / "a.dtd").write_text('<!ENTITY % names SYSTEM "names.mod">%names;')
        (tmp_path / "names.mod").write_text("\n\n<!ELEMENT b (>")
        with pytest.raises(SettingsError, match=r"names\.mod, line 3"):
            read_schema(tmp_path / "a.dtd")


def leaves(names: str) -> str:
    return " ".join(f"<!ELEMENT {name} EMPTY>" for name in names)


class TestTransformations:
    def test_paths_that_it_makes_equal_share_a_plan(self) -> None:
        assert registered(BrokerSettings(dtd=DTD)).stats()["plans"] == 1
        assert registered(BrokerSettings()).stats()["plans"] == 3

    @pytest.mark.parametrize("strategy", ["naive", "F", "FW", "FWR", "shared"])
    def test_documents_that_break_it_are_answered_all_the_same(self, strategy: str) -> None:
        broker = registered(BrokerSettings(dtd=DTD, strategy=strategy))
        images = "<image>1</image><image>2</image>"
        broken = {"0": f"<x>{images}</x>", "1": "<x><image>2</image></x>", "2": f"<x>{images}</x>"}
        assert broker.transform(VALID) == dict.fromkeys("012", f"<x>{images}</x>")
        assert broker.transform(BROKEN) == broken
        assert broker.match_batch([VALID, BROKEN, VALID]).results()[1] == broken
        assert [len(group) for group in broker.groups(BROKEN)["0"]] == [1]
        assert broker.explain("1", BROKEN).result == broken["1"]
        broker.unregister("2")
        assert list(broker.transform(BROKEN)) == ["0", "1"]

    def test_explain_says_where_it_counts(self) -> None:
        broker = registered(BrokerSettings(dtd=DTD))
        assert "by the DTD a // here says the same" in str(broker.explain("0", VALID))
        assert "by the DTD" not in str(broker.explain("0", BROKEN))


class TestSaved:
    def test_an_index_keeps_it(self, tmp_path: Path) -> None:
        registered(BrokerSettings(dtd=DTD)).save(tmp_path / "q.sdx")
        broker = Broker.load(tmp_path / "q.sdx")
        assert (broker.stats()["dtd_elements"], broker.stats()["plans"]) == (7, 1)
        broker.register("more", "//figure[title and image]")
        assert broker.match(VALID) == ["0", "1", "2", "more"]

    def test_another_one_replaces_it(self, tmp_path: Path) -> None:
        registered(BrokerSettings(dtd=DTD)).save(tmp_path / "q.sdx")
        broker = Broker.load(tmp_path / "q.sdx", BrokerSettings(dtd="<!ELEMENT other EMPTY>"))
        assert (broker.stats()["dtd_elements"], broker.stats()["plans"]) == (1, 3)

    def test_an_index_of_filters_alone_keeps_it(self, tmp_path: Path) -> None:
        broker = Broker(BrokerSettings(dtd=DTD, matcher="xpush", xpush=XPushSettings(training=True)))
        broker.register("1", "//figure[title and image]")
        broker.save(tmp_path / "q.sdx")
        loaded = Broker.load(tmp_path / "q.sdx", BrokerSettings(matcher="xpush"))
        assert loaded.match(VALID) == loaded.match(BROKEN.replace("<part>", "<title/><part>")) == ["1"]
        assert loaded.stats()["dtd_elements"] == 7
        loaded.match("<report><note/><figure/></report>")
        assert loaded.stats()["xpush_unordered_documents"] == 1
