#!/usr/bin/env bash
# Cross-compiles for aarch64 and runs the result under QEMU: aarch64.sh build-golden | golden | build | cluster NATIVE_BINARY
. tests/platforms/common.sh

target=aarch64-unknown-linux-gnu
sysroot=$work/arm64
libraries=$sysroot/usr/lib/aarch64-linux-gnu:$sysroot/lib/aarch64-linux-gnu
export QEMU_LD_PREFIX=/usr/aarch64-linux-gnu QEMU_SET_ENV=LD_LIBRARY_PATH=/usr/aarch64-linux-gnu/lib:$libraries
# Unlike QEMU's default, this processor has no pointer authentication, which is slow to emulate.
export QEMU_CPU=neoverse-n1

# Unpacks Debian's RocksDB for arm64, without adding that architecture to the machine.
unpack_rocksdb() {
  [ ! -e "$sysroot/ready" ] || return 0
  local archive state=$sysroot/apt
  mkdir -p "$state"/{lists,archives}/partial && touch "$state/status"
  printf '#clear APT::Update::%s;\n' Pre-Invoke Post-Invoke Post-Invoke-Success >"$state/no-hooks.conf"
  local apt=(apt-get -qq -c "$state/no-hooks.conf" -o APT::Architecture=arm64 -o APT::Architectures=arm64
    -o "Dir::State=$state" -o "Dir::State::status=$state/status" -o "Dir::Cache=$state" -o "APT::Sandbox::User=$(id -un)")
  "${apt[@]}" update
  "${apt[@]}" install --download-only --no-install-recommends '^librocksdb[0-9.]+$'
  for archive in "$state"/archives/*.deb; do dpkg-deb --extract "$archive" "$sysroot"; done
  mkdir -p "$sysroot/link"
  ln -sf "$(find "$sysroot/usr" -type f -name 'librocksdb.so.*')" "$sysroot/link/librocksdb.so"
  touch "$sysroot/ready"
}

# conda-forge has no later Rust, and no standard library for aarch64, so cargo compiles it.
cross() {
  use_toolchain aarch64 rust=1.96.0 rust-src=1.96.0
  unpack_rocksdb
  ROCKSDB_LIB_DIR=$sysroot/link BINDGEN_EXTRA_CLANG_ARGS=-I/usr/aarch64-linux-gnu/include \
    CARGO_TARGET_AARCH64_UNKNOWN_LINUX_GNU_LINKER=aarch64-linux-gnu-gcc \
    CARGO_TARGET_AARCH64_UNKNOWN_LINUX_GNU_RUSTFLAGS=-Clink-arg=-Wl,-rpath-link,/usr/aarch64-linux-gnu/lib:$libraries \
    CARGO_TARGET_AARCH64_UNKNOWN_LINUX_GNU_RUNNER=qemu-aarch64 \
    cargo "$1" --locked --ignore-rust-version -Zbuild-std -Zfeature-unification --config 'resolver.feature-unification="workspace"' \
    --target "$target" --target-dir "$work/aarch64" "${@:2}"
}

is_stopped() { [[ $(ps -o stat= -p "$1") =~ ^(Z|$) ]]; }

stop_replica() {
  local pid
  pid=$(<"demo/replica-$1/pid")
  kill "$pid"
  eventually is_stopped "$pid"
}

validates() {
  local answer
  answer=$(delv @127.0.0.1 -p "$1" -a demo/trust/delv.conf +root=names.example alice.names.example 2>&1)
  [[ $answer == *"; fully validated"*192.0.2.7* ]]
}

# Replica 3 reopens its x86-64 database on aarch64. With replica 2 down, every commit and ECDSA signature needs it.
quorum() {
  local torrens=$1 name=alice.names.example
  start_testbed "$work/quorum" "$torrens" --no-https
  stop_replica 3
  qemu-aarch64 "$work/aarch64/$target/debug/torrens" replica --dir demo/replica-3 >aarch64.log 2>&1 &
  eventually curl -sfo /dev/null http://127.0.0.1:5364/readyz
  stop_replica 2

  "$torrens" key generate --out alice.key
  "$torrens" title register $name --key alice.key --timeout 300
  "$torrens" title set $name --key alice.key --timeout 300 '@ A 192.0.2.7'
  for port in 5300 5320 5360; do eventually validates $port; done
  openssl req -new -newkey ec -pkeyopt group:P-256 -nodes -subj / -keyout tls.key -out tls.csr
  "$torrens" cert issue $name --key alice.key --timeout 300 --csr tls.csr --out chain.pem
  openssl verify -verify_hostname $name -CAfile demo/trust/ca.pem -untrusted chain.pem chain.pem

  # The two replicas that remain must agree on the state for a client to accept it.
  stop_replica 1
  "$torrens" title show $name
  ! grep panicked aarch64.log
}

case $1 in
build-golden) cross test -p torrens-sim --lib --no-run ;;
golden)
  cross test -p torrens-sim --lib a_change_of_the_rules | tee "$work/golden.log"
  grep -q ' 1 passed' "$work/golden.log"
  ;;
# Selecting a test gives the dependencies the same features as for the golden logs.
build) cross build -p torrens --bin torrens --test allocations ;;
cluster) isolated "$0" quorum "$2" ;;
quorum) quorum "$2" ;;
*) exit 2 ;;
esac
