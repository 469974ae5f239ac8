name: soak

on:
  schedule:
    - cron: "17 3 * * 0"
  workflow_dispatch:

permissions:
  contents: read

env:
  RUSTUP_TOOLCHAIN: "1.100.1"

jobs:
  parts:
    runs-on: ubuntu-24.04
    outputs:
      targets: ${{ steps.list.outputs.targets }}
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - id: list
        run: echo "targets=$(make --silent list-soak | jq --raw-input . | jq --slurp --compact-output .)" >>"$GITHUB_OUTPUT"

  # The runner has no ../shared, so tests of recorded answers are skipped; see CONTRIBUTING.md.
  soak:
    needs: parts
    runs-on: ubuntu-24.04 # brings Rust and conda
    timeout-minutes: 60 # the build, and a part of at most 30 minutes
    strategy:
      fail-fast: false
      matrix:
        target: ${{ fromJSON(needs.parts.outputs.targets) }}
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # tests build earlier releases
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      - uses: actions/setup-java@v5
        with:
          distribution: temurin
          java-version: "25"
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal
      - run: sudo apt-get update -qq && sudo apt-get install -y -qq pgbouncer
      - uses: Swatinem/rust-cache@v2
      - name: Keep the downloaded servers
        uses: actions/cache@v4
        with:
          path: ~/.cache/sardonyx-tests
          key: servers-${{ matrix.target }}-${{ hashFiles('tests/support/servers/*.py', 'constraints.txt', 'pyproject.toml') }}
      - run: make PYTHON=python ${{ matrix.target }}
