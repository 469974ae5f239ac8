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

env:
  # A new Rust brings new lints, which only the weekly run should meet. constraints.txt pins those of Python.
  RUSTUP_TOOLCHAIN: ${{ github.event_name == 'schedule' && 'stable' || '1.100.1' }}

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
        targets: ${{ fromJSON(github.event_name == 'schedule' && '["newest"]' || '["test", "test-long PROFILE=release", "test-servers", "test-spark", "test-versions", "test-alone", "test-rust", "demo"]') }}
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      - uses: actions/setup-java@v5
        with:
          distribution: temurin
          java-version: "25"
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal --component clippy,rustfmt
      - run: sudo apt-get update -qq && sudo apt-get install -y -qq pgbouncer
      - uses: Swatinem/rust-cache@v2
        with:
          key: ${{ matrix.targets }}
      - name: Keep the downloaded servers
        uses: actions/cache@v4
        with:
          path: ~/.cache/sardonyx-tests
          key: servers-${{ matrix.targets }}-${{ hashFiles('tests/support/servers/*.py', 'constraints.txt', 'pyproject.toml') }}
          restore-keys: servers-${{ matrix.targets }}-
      - run: make PYTHON=python ${{ matrix.targets }}

  # One abi3 wheel for each platform covers Python 3.15 and later. It is built from the sdist.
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
          python-version-file: .python-version
      - run: rustup toolchain install ${{ env.RUSTUP_TOOLCHAIN }} --profile minimal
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
      - if: matrix.runner == 'ubuntu-24.04'
        uses: actions/upload-artifact@v4
        with:
          name: sdist
          path: dist/*.tar.gz
          if-no-files-found: error

  # The next three jobs do not block a release.
  first-steps:
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 45
    strategy:
      fail-fast: false
      matrix:
        runner: [windows-2025, macos-15]
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      - run: rustup toolchain install ${{ env.RUSTUP_TOOLCHAIN }} --profile minimal
      - run: python -m pip install --constraint constraints.txt . pytest
      - run: python -m tests.versions.first_steps

  first-steps-on-alpine:
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: |
          docker run --volume "$PWD:/source" --workdir /source --env RUSTUP_TOOLCHAIN python:3.15-alpine sh -ec '
            apk add --quiet build-base rustup
            rustup-init -y --profile minimal --default-toolchain "$RUSTUP_TOOLCHAIN"
            . "$HOME/.cargo/env"
            pip install --constraint constraints.txt . pytest
            python -m tests.versions.first_steps'

  container:
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: docker build --file Containerfile --tag sardonyx .
      - name: Start the service
        run: |
          docker run --detach --name sardonyx --publish 127.0.0.1:8484:8484 sardonyx
          curl --fail --retry 30 --retry-delay 2 --retry-all-errors http://127.0.0.1:8484/healthz
      - if: failure()
        run: docker logs sardonyx

  # Artifacts expire, so a tag gets a release that keeps its wheels and its sdist.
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
          merge-multiple: true
          path: dist
      - name: Attach the wheels and the sdist to the release
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
        run: |
          for wheel in dist/*.whl; do
            [[ $wheel == "dist/sardonyx-${GITHUB_REF_NAME#v}-"* ]] || { echo "$wheel is not of $GITHUB_REF_NAME" >&2; exit 1; }
          done
          gh release view "$GITHUB_REF_NAME" >/dev/null ||
            gh release create "$GITHUB_REF_NAME" --verify-tag --notes "See CHANGELOG.md and docs/upgrading.md."
          gh release upload "$GITHUB_REF_NAME" dist/*.whl dist/*.tar.gz --clobber
