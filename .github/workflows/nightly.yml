# The parts of `make test-release`.
name: Nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  tests:
    runs-on: ubuntu-latest
    timeout-minutes: 180
    strategy:
      fail-fast: false
      matrix:
        target: [test-package, release-on-cpu, release-with-vllm, test-rare, test-oldest, test-newest]
    steps:
      - uses: actions/checkout@v4
      - uses: ./.github/actions/prepare
      - run: make develop environments
        if: matrix.target != 'release-with-vllm'  # which installs the environment for GPUs
      - run: make ${{ matrix.target }}
