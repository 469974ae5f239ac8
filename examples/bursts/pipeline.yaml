# Alerts from the folder `inbox` into the Delta table `alerts`; paths are relative to the working directory.
source: {path: inbox, options: {pathGlobFilter: "*.xml", maxFilesPerTrigger: 10000}}
subscriptions: subscriptions.yaml
fields:
  mission: substring-before(/*/@ivorn, '#')
  trigger_id: {path: "/*/What/Param[@name = 'TrigID']/@value", type: bigint}
  sent: {path: /*/Who/Date, type: timestamp, time_zone: UTC}
  significance: {path: "/*/What/Param[@name = 'Burst_Signif']/@value", type: "decimal(8,2)"}
  right_ascension: {path: //Position2D/Value2/C1, type: double}
  declination: {path: //Position2D/Value2/C2, type: double}
sink: {format: delta, path: alerts}
checkpoint: checkpoints/alerts
spark:
  spark.jars.packages: io.delta:delta-spark_4.3_2.13:4.5.0   # the Delta Lake for your version of Spark
  spark.sql.extensions: io.delta.sql.DeltaSparkSessionExtension
  spark.sql.catalog.spark_catalog: org.apache.spark.sql.delta.catalog.DeltaCatalog
  spark.databricks.delta.snapshotPartitions: 2   # Delta's default of 50 suits a cluster
