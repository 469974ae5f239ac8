streams:
  orders:
    sources:
      - sqlite_queue: inbox.db
channels:
  outbox:
    sqlite_queue: outbox.db
