#!/usr/bin/env bash
# A rustc wrapper that adds libFuzzer's coverage instrumentation.
# Build scripts run without libFuzzer.
if [[ " $* " == *" --crate-name build_script_"* ]]; then exec "$@"; fi
# run.sh selects a test only for its features. That test lacks libFuzzer, and never runs.
if [[ " $* " == *" --test "* ]]; then set -- "$@" -C link-arg=-Wl,--unresolved-symbols=ignore-all; fi
exec "$@" -C passes=sancov-module -C llvm-args=-sanitizer-coverage-level=4 \
  -C llvm-args=-sanitizer-coverage-inline-8bit-counters -C llvm-args=-sanitizer-coverage-pc-table \
  -C llvm-args=-sanitizer-coverage-trace-compares
