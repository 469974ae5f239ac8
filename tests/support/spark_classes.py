"""Writes a class-data archive, with which a JVM of Spark starts in about half the time.

    python -m tests.support.spark_classes ARCHIVE

The archive holds the classes that a small job loads. A JVM ignores it if the JVM or Spark's jars have changed since.
"""

import os
import sys
import tempfile

from pyspark import SparkContext

from sardonyx.spark import local_session, matcher, notification_rows


def main(archive: str) -> None:
    os.environ["SPARK_SUBMIT_OPTS"] = f"-XX:ArchiveClassesAtExit={archive} -Xlog:cds*=off"
    spark = local_session()
    with tempfile.TemporaryDirectory() as folder:
        spark.range(2).selectExpr("id", "'<a/>' AS payload").write.json(f"{folder}/in")
        documents = spark.readStream.json(f"{folder}/in", "id long, payload string")
        matched = documents.select("*", matcher([("all", "/a")])("payload", document_id="id").alias("matches"))
        writer = notification_rows(matched).writeStream.option("checkpointLocation", f"{folder}/state")
        writer.trigger(availableNow=True).start(f"{folder}/out").awaitTermination()
        spark.read.parquet(f"{folder}/out").groupBy("id").count().orderBy("id").toArrow()
    spark.stop()
    # The JVM ends when its input does, and then writes the archive.
    SparkContext._gateway.proc.communicate()


if __name__ == "__main__":
    main(*sys.argv[1:])
