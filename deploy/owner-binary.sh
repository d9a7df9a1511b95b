#!/usr/bin/env bash
# Builds the statically linked owner-only program: deploy/owner-binary.sh OUT
# The result depends on the commit and on the versions of Rust, the C compiler and glibc, but not on any directory.
set -euo pipefail
[ $# = 1 ] || { echo "usage: deploy/owner-binary.sh OUT" >&2; exit 2; }
out=$(realpath -m "$1")
cd -P "$(dirname "$0")/.."

host=$(rustc --print host-tuple)
build=$(realpath -m "${CARGO_TARGET_DIR:-target}/owner")
compiler=$(rustc -vV | sed -n 's/^commit-hash: //p')
flags=(
  -Ctarget-feature=+crt-static -Cstrip=symbols
  "--remap-path-prefix=$PWD=/torrens"
  "--remap-path-prefix=$build=/target"
  # With the rust-src component installed, rustc would use its local path.
  "--remap-path-prefix=$(rustc --print sysroot)/lib/rustlib/src/rust=/rustc/$compiler"
)
cargo fetch --locked --target "$host"
# AWS-LC's error messages have the paths of its C sources.
export CC_SHELL_ESCAPED_FLAGS=1 CFLAGS=
for registry in "${CARGO_HOME:-$HOME/.cargo}"/registry/src/*; do
  flags+=("--remap-path-prefix=$registry=/crates")
  CFLAGS+=" -ffile-prefix-map=${registry@Q}=/crates"
done

# --target keeps the flags away from procedural macros, which cannot be linked statically.
CARGO_ENCODED_RUSTFLAGS=$(IFS=$'\x1f' && echo "${flags[*]}") CARGO_INCREMENTAL=0 \
  cargo build --locked --profile quick -p torrens --bin torrens --no-default-features --target "$host" --target-dir "$build"
install -D "$build/$host/quick/torrens" "$out"
