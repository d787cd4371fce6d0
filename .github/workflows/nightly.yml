# All tests that need no GPU, and the oldest and newest versions that pyproject.toml allows.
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
        target: [test-fast, test-long, test-vllm, test-rare, test-oldest, test-newest]
    steps:
      - uses: actions/checkout@v4
      - uses: ./.github/actions/prepare
      - run: make develop environments
        if: matrix.target != 'test-vllm'  # which installs the environment for GPUs
      - run: make ${{ matrix.target }}
