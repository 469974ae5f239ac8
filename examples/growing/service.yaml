store: postgresql://sardonyx@localhost/sardonyx     # run.py puts in the addresses of its own servers
kafka:
  main: {bootstrap.servers: "localhost:9092"}
streams:
  alerts:
    profile: cap
    sources:
      - {kafka: main, topic: alerts, runs_on: spark}
