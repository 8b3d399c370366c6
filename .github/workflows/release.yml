# Builds the release of a tag. packaging/README.md describes the secret, the variable, and how to publish the result.
name: release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  release:
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    environment: release
    container:
      image: debian:13
      # The disk images need mount and user namespaces.
      options: --privileged
    steps:
      - name: Install Debian's tools
        run: |
          apt-get update
          apt-get install --yes build-essential bzip2 ca-certificates curl git gpg
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: dtolnay/rust-toolchain@1.95.0
        with:
          targets: aarch64-unknown-linux-gnu
      - uses: mamba-org/setup-micromamba@v2
      - name: Write the release
        env:
          SIGNING_KEY: ${{ secrets.RELEASE_SIGNING_KEY }}
          URL: ${{ vars.RELEASE_URL }}
        run: |
          printf '%s\n' "$SIGNING_KEY" | gpg --batch --import
          unset SIGNING_KEY
          key=$(gpg --with-colons --list-secret-keys | awk -F: '$1 == "fpr" { print $10; exit }')
          case $GITHUB_REF_NAME in *-*) channel=testing ;; *) channel=stable ;; esac
          cargo xtask release --sign "$key" --url "$URL" --channel "$channel"
      - uses: actions/upload-artifact@v4
        with:
          name: stead-${{ github.ref_name }}
          path: target/site
          compression-level: 0
