"""The media types of imports, and tables as files."""

import io
from typing import Any

import pyarrow as pa
import pyarrow.parquet as pq

CSV, JSON, LINES, YAML = "text/csv", "application/json", "application/x-ndjson", "application/yaml"
PARQUET, ARROW = "application/vnd.apache.parquet", "application/vnd.apache.arrow.stream"
XLSX = "application/vnd.openxmlformats-officedocument.spreadsheetml.sheet"


def parquet(table: pa.Table, **options: Any) -> bytes:
    pq.write_table(table, out := io.BytesIO(), compression="zstd", store_schema=False, **options)
    return out.getvalue()


def arrow(table: pa.Table, compression: str | None = "zstd") -> bytes:
    options = pa.ipc.IpcWriteOptions(compression=compression)
    with pa.ipc.new_stream(out := io.BytesIO(), table.schema, options=options) as writer:
        writer.write_table(table)
    return out.getvalue()
