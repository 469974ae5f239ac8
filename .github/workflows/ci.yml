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
  # Each tier has a job with the locked dependencies. Once a week, all of them run with the newest ones instead.
  # The long tier has the random comparisons in full, so it tests the core as it is shipped.
  test:
    runs-on: ubuntu-24.04 # brings Rust, Chrome and chromedriver
    timeout-minutes: ${{ github.event_name == 'schedule' && 90 || 45 }}
    strategy:
      fail-fast: false
      matrix:
        python: ["3.11", "3.13"]
        targets: ${{ fromJSON(github.event_name == 'schedule' && '["newest"]' || '["test", "test-long PROFILE=release", "test-servers", "test-spark", "test-alone", "test-rust"]') }}
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version: ${{ matrix.python }}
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
      - run: make PYTHON=python wheel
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

  # Artifacts expire, so a tag gets a release that keeps its wheels.
  release:
    if: github.ref_type == 'tag' && github.event_name == 'push'
    needs: [test, wheel]
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v4
        with:
          pattern: wheel-*
          merge-multiple: true
          path: dist
      - name: Attach the wheels to the release
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
        run: |
          for wheel in dist/*.whl; do
            [[ $wheel == "dist/sardonyx-${GITHUB_REF_NAME#v}-"* ]] || { echo "$wheel is not of $GITHUB_REF_NAME" >&2; exit 1; }
          done
          gh release view "$GITHUB_REF_NAME" >/dev/null ||
            gh release create "$GITHUB_REF_NAME" --verify-tag --notes "See CHANGELOG.md and docs/upgrading.md."
          gh release upload "$GITHUB_REF_NAME" dist/*.whl --clobber
