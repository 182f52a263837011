name: Tests

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:

permissions:
  contents: read

concurrency:
  group: tests-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  tests:
    name: Debian ${{ matrix.debian }}
    strategy:
      fail-fast: false
      matrix:
        debian: [12, 13]
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    container:
      image: debian:${{ matrix.debian }}
      # The chaos scenarios create namespaces. With --init, orphaned processes are reaped.
      options: --privileged --init
    steps:
      # Without Git, the checkout would be no repository.
      - run: apt-get update -qq && apt-get install -qq --no-install-recommends git ca-certificates
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
          # .ci/run compares with an earlier commit.
          fetch-depth: 0
      - uses: ./.github/actions/prepare
      - run: make check WHAT=workflows
      - run: .ci/run ${{ github.ref_type == 'tag' && '--all' || '' }}
        env:
          SFMEDIR_CI_BASE: ${{ github.event.pull_request.base.sha || github.event.before }}
