"""A selection of the tests on the newest Spark 4, which pip installs ahead of this environment's packages."""

from __future__ import annotations

import os
import subprocess
import sys

import pytest

from tests.support.loopback import LOG_VARIABLE

SELECTION = [
    "streams/test_backlog.py::test_a_batch_that_is_replayed_after_a_restart_waits_too",
    "streams/test_fetching.py",
    "streams/test_monitoring.py",
    "streams/test_stuck_tasks.py",
    "subscriptions/test_tables.py",
    "joins/test_buckets.py::test_a_pipeline_continues_where_it_began_to_join",
    "joins/test_buckets.py::test_a_table_warns_of_hot_keys_and_outlives_its_source",
    "column/test_columns.py",
    "joins/test_deadlines.py",
    "test_demo.py::test_the_demonstration_shows_matches_results_and_dead_letters",
    "column/test_extremes.py::test_joins_report_invalid_ids_streams_and_timestamps",
    "column/test_fields.py",
    "test_interpreters.py",
    "joins/test_joins.py::test_alerts_about_one_trigger_are_those_that_a_broker_finds",
    "joins/test_joins.py::test_documents_that_joins_publish_are_matched_too",
    "column/test_json.py",
    "pipeline/test_pipeline.py::test_once_over_what_is_there_and_never_over_earlier_results",
    "pipeline/test_pipeline.py::test_a_stream_goes_on_follows_changes_and_repeats_a_batch_in_place",
    "pipeline/test_pipeline.py::test_columns_of_other_formats_streams_and_timestamps",
    "pipeline/test_pipeline_fields.py",
    "jvm/test_private_members.py",
    "inputs/test_records.py::test_records_keep_namespaces_and_bytes",
    "pipeline/test_remote.py::test_a_stream_follows_generations_that_are_published_to_a_uri",
    "pipeline/test_remote.py::test_remote_files_give_the_rows_of_local_ones",
    "pipeline/test_reruns.py",
    "reading/",
    "column/test_shipping.py",
    "pipeline/test_tables.py",
    "pipeline/test_tuning.py",
    "test_versions.py::test_subscriptions_in_a_dataframe",
]


def test_subscriptions_in_a_dataframe(spark):
    from sardonyx.spark import matcher

    rules = spark.sql("SELECT 'a' AS subscription_id, '/a' AS query")
    assert len(matcher(rules)) == 1
    assert rules.limit(0).toArrow().to_pydict() == {"subscription_id": [], "query": []}


@pytest.mark.parametrize(("has_jvm", "package"), [(True, "pyspark"), (False, "pyspark-client")])
def test_an_older_pyspark_is_refused_with_the_remedy(has_jvm, package):
    program = "import pyspark; pyspark.__version__ = '4.2.1'; "
    program += "" if has_jvm else "del pyspark.SparkContext; "
    done = subprocess.run(
        [sys.executable, "-c", f"{program}import sardonyx.spark.portability"], capture_output=True, text=True
    )
    assert "MissingExtraError: sardonyx.spark needs Spark 4.3 or later" in done.stderr
    assert f"pip install '{package}>=4.3,<5'" in done.stderr


@pytest.mark.spark
@pytest.mark.soak
@pytest.mark.timeout(3600)
def test_the_newest_spark(repository, tmp_path):
    packages = tmp_path / "packages"
    environment = {name: value for name, value in os.environ.items() if "SPARK" not in name and name != LOG_VARIABLE}
    install = [sys.executable, "-m", "pip", "install", "--quiet", "--no-compile", "--target", packages]
    subprocess.run([*install, "pyspark<5"], check=True, env=environment)
    options = {"cwd": repository, "env": environment | {"PYTHONPATH": str(packages)}, "check": True}
    where = "import pyspark, sys; print(pyspark.__version__); assert pyspark.__file__.startswith(sys.argv[1])"
    subprocess.run([sys.executable, "-c", where, packages], **options)
    tests = [f"tests/spark/{name}" for name in SELECTION]
    subprocess.run(
        [sys.executable, "-m", "pytest", "-q", "--tb=short", "--basetemp", tmp_path / "runs", *tests], **options
    )
