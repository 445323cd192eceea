# For a tag: both tiers, and then a draft of the release with its packages. docs/internals/releasing.md has the steps.
name: release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  version:
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - name: The tag names the version of the crates, and the changelog has it as released
        run: |
          version=${GITHUB_REF_NAME#v}
          grep --fixed-strings --line-regexp "version = \"$version\"" Cargo.toml
          grep --fixed-strings "## $version " CHANGELOG.md | grep --invert-match unreleased

  gate:
    needs: version
    uses: ./.github/workflows/gate.yml

  long:
    needs: version
    uses: ./.github/workflows/long.yml

  packages:
    needs: [gate, long]
    strategy:
      matrix:
        # The programs need a C library at least as new as that of this machine.
        machine: [ubuntu-22.04, ubuntu-22.04-arm]
    runs-on: ${{ matrix.machine }}
    timeout-minutes: 180
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - run: sudo apt-get update && sudo apt-get install --yes dpkg-dev podman
      - run: cargo install --locked cargo-deb --version 3.8.0
      - run: .ci/package
      - uses: actions/upload-artifact@v7
        with:
          name: packages-${{ matrix.machine }}
          if-no-files-found: error
          path: |
            target/package/*.tar.gz
            target/package/*.deb
            target/package/*.oci.tar

  draft:
    needs: packages
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v8
        with:
          pattern: packages-*
          merge-multiple: true
      - name: Draft the release
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
        run: |
          sha256sum -- *.tar.gz *.deb *.oci.tar >SHA256SUMS
          gh release create "$GITHUB_REF_NAME" --draft --verify-tag --notes "See CHANGELOG.md." -- *.tar.gz *.deb *.oci.tar SHA256SUMS
