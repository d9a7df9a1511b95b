#!/usr/bin/env bash
# Builds an earlier release from the git history, in debug mode, and prints the path of its binary.
# The binary is cached in the cargo target directory. Usage: build_release.sh COMMIT
set -euo pipefail
cd "$(dirname "$0")/../.."

commit=${1:?usage: build_release.sh COMMIT}
target=$(realpath -m "${CARGO_TARGET_DIR:-target}")
binary=$target/compat/$commit/torrens

if [ ! -x "$binary" ]; then
  if ! git cat-file -e "$commit^{commit}" 2>/dev/null; then
    echo "error: release $commit is not in the git history of $PWD." >&2
    echo "In a shallow clone, run 'git fetch --unshallow'. A source archive has no history: clone the repository." >&2
    exit 1
  fi

  source=$(mktemp -d)
  # The releases share most of their dependencies, and so one build directory.
  build=$target/compat/build
  mkdir -p "$target/compat/$commit"
  exec 9>"$target/compat/lock"
  flock 9
  # Another caller may have built it meanwhile.
  [ ! -x "$binary" ] || { rmdir "$source" && echo "$binary" && exit; }
  trap 'rm -rf "$source"' EXIT
  git archive "$commit" | tar -x -m -C "$source"

  # Build with today's debug profile, which matches the compiled dependencies.
  awk '/^\[/ { keep = $0 !~ /^\[profile\.dev/ } keep' "$source/Cargo.toml" >"$source/manifest"
  awk '/^\[/ { keep = $0 ~ /^\[profile\.dev/ } keep' Cargo.toml >>"$source/manifest"
  mv "$source/manifest" "$source/Cargo.toml"

  # Start from a copy of the compiled dependencies. In a shared directory, cargo would overwrite the current binary.
  if [ ! -d "$build" ] && [ -d "$target/debug/build" ]; then
    mkdir -p "$build/debug"
    tar -c -C "$target/debug" --format=posix --exclude='torrens*' build | tar -x -C "$build/debug"
  fi

  # Selecting a test enables the features of the dev-dependencies, with which the copied crates were compiled.
  echo "building release $commit" >&2
  if ! (cd "$source" && CARGO_TARGET_DIR=$build CARGO_INCREMENTAL=0 \
    cargo build --locked --bin torrens --test allocations >&2); then
    echo "error: release $commit did not build. It needs RocksDB 7.8 or 7.9, as in Debian 12." >&2
    exit 1
  fi
  mv "$build/debug/torrens" "$binary"
fi
echo "$binary"
