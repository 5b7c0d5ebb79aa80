name: CI
on:
  pull_request:
  push:
    branches: [main]

permissions:
  contents: read

concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  list:
    runs-on: ubuntu-latest
    outputs:
      jobs: ${{ steps.list.outputs.jobs }}
    steps:
      - uses: actions/checkout@v5
      - id: list
        run: echo "jobs=$(.ci/run list | jq --raw-input --null-input --compact-output '[inputs]')" >>"$GITHUB_OUTPUT"

  linux:
    name: ${{ matrix.job }}
    needs: list
    runs-on: ubuntu-latest
    timeout-minutes: 120
    strategy:
      fail-fast: false
      matrix:
        job: ${{ fromJSON(needs.list.outputs.jobs) }}
    # The jobs install Debian packages, and some create namespaces and loop devices as root.
    container:
      image: rust:1.100-bookworm
      options: --privileged --init --ulimit nofile=65536 --volume /dev:/dev
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # the upgrade tests build earlier releases
      - uses: actions/setup-go@v6
        with:
          go-version-file: go.mod
          cache-dependency-path: "**/go.sum"
      - uses: actions/setup-node@v5
        with:
          node-version: 26
      - uses: actions/setup-java@v5
        with:
          distribution: temurin
          java-version: 25
      - uses: stCarolas/setup-maven@v5
        with:
          maven-version: 3.10.3
      - uses: mamba-org/setup-micromamba@v2
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - name: Install the other toolchains
        run: |
          apt-get update -qq
          micromamba create --quiet --yes --prefix /opt/toolchains --channel conda-forge \
            python=3.15 cmake=4.4 gcc_impl_linux-64=16 gxx_impl_linux-64=16
          for program in python3 cmake; do
            printf '#!/bin/sh\nexec /opt/toolchains/bin/%s "$@"\n' "$program" | install /dev/stdin "/usr/local/bin/$program"
          done
          # With this sysroot, the compilers use Debian's libraries.
          for program in cc gcc c++ g++; do
            printf '#!/bin/sh\nexec /opt/toolchains/bin/x86_64-conda-linux-gnu-%s --sysroot=/ "$@"\n' "$program" | install /dev/stdin "/usr/local/bin/$program"
          done
          rustup component add clippy rustfmt
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: .ci/run "$JOB"
        env:
          JOB: ${{ matrix.job }}
      - uses: actions/upload-artifact@v4
        if: failure()
        with:
          name: logs-${{ matrix.job }}
          include-hidden-files: true
          path: |
            .cache/ci
            .cache/qualify

  macos:
    name: test on macOS
    runs-on: macos-latest
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-go@v6
        with:
          go-version-file: go.mod
          cache-dependency-path: "**/go.sum"
      - run: make test
