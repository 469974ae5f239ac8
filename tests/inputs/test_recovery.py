"""Splitting survives what is no XML between the records, and a broken record takes no other with it."""

import random
import re

import pytest

from sardonyx import Broker, DeadLetter, read_documents
from sardonyx.settings import Limits


def read(source, record="order", **options):
    """The number of each order or the kind of its dead letter, and the warnings."""
    broker, found, warnings = Broker(), [], []
    broker.register("number", "/*/@n")
    for each in read_documents(source, name="log", record=record, on_skip=warnings.append, **options):
        letters = [each] if isinstance(each, DeadLetter) else broker.publish(each).dead_letters
        found.append(letters[0].kind if letters else int(broker.match(each, nodes=True)[0].nodes[0].value))
    return found, warnings


def order(number):
    return b"<order n='%d'><total>%d</total></order>" % (number, 100 * number)


@pytest.mark.parametrize("prefix", [b"2026-05-04 INFO ", b"<34>1 host app: ", b"a < b, it's ", b"<?> <!> \xfc "])
@pytest.mark.parametrize("record", ["order", "/order", "*"])
def test_the_prefixes_of_a_log_are_skipped_with_one_warning(prefix, record):
    found, (warning,) = read(b"x\n" + b"".join(prefix + order(n) + b"\n" for n in range(3)), record)
    assert found == [0, 1, 2]
    assert warning == "in 'log', what is not XML between the records is skipped: first \"x\" in line 1"


def test_a_prefix_that_looks_like_a_tag_does_not_nest():
    found, _ = read(b"".join(b"INFO <main> " + order(n) + b"\n" for n in range(2000)))
    assert found == [*range(2000)]


def test_prefixes_that_look_like_different_tags_do_not_exceed_the_depth():
    found, _ = read(b"".join(b"INFO <worker-%d> " % n + order(n) + b"\n" for n in range(3000)))
    assert found == [*range(3000)]


def test_a_dump_that_ends_between_records_is_reported_also_after_a_banner():
    assert read(b"Export of May\n<all>" + order(0))[0] == [0, "not_well_formed"]


def test_a_banner_changes_neither_nesting_nor_namespaces():
    dump = b"<all><group xmlns='u'><group><order/></group><order/></group></all>"
    for record, count in [("order", 2), ("group/group/order", 1)]:
        found = read_documents(b"Export of May\n" + dump, record=record, on_skip=lambda _: None)
        assert [each.payload for each in found] == [b"<order xmlns='u'/>"] * count


@pytest.mark.parametrize("prefix", [b"Received: ", b"--------\nID: 1\nContent-Type: text/xml\nPayload: "])
def test_a_log_is_not_mistaken_for_mail(prefix):
    assert read(b"".join(prefix + order(n) + b"\n" for n in range(3)))[0] == [0, 1, 2]


def test_sgml_around_the_records():
    filing = (
        b"<SEC-DOCUMENT>1.txt\n<SEC-HEADER>\n<ACCEPTED>2026\nNAME: A & B\n</SEC-HEADER>\n"
        b"<DOCUMENT>\n<TYPE>GRAPHIC\n<TEXT>\nM<?'\"<!]<A\n</TEXT>\n</DOCUMENT>\n"
        b"<DOCUMENT>\n<TYPE>4\n<TEXT>\n<XML>\n<?xml version='1.0'?>\n%s\n</XML>\n"
        b"</TEXT>\n</DOCUMENT>\n</SEC-DOCUMENT>\n"
    )
    found, (warning,) = read(filing % order(1) + filing % order(2))
    assert found == [1, 2]
    assert warning.endswith('first "</SEC-HEADER>" in line 5')


@pytest.mark.parametrize(
    ("broken", "kind"),
    [
        (b"<order n='1'>J\xfcrgen</order>", "encoding"),
        (b"<order n='1' by='J\xfcrgen' xmlns:p='u'></order>", "encoding"),
        (b"<order n='1'><br></order>", "not_well_formed"),
        (b"<order n='1'></b></order>", "not_well_formed"),
        (b"<order n='1'>a < b</order>", "not_well_formed"),
        (b"<order n='1'><total>1", "not_well_formed"),
        (b"<order n='1'><total unit='", "not_well_formed"),
        (b"<order n='1", "not_well_formed"),
        (b"<order n='1'></ord", "not_well_formed"),
        (b"<order n='1'><note><![CDATA[a <b>", "not_well_formed"),
        (b"<order n='1'><!-- a", "not_well_formed"),
        (b"<order n='1'><?print a", "not_well_formed"),
        (b"<order n='1'><parts><order n='7'/><order n='8'>1</order></parts><tot", "not_well_formed"),
    ],
)
@pytest.mark.parametrize("dump", [b"%s", b"<all>%s</all>"])
def test_a_broken_record_is_one_dead_letter(broken, kind, dump):
    assert read(dump % b"\n".join([order(0), broken, order(2), broken, broken, order(5)])) == (
        [0, kind, 2, kind, kind, 5],
        [],
    )


@pytest.mark.parametrize("end", [b"<total>", b"<![CDATA["])
def test_a_record_that_is_not_closed_within_the_limit_gives_back_the_next_ones(end):
    padded = [order(n).replace(b"</order>", b" " * 900 + b"</order>") for n in range(2500)]
    cut = b"<order n='0'>" + end
    dump = b"\n".join([cut, *padded[1:100], cut, *padded[100:]])
    expected = ["limit", *range(1, 100), "not_well_formed", *range(100, 2500)]
    assert read(dump, limits=Limits(document_bytes=1000))[0] == expected


def test_the_namesakes_inside_a_record_that_is_too_large_are_no_records():
    dump = b"<all><order n='0'>%s</order>%s</all>" % (order(7) * 1000, order(1))
    assert read(dump, limits=Limits(document_bytes=1000)) == (["limit", 1], [])


@pytest.mark.parametrize(
    ("record", "first"), [("order|refund", order(0)), ("{u}order|{u}refund", order(0)), ("/all/*", b"<refund n='0'/>")]
)
def test_records_of_other_names_after_a_cut_record_are_read(record, first):
    dump = b"<all xmlns='u'>%s<order n='1'><total>1<refund n='2'/><refund n='3'>%s<order n='5'></all>"
    cut = "not_well_formed"
    assert read(dump % (first, order(4)), record) == ([0, cut, 2, cut, 4, cut], [])


def test_the_dead_letter_of_a_cut_record_says_where_reading_goes_on():
    letter, _ = read_documents(b"<all><new><order>\n\n</new><old><order/></old></all>", record="order")
    assert letter.message == "the record is not closed, and is taken to end before '</new>' in line 3"


def test_a_section_that_may_have_swallowed_records_gets_a_warning():
    whole = b"<order n='%d'><note><![CDATA[text]]></note></order>"
    quoting = b"<order n='3'><![CDATA[<order><![CDATA[text]]]]><![CDATA[></order>]]></order>"
    assert read(whole % 0 + quoting) == ([0, 3], [])
    found, (warning,) = read(whole % 0 + (whole % 1)[:-19] + whole % 2 + quoting)
    assert found == [0, 1, 3]
    assert warning.startswith("'log#1' may have been cut off inside a CDATA section")


def test_records_that_are_cut_anywhere():
    for seed in range(60):
        pick = random.Random(seed)
        is_cut = [pick.random() < 0.3 for _ in range(20)] + [False]
        lines = [order(n)[: pick.randrange(7, len(order(n)) - 7)] if cut else order(n) for n, cut in enumerate(is_cut)]
        found, _ = read(b"\n".join(b"INFO " + line for line in lines))
        assert found == ["not_well_formed" if cut else n for n, cut in enumerate(is_cut)], seed


def test_errors_name_the_line_and_say_that_the_rest_is_not_read():
    padding = b"<!-- -->\n" * 20_000
    source = b"<all>\n" + padding + b"<order>\n<order>\xff</order>\n" + padding + b"<a xmlns:p=u><order/></a></all>"
    cut, misencoded, last = read_documents(source, record="order")
    assert [(each.kind, each.line) for each in (cut, misencoded)] == [("not_well_formed", 20_002), ("encoding", 20_003)]
    assert last.line == 40_004
    assert re.search("; the rest is not read$", last.message)


def test_a_bad_character_in_utf_16_spoils_one_record():
    text = "\ufeff<order n='0'/><order n='1'>\ud800</order><order n='2'/>"
    assert read(text.encode("utf-16-le", "surrogatepass"))[0] == [0, "encoding", 2]


@pytest.mark.parametrize("between", [1, 5000])
@pytest.mark.parametrize("cut", [b"<order n='1'><total", b"<order n='1'><total>100"])
@pytest.mark.parametrize(
    ("headless", "letters"), [(b"<order n='2><total>2</total></order>", 1), (b"<total>2</total></order>", 0)]
)
def test_the_end_tag_of_a_broken_record_does_not_close_an_earlier_one(between, cut, headless, letters):
    numbers = range(10, 10 + between)
    found, warnings = read(b"\n".join([b"<all>", order(0), cut, *map(order, numbers), headless, order(3), b"</all>"]))
    assert found == [0, "not_well_formed", *numbers, *["not_well_formed"] * letters, 3]
    assert len(warnings) == 1


def test_where_records_nest_a_malformed_one_keeps_its_parts():
    intact, malformed = (b"<order n='%d'>%s%s</order>" % (n, order(9), flaw) for n, flaw in enumerate([b"", b"<a>"]))
    assert read(b"<all>" + intact + malformed + order(2) + b"</all>") == ([0, "not_well_formed", 2], [])


def test_a_deep_malformed_record_says_that_its_parts_are_not_read():
    deep = b"<order>" * 100_000 + b"<a>" + b"</order>" * 100_000
    letter, last = read_documents(b"<all>" + deep + b"\n" + order(1) + b"</all>", record="order")
    assert "the records inside it, up to line 1, are not read" in letter.message
    assert last.payload == order(1)


def test_text_that_looks_like_a_start_tag_costs_only_its_record():
    bad = b"<order n='1'><note>size <order limit</note></order>"
    dump = b"<all>" + (bad + order(2)) * 3 + b"</all>"
    assert [each.payload for each in read_documents(dump, record="order")] == [bad, order(2)] * 3
