name: Documentation

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

jobs:
  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    container: debian:12
    steps:
      # Without Git, the checkout would be no repository.
      - run: apt-get update -qq && apt-get install -qq --no-install-recommends git ca-certificates
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: ./.github/actions/prepare
      - run: make docs
      - uses: actions/upload-pages-artifact@v4
        with:
          path: .build-site

  # To publish the site, enable GitHub Pages, and set the variable PUBLISH_SITE to true.
  publish:
    if: github.event_name == 'push' && vars.PUBLISH_SITE == 'true'
    needs: build
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      pages: write
      id-token: write
    concurrency: pages
    environment: github-pages
    steps:
      - uses: actions/deploy-pages@v4
