"""CSV that is written by columns has the bytes that the rules give for each cell."""

import io
import re
from random import Random

import pyarrow as pa

from sardonyx.tables.formats import WRITERS, spreadsheet_text

SIGN = r"[=+\-@\uff1d\uff0b\uff0d\uff20]"


def safe(text):
    inner = re.sub(rf"([;\t\r\n][ \"]*)(?={SIGN})", r"\1'", text)
    return f"'{inner}" if re.match(rf"[\t\r\n]|\s*{SIGN}", text) else inner


def cell(text):
    if text is None:
        return ""
    return safe(text) if text and not re.search(r'[,"\r\n]', text) else '"' + safe(text).replace('"', '""') + '"'


def test_random_texts():
    random = Random(1)
    letters = ["ab1é", 'a,"', "a=-\uff0b ", "a\t", 'a;,"\t\r\n =+-@\uff1d\\\0']
    columns = [["".join(random.choices(own, k=random.randrange(5))) for _ in range(300)] for own in letters]
    spaces = filter(str.isspace, map(chr, range(0x3100)))
    columns.append([*(f"{space}=1" for space in spaces), *[None] * 300][:300])
    table = pa.table([*columns, pa.array([-1] * 300)], names=list("abcdefg"))
    writer = WRITERS[".csv"](file := io.BytesIO(), table.schema)
    for part in (table[:0], table[:7], pa.concat_tables([table[7:100], table[100:]])):
        writer.write(part)
    lines = [",".join(map(cell, row)) + ",-1\r\n" for row in zip(*columns, strict=True)]
    assert file.getvalue().decode() == "\ufeffa,b,c,d,e,f,g\r\n" + "".join(lines)
    texts = [text for column in columns for text in column if text is not None]
    assert writer.escaped_texts == sum(safe(text) != text for text in texts)
    assert list(map(spreadsheet_text, texts)) == list(map(safe, texts))
