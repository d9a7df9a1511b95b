#!/usr/bin/env bash
# Compiles a workspace crate with conda-forge's older Rust, which has these library features only as unstable ones.
exec "$@" '-Zcrate-attr=feature(result_option_map_or_default)'
