"""Spark warns about pandas 3. The calls that Sardonyx makes should not show that warning."""

import subprocess
import sys

PROGRAM = """
import pandas
import sardonyx.spark.portability
from pyspark.sql.functions import PandasUDFType, pandas_udf
from pyspark.sql.types import LongType

pandas.__version__ = "3.1.0"
import pyspark.testing.utils  # as `lit` does
pandas_udf(lambda batches: batches, LongType(), PandasUDFType.SCALAR_ITER)  # as `mapInArrow` does
"""


def test_calls_that_convert_no_frames_are_quiet() -> None:
    done = subprocess.run([sys.executable, "-c", PROGRAM], capture_output=True, text=True)
    assert done.returncode == 0, done.stderr
    assert "fully support" not in done.stderr
