"""`sardonyx.spark.read`: Python workers read the files themselves, so that no payload passes through the JVM.

The driver lists the files (`listing`) and divides them among tasks (`planning`). A task reads its splits
(`documents`), matches the documents (`matching`) and makes the rows (`rows`). These modules need no JVM.
"""
