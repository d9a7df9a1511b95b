#!/usr/bin/env bash
# Type-checks the owner-only build for macOS. Without Apple's SDK, the C sources are not compiled and nothing is linked.
. tests/platforms/common.sh

# This is the latest release for which conda-forge has the target.
use_toolchain macos rust=1.96.0 rust-std-aarch64-apple-darwin=1.96.0
CC_aarch64_apple_darwin=true AR_aarch64_apple_darwin=true \
  cargo check --locked --ignore-rust-version -p torrens --no-default-features --target aarch64-apple-darwin --target-dir "$work/macos"
