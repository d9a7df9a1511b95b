# shellcheck shell=bash
# Shared by the platform tests, which run from the repository's root.
set -euo pipefail

work=$(realpath -m "${CARGO_TARGET_DIR:-target}/platforms")
mkdir -p "$work"
export CARGO_INCREMENTAL=0 CARGO_PROFILE_DEV_DEBUG=0

# Selects a Rust toolchain from conda-forge: use_toolchain NAME PACKAGE...
use_toolchain() {
  local prefix=$work/rust-$1
  CONDA=${CONDA:-$(command -v micromamba || command -v mamba || command -v conda || true)}
  if [ ! -e "$prefix/ready" ]; then
    rm -rf "$prefix"
    "${CONDA:?install micromamba or conda}" create --quiet --yes --prefix "$prefix" --override-channels -c conda-forge "${@:2}"
    touch "$prefix/ready"
  fi
  export PATH=$prefix/bin:$PATH CARGO_TARGET_X86_64_UNKNOWN_LINUX_GNU_LINKER=cc
  export RUSTC_BOOTSTRAP=1 RUSTC_WORKSPACE_WRAPPER=$PWD/tests/platforms/older-rustc.sh
}

# Runs a command as root of a new user namespace. It has only a loopback interface, and leaves no process behind.
isolated() {
  unshare --map-root-user --net --pid --fork --kill-child --mount-proc bash -ec 'ip link set lo up; "$@"; exit' - "$@"
}

# Repeats a command for up to five minutes, until it succeeds.
eventually() {
  local deadline=$((SECONDS + 300))
  until "$@"; do
    ((SECONDS < deadline)) || { echo "error: timed out: $*" >&2 && return 1; }
    sleep 1
  done
}

# Enters an empty directory and starts a cluster in `demo`: start_testbed DIRECTORY BINARY OPTION...
start_testbed() {
  rm -rf "$1" && mkdir "$1" && cd "$1"
  export HOME=$1 TORRENS_CLUSTER=demo/cluster.toml no_proxy='*'
  unset XDG_CONFIG_HOME XDG_STATE_HOME
  "$2" testbed --dir demo "${@:3}" >testbed.log 2>&1 &
  eventually grep -qs ^ready testbed.log
}
