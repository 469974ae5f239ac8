name: soak

on:
  schedule:
    - cron: "17 3 * * 0"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  # The runner has no ../shared, so tests of recorded answers are skipped; see CONTRIBUTING.md.
  soak:
    runs-on: ubuntu-24.04 # brings Rust and conda
    timeout-minutes: 60 # the build, and a part of at most 30 minutes
    strategy:
      fail-fast: false
      matrix:
        part:
          - core
          - properties
          - joins
          - join-buckets
          - join-busy-keys
          - sql
          - spark
          - spark-kills
          - spark-lost-stage
          - spark-3.5
          - spark-4.0
          - spark-newest
          - wheel
          - service
          - service-kills
          - service-memory
          - brokers
          - broker-kills
          - routing
          - sites
          - sites-spark
          - sites-releases
          - prefilter
          - growing
          - growing-kills
          - simulation
          - simulation-service
          - simulation-driver
          - simulation-executors
          - simulation-prefilter
          - simulation-grown
          - simulation-site
          - simulation-kafka
          - simulation-matching-jobs
          - simulation-publishing-jobs
          - volume
          - parser
          - rust
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # tests build earlier releases
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version: "3.11" # the oldest pandas and NumPy have no wheels for later versions
      - uses: actions/setup-java@v5
        with:
          distribution: temurin
          java-version: "17"
      - run: sudo apt-get update -qq && sudo apt-get install -y -qq pgbouncer
      - uses: Swatinem/rust-cache@v2
      - name: Keep the downloaded servers
        uses: actions/cache@v4
        with:
          path: ~/.cache/sardonyx-tests
          key: soak-servers-${{ matrix.part }}-${{ hashFiles('tests/support/servers/*.py', 'constraints.txt') }}
      - run: make PYTHON=python soak-${{ matrix.part }}
