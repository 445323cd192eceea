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
      - uses: actions/checkout@v4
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

  draft:
    needs: [gate, long]
    # The programs need a C library at least as new as that of this machine.
    runs-on: ubuntu-22.04
    timeout-minutes: 90
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - run: cargo run --locked -p packaging
      - name: Draft the release
        working-directory: target/package
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          sha256sum -- *.tar.gz *.deb >SHA256SUMS
          gh release create "$GITHUB_REF_NAME" --draft --verify-tag --notes "See CHANGELOG.md." -- *.tar.gz *.deb SHA256SUMS
