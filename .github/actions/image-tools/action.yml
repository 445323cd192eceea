name: image-tools
description: Installs what builds the OCI image from Debian's packages.

runs:
  using: composite
  steps:
    - shell: bash
      run: |
        sudo apt-get update
        sudo apt-get install --yes --no-install-recommends mmdebstrap umoci debian-archive-keyring
        # Ubuntu 22.04 is older than the keys that sign Debian 12.
        keys=/usr/share/keyrings/debian-archive-keyring.gpg
        docker run --rm debian:bookworm-slim cat "$keys" | sudo tee "$keys" >/dev/null
