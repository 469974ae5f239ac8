"""The lint that keeps Spark's private interfaces in one package."""

import pytest

pytest.importorskip("pyspark")
from tests.support.private_spark import private_uses


def test_the_lint_finds_private_uses_outside_their_package(tmp_path):
    private = [
        "frame._jdf.schema()",
        "getattr(spark, '_jvm')",
        "frame._collect_as_arrow()",
        "self._jsc = spark.sparkContext._jsc",
        "from pyspark.sql.pandas.serializers import ArrowStreamSerializer",
        "import py4j.java_gateway",
    ]
    public = ["from pyspark.sql import functions", "row._replace(a=1)", "self._path = other._path"]
    for name in ("service/a.py", "spark/jvm/a.py"):
        (tmp_path / name).parent.mkdir(parents=True)
        (tmp_path / name).write_text("\n".join([*private, *public]))
    found = sorted(line.partition(": ")[0] for line in private_uses(tmp_path))
    assert found == [f"service/a.py:{number + 1}" for number in range(len(private))]
