#!/usr/bin/env bash
# Tests the static owner-only binary: owner.sh build | alone NATIVE_BINARY | reproduce
. tests/platforms/common.sh

# Uses the binary in a root directory that has no library, shell or device.
use_alone() {
  local name=alice.names.example
  start_testbed "$work/empty" "$1" --no-https
  cp "$work/torrens-owner" torrens
  mkdir etc
  echo '127.0.0.1 replicas.test' >etc/hosts
  # The binary must ignore this, because it cannot load another distribution's modules.
  echo 'hosts: resolve [UNAVAIL=return] files' >etc/nsswitch.conf
  sed -i '/^api/s/127.0.0.1/replicas.test/; /^\[\[signature/,$d' demo/cluster.toml
  grep -q replicas.test demo/cluster.toml
  openssl req -new -newkey ec -pkeyopt group:P-256 -nodes -subj / -keyout tls.key -out tls.csr

  HOME=/
  chroot . /torrens key generate --out alice.key
  chroot . /torrens title register $name --key alice.key
  chroot . /torrens title set $name --key alice.key '@ A 192.0.2.7'
  chroot . /torrens cert issue $name --key alice.key --csr tls.csr --out chain.pem
  openssl verify -verify_hostname $name -CAfile demo/trust/ca.pem -untrusted chain.pem chain.pem
}

# The second build uses a source archive, and other directories for the source, the build and the dependencies.
reproduce() {
  # The release tier rewrites its verdicts while it runs.
  git diff --quiet HEAD -- . ':!.ci/verdicts.txt' || { echo "error: commit your changes first" >&2 && exit 1; }
  local cargo_home=${CARGO_HOME:-$HOME/.cargo} other="$work/second build"
  rm -rf "$other/source" && mkdir -p "$other/source"
  ln -sfn "$cargo_home" "$other/cargo"
  git archive HEAD | tar -x -m -C "$other/source"
  CARGO_HOME=$other/cargo CARGO_TARGET_DIR=$other/target "$other/source/deploy/owner-binary.sh" "$other/torrens-owner"
  sha256sum "$work/torrens-owner" "$other/torrens-owner"
  cmp "$work/torrens-owner" "$other/torrens-owner"
}

case $1 in
build) deploy/owner-binary.sh "$work/torrens-owner" ;;
alone) isolated "$0" use "$2" ;;
use) use_alone "$2" ;;
reproduce) reproduce ;;
*) exit 2 ;;
esac
