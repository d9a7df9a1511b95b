#!/usr/bin/env bash
# Runs fuzz targets under libFuzzer, with the stable toolchain and without a sanitizer.
# Usage: run.sh SECONDS SEED [TARGET...]. With 0 seconds, it only builds them.
# New inputs, logs and crashes go to the cargo target directory. Add a crashing input to tests/fuzz/corpus with its fix.
set -euo pipefail
cd "$(dirname "$0")/../.."
binaries=${CARGO_TARGET_DIR:-target}/debug
out=${CARGO_TARGET_DIR:-target}/tmp/fuzz

seconds=${1:?usage: run.sh SECONDS SEED [TARGET...]}
# libFuzzer takes a 32-bit seed, and draws one itself if that is 0.
seed=$((${2:?usage: run.sh SECONDS SEED [TARGET...]} % 0x7fffffff + 1))
shift 2
if (($# == 0)); then
  mapfile -t all < <(basename -s .rs tests/fuzz/fuzz_targets/*.rs)
  set -- "${all[@]}"
fi

# Only our crates are instrumented, and cargo caches them apart from the ordinary build.
# Selecting the workspace and a test gives the dependencies the features with which `make test` compiled them.
RUSTC_WORKSPACE_WRAPPER=$PWD/tests/fuzz/instrument.sh CARGO_INCREMENTAL=0 \
  cargo build --workspace --test fuzz_sample "${@/#/--bin=}"
((seconds > 0)) || exit 0

fuzz() {
  local target=$1 log=$out/$1.log found=$out/corpus/$1
  mkdir -p "$found"
  if "$binaries/$target" -seed="$seed" -max_total_time="$seconds" -timeout=60 -artifact_prefix="$out/$target-" \
    "$found" "tests/fuzz/corpus/$target" >"$log" 2>&1; then
    echo "$target: $(grep '^Done' "$log")"
  else
    tail -n 30 "$log"
    echo "$target: FAILED, see $log"
    return 1
  fi
}
export -f fuzz
export binaries out seed seconds
# shellcheck disable=SC2016 # The inner shell expands its argument.
printf '%s\n' "$@" | xargs -P "$(nproc)" -n 1 bash -c 'fuzz "$1"' fuzz
