# Makes a draft of a release for a tag such as v1.2.3. The environment 'release' needs the secret
# SIGNING_SECRET_KEY: a key without a passphrase, from `gpg --armor --export-secret-keys`.
name: Release

on:
  push:
    tags: ["v[0-9]*"]

permissions:
  contents: read

jobs:
  tests:
    uses: ./.github/workflows/tests.yml

  build:
    needs: tests
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    environment: release
    container:
      image: debian:12
      # The Debian systems and Podman need mounts.
      options: --privileged --init
    steps:
      # Without Git, the checkout would be no repository.
      - run: apt-get update -qq && apt-get install -qq --no-install-recommends git ca-certificates
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: ./.github/actions/prepare
      - name: Import the signing key
        shell: bash
        env:
          SIGNING_SECRET_KEY: ${{ secrets.SIGNING_SECRET_KEY }}
        run: |
          : "${SIGNING_SECRET_KEY:?the environment release lacks this secret}"
          printenv SIGNING_SECRET_KEY | gpg --batch --import
          fingerprint=$(gpg --list-secret-keys --with-colons | grep ^fpr | cut -d: -f10)
          echo "SIGNING_KEY=${fingerprint:0:40}" >>"$GITHUB_ENV"
      - run: make release
      # The upload leaves out folders whose name begins with a dot.
      - run: mv .build-release/sfmedir-* release
      - uses: actions/upload-artifact@v5
        with:
          name: release
          path: release
          if-no-files-found: error
          compression-level: 0
          retention-days: 7

  # Only this job may write, and it runs no code of the repository.
  draft:
    needs: build
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v6
        with:
          name: release
      - run: sha256sum --check SHA256SUMS
      - name: Create the draft
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
          IS_CANDIDATE: ${{ contains(github.ref_name, '-rc.') }}
        run: >-
          gh release create "$GITHUB_REF_NAME" --draft --verify-tag --prerelease="$IS_CANDIDATE"
          --title "SFMedIR ${GITHUB_REF_NAME#v}" --notes "CHANGELOG.md lists the changes." ./*
