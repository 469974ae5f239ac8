"""Publishing into the service's store: executors decode, match and write, and the service joins and delivers.

Executors read Kafka with the service's client and settings, and the offsets are in the store, so either side can take a
topic over. A token in the source's row fences a former run. Documents that a join may read wait in a queue, which the
service joins by completed batch, sorted by time. Tasks take the service's settings from the store
(`sardonyx.store.shared_settings`), since two processes never restart at the same moment. Executors run the whole
publish transaction, because matching is only a twentieth of its cost.

Rejected alternatives:

- Spark's Kafka source would need the cluster declared again for the Java client, with its password in the plan, and its
  checkpoint would disagree with the store after a switch or a restore.
- Leaving the documents of joins to the service entirely would let later documents of their partition overtake them.
"""
