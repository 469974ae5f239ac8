name: ci

on:
  push:
    branches: [main]
    tags: ["v*"]
  pull_request:
  schedule:
    - cron: "17 3 * * 1"
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  # The runner has no ../shared, so tests of recorded answers are skipped; see CONTRIBUTING.md.
  # The parts of `make test` run side by side with locked dependencies, and once a week as a whole with the newest ones.
  test:
    runs-on: ubuntu-24.04 # brings Rust, Chrome and chromedriver
    timeout-minutes: 60
    strategy:
      fail-fast: false
      matrix:
        python: ["3.11", "3.13"]
        targets: ${{ fromJSON(github.event_name == 'schedule' && '["newest"]' || '["rust-test lint types", "python-test", "spark-test"]') }}
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version: ${{ matrix.python }}
          cache: pip
          cache-dependency-path: constraints.txt
      - uses: actions/setup-java@v5
        with:
          distribution: temurin
          java-version: "17"
      - run: sudo apt-get update -qq && sudo apt-get install -y -qq pgbouncer
      - uses: Swatinem/rust-cache@v2
        with:
          key: ${{ matrix.python }}-${{ matrix.targets }}
      - name: Keep the downloaded servers
        uses: actions/cache@v4
        with:
          path: ~/.cache/sardonyx-tests
          key: servers-${{ matrix.targets }}-${{ hashFiles('tests/support/servers/*.py', 'constraints.txt') }}
          restore-keys: servers-${{ matrix.targets }}-
      - run: make PYTHON=python ${{ matrix.targets }}

  # One abi3 wheel for each platform covers Python 3.11 and later.
  wheel:
    if: github.event_name != 'schedule'
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 45
    strategy:
      fail-fast: false
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm, macos-15]
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version: "3.11"
      - uses: PyO3/maturin-action@v1
        with:
          args: --release --locked --out dist
          manylinux: "2_28"
      - name: Try the wheel
        run: |
          python -m pip install dist/*.whl
          echo '/order[@total > 100]' > queries.txt
          echo '<order total="250"/>' | sardonyx match -s queries.txt -
      - uses: actions/upload-artifact@v4
        with:
          name: wheel-${{ matrix.runner }}
          path: dist/*.whl
          if-no-files-found: error
