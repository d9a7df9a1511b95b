#!/usr/bin/env bash
# Builds release e43a5b6 from the git history and prints the path of its binary. Needs micromamba.
#
# The release bundles RocksDB 11.8.1, which takes half an hour to compile, so this links conda-forge's build of the same
# version. That build has compression libraries and would use them by default. The bundled one has none, so one added
# line turns compression off.
set -euo pipefail
cd "$(dirname "$0")/../.."

target=$(realpath -m "${CARGO_TARGET_DIR:-target}")
cache=$target/compat/e43a5b6

if [ ! -x "$cache/torrens" ]; then
  [ -d "$cache/rocksdb" ] || micromamba create -q -y -p "$cache/rocksdb" -c conda-forge rocksdb=11.8.1 >&2
  work=$(mktemp -d)
  trap 'rm -rf "$work"' EXIT

  # As a member of today's workspace, the release can use a copy of the dependencies that are already compiled.
  git archive HEAD | tar -x -C "$work"
  mkdir -p "$work/old" "$work/target/debug"
  git archive e43a5b6 | tar -x -C "$work/old"
  if [ -d "$target/debug/build" ]; then
    tar -c -C "$target/debug" --format=posix --exclude='torrens*' build | tar -x -C "$work/target/debug"
  fi
  cd "$work"
  sed -i 's/^members = \[/&"old", /' Cargo.toml
  sed -i -e '/^\[dev-dependencies\]/,$d' -e '/^default-run/d' \
    -e 's/^name = "torrens"/name = "release"\nautotests = false\nautobenches = false\nautobins = false/' old/Cargo.toml
  # Selecting a test enables the features of the dev-dependencies, with which the copied crates were compiled.
  cat >> old/Cargo.toml <<'END'
[lib]
name = "torrens"
[[bin]]
name = "release"
path = "src/main.rs"
[[test]]
name = "empty"
path = "empty.rs"
harness = false
END
  echo 'fn main() {}' > old/empty.rs
  sed -i 's/^ *options.set_write_buffer_size(.*/&options.set_compression_type(rocksdb::DBCompressionType::None);/' \
    old/src/store/rocks/reader.rs

  ROCKSDB_LIB_DIR=$cache/rocksdb/lib CARGO_TARGET_DIR=$work/target CARGO_INCREMENTAL=0 \
    nice -n 15 cargo build --workspace --features release/fixtures --bin release --test empty >&2
  mv target/debug/release "$cache/release"
  printf '#!/bin/sh\nLD_LIBRARY_PATH="%s" exec "%s" "$@"\n' "$cache/rocksdb/lib" "$cache/release" > "$cache/torrens"
  chmod +x "$cache/torrens"
fi
echo "$cache/torrens"
