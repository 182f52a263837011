name: Long checks

on:
  schedule:
    - cron: "17 2 * * 0"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  check:
    name: make ${{ matrix.target }}
    strategy:
      fail-fast: false
      # Checks that need real files, a quiet machine or booted machines are left out.
      matrix:
        target:
          - chaos
          - check WHAT=sim
          - check WHAT=simulation
          - check WHAT=fuzz SECONDS=300
          - check WHAT=sanitize
          - check WHAT=coverage
          - check WHAT=pool
          - check WHAT=restore
          - check WHAT=pixels
          - check WHAT=versions
          - check WHAT=monitoring
          - check WHAT=ec2
          - check WHAT=lint
    runs-on: ubuntu-24.04
    timeout-minutes: 300
    container:
      image: debian:12
      options: --privileged --init
    steps:
      # Without Git, the checkout would be no repository.
      - run: apt-get update -qq && apt-get install -qq --no-install-recommends git ca-certificates
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: ./.github/actions/prepare
      - run: make ${{ matrix.target }}
