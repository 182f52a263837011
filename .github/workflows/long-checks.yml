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
      # Tests that need real files are skipped. cluster/lab/harness/test_workflows.py keeps this
      # list complete.
      matrix:
        target:
          - chaos
          - check WHAT=alerts
          - check WHAT=archive
          - check WHAT=buckets
          - check WHAT=containers
          - check WHAT=coverage
          - check WHAT=datasets
          - check WHAT=dicom
          - check WHAT=documentation
          - check WHAT=ec2
          - check WHAT=encoders
          - check WHAT=fuzz SECONDS=300
          - check WHAT=harness
          - check WHAT=hl7
          - check WHAT=install
          - check WHAT=kubernetes
          - check WHAT=machines
          - check WHAT=mirror
          - check WHAT=monitoring
          - check WHAT=pacs
          - check WHAT=page
          - check WHAT=paper
          - check WHAT=pixels
          - check WHAT=pool
          - check WHAT=postgresql
          - check WHAT=priors
          - check WHAT=restore
          - check WHAT=safety
          - check WHAT=sanitize
          - check WHAT=search
          - check WHAT=sim
          - check WHAT=simulation
          - check WHAT=soak
          - check WHAT=versions
          - check WHAT=viewing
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
          # The check 'versions' builds the last release.
          fetch-depth: 0
      - uses: ./.github/actions/prepare
      - name: Fetch the encoder
        if: contains(matrix.target, 'archive') || contains(matrix.target, 'search')
        run: make build && .build/release/sfmedir admin model fetch
      - run: make ${{ matrix.target }}

  # This check needs real pictures. Set the variable TMRI_URL to the address of tmri.tar.
  federation:
    if: vars.TMRI_URL != ''
    runs-on: ubuntu-24.04
    timeout-minutes: 300
    container:
      image: debian:12
      options: --privileged --init
    steps:
      - run: apt-get update -qq && apt-get install -qq --no-install-recommends git ca-certificates
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: ./.github/actions/prepare
      - run: curl --fail --location --retry 5 --create-dirs --output .build-data/tmri.tar "$TMRI_URL"
        env:
          TMRI_URL: ${{ vars.TMRI_URL }}
      - run: make check WHAT=federation DATA=.build-data
