"""Tables and lists for people look as Rich would draw them, and lose no text in a narrow terminal."""

import io
from random import Random

import pytest
from rich.cells import cell_len
from rich.console import Console
from rich.table import Column, Table
from rich.text import Text

from sardonyx.cli.layout import Layout

HEADINGS = ["document", "[b]name"]
ROWS = [[("a.xml", ""), ("[red]:smile:[/red]", "green")], [("注文.xml", ""), ("Mu\u0308ller", "dim")], [("alone", "")]]


def printed(draw, encoding="utf-8", width=80, **options):
    file = io.TextIOWrapper(io.BytesIO(), encoding)
    console = Console(file=file, width=width, _environ={}, **options)
    draw(console, layout := Layout(console))
    layout.print()
    return file.buffer.getvalue().decode(encoding)


def looks(output):
    """Each visible character with its style."""
    text, console = Text.from_ansi(output), Console()
    return [(each, each != " " and text.get_style_at_offset(console, at)) for at, each in enumerate(text.plain)]


@pytest.mark.parametrize("options", [{}, {"force_terminal": True}, {"force_terminal": True, "no_color": True}])
@pytest.mark.parametrize(("encoding", "rows"), [("utf-8", ROWS), ("ascii", ROWS[::2])])
def test_a_table_looks_like_that_of_rich(options, encoding, rows):
    table = Table(*(Column(Text(each)) for each in HEADINGS), border_style="dim", header_style="bold")
    for row in rows:
        table.add_row(*(Text(*cell) for cell in row))
    ours = printed(lambda _, layout: layout.add_table(HEADINGS, rows), encoding, **options)
    assert looks(ours) == looks(printed(lambda console, _: console.print(table), encoding, **options))
    assert ("\x1b" in ours) == bool(options)


@pytest.mark.parametrize("width", [5, 17, 40])
def test_folded_cells_keep_their_text_and_their_columns(width):
    random = Random(width)
    texts = [
        ["".join(random.choices(letters, k=random.randrange(30))) for _ in range(3)] for letters in ("ab ", "aé注 ")
    ]
    output = printed(lambda _, out: out.add_table("xyz", [[(each, "") for each in row] for row in texts]), width=width)
    lines = output.splitlines()
    assert len({cell_len(line) for line in lines}) == 1
    assert cell_len(lines[0]) <= max(width, 16)
    columns = zip(*(line.split("│")[1:-1] for line in lines if line.startswith("│")), strict=True)
    for shown, given in zip(columns, zip(*texts, strict=True), strict=True):
        assert "".join(shown).replace(" ", "") == "".join(given).replace(" ", "")


def test_lines_are_folded_or_cut_below_their_indent():
    def draw(_console, layout):
        layout.add_line(2, "one two three abcdefghijkl")
        layout.add_cut_line(4, "one two three", "")
        layout.add_spans(2, ("one t", ""), ("wo thr", "bold"), ("ee", ""))

    assert printed(draw, width=12, force_terminal=True).splitlines() == [
        *("  one two", "  three", "  abcdefghij", "  kl", "    one two…"),
        *("  one t\x1b[1mwo\x1b[0m", "  \x1b[1mthr\x1b[0mee"),
    ]
