name: Prepare
description: Installs make, Swift and micromamba. The targets of make install the rest.
runs:
  using: composite
  steps:
    - shell: bash
      run: .github/actions/prepare/install.sh
    - uses: mamba-org/setup-micromamba@v2
      with:
        micromamba-binary-path: /usr/local/bin/micromamba
        init-shell: none
        post-cleanup: none
