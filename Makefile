# make demo   four replicas on this machine, serving a small signed zone; with ZONES=FILE yours. DEMO_DIR=DIR is where they live,
#             PORT_BASE=P their first port
# make test   every test, with real resolvers and clients
# make simulate  2,000 universes of whole replicas, each from a seed
# make twins  a sample of the Twins family: one replica twice, every partition and coin of three rounds
# make mutants  planted bugs: which checker finds each, after how many seeds
# make golden  writes down the rules as they are now: when they were changed on purpose
# make lint   what has to be clean before a commit
# make bench  measures parts; benches/README.md has the figures of whole networks
# make release  the program as packages have it: linked as a whole, which takes twice as long
# make deb    a Debian package: `apt install` takes it
SHELL := /bin/bash
.DEFAULT_GOAL := help

# Without apt or an installed RocksDB, compile the bundled one.
BUNDLED ?= $(shell command -v apt-get >/dev/null || pkg-config --atleast-version=7.8 rocksdb 2>/dev/null || echo 1)

PACKAGES := build-essential $(if $(BUNDLED),,librocksdb-dev) clang libclang-dev pkg-config bind9-dnsutils bind9-utils unbound openssl curl procps
# What the tests set beside ours, and nothing else needs.
TEST_PACKAGES := bind9 nsd knot knot-dnsutils knot-dnssecutils ldnsutils pdns-server pdns-backend-bind iproute2 zsh fish groff-base chromium systemd prometheus certbot python3-certbot-dns-rfc2136 lego caddy acme-tiny uacme dehydrated gnutls-bin libnss3-tools nginx-light openssh-client pebble python3-venv softhsm2 faketime

# `.cargo/config.toml` has RocksDB from the distribution. BUNDLED=1 compiles the crate's own instead, for half an hour.
ifneq ($(BUNDLED),)
export ROCKSDB_COMPILE := 1
endif
TARGET_DIR := $(or $(CARGO_TARGET_DIR),target)
# Verifies certificates as Python programs do, which the package of Debian 12 cannot yet, and lints them.
PYTHON := $(TARGET_DIR)/tmp/python
# A FIDO security key in software. Its package is unpacked and not installed: it wants an SSH server.
SECURITY_KEY := $(TARGET_DIR)/tmp/security-key

DEMO_DIR ?= demo
SEED ?= 0
SEEDS ?= 2000
SCENARIOS ?= 2000

.PHONY: help setup demo build release deb test simulate twins mutants golden lint bench

help:
	@sed -n '/^SHELL/q; s/^# //p' Makefile

# Installs missing packages with apt. Without apt, lists them.
WANTED = $(PACKAGES) $(if $(filter test compat,$(MAKECMDGOALS)),$(TEST_PACKAGES))
setup:
	@if ! command -v apt-get >/dev/null; then \
	  echo "apt-get was not found. The build needs a C++20 compiler, libclang, pkg-config, and RocksDB 7.8 or later"; \
	  echo "(or BUNDLED=1 to compile RocksDB). Install your system's equivalents of these Debian packages:"; \
	  echo "  $(strip $(WANTED))"; \
	  exit 0; \
	fi; \
	missing=$$(for package in $(WANTED); do dpkg-query -W -f='$${Status}' $$package 2>/dev/null | grep -q 'ok installed' || echo $$package; done); \
	if [ -n "$$missing" ]; then \
	  echo "installing:" $$missing; \
	  if [ $$(id -u) = 0 ]; then as_root=; else as_root=sudo; fi; \
	  $$as_root apt-get update -q && \
	  $$as_root env DEBIAN_FRONTEND=noninteractive apt-get install -y -q --no-install-recommends $$missing; \
	fi
	@command -v cargo >/dev/null || { echo "Rust is missing: install cargo 1.95 or later"; exit 1; }

# For packages and for measuring: linked as a whole, which takes twice as long.
release: setup
	cargo build --profile dist

deb: release
	deploy/package.sh $(TARGET_DIR)/dist/torrens $(TARGET_DIR)/torrens.deb
	@echo "$(TARGET_DIR)/torrens.deb: deploy/README.md says how to start it"

demo: setup
	cargo build --release --bin torrens
	$(TARGET_DIR)/release/torrens testbed --dir $(DEMO_DIR) $(if $(PORT_BASE),--port-base $(PORT_BASE)) $(foreach zone,$(ZONES),--zone $(zone))

build: setup
	cargo build --all-targets

test: setup $(PYTHON)/ready $(SECURITY_KEY)/ready
	cargo test $(TESTS)

$(PYTHON)/ready: Makefile | setup
	python3 -m venv $(PYTHON)
	$(PYTHON)/bin/pip install --quiet cryptography==51.0.1 pkilint==0.13.3 blake3==1.0.12 jsonschema==4.26.0
	touch $@

$(SECURITY_KEY)/ready: Makefile | setup
	rm -rf $(SECURITY_KEY) && mkdir -p $(SECURITY_KEY)
	cd $(SECURITY_KEY) && apt-get download -q openssh-tests && dpkg -x openssh-tests_*.deb . && rm openssh-tests_*.deb
	touch $@

# Whole replicas under virtual time, one universe for each seed. In CI the build is that of `make test`.
simulate: setup
	cargo run --quiet -- simulate --seed $(SEED) --seeds $(SEEDS)

twins: setup
	cargo run --quiet -- simulate --twins --seed $(SEED) --count $(SCENARIOS)

# Prints a line for each as it is found; `src/mutants.rs` says how to choose some.
mutants: setup
	cargo test --lib --features mutants no_planted_bug_survives -- --nocapture

golden: setup
	TORRENS_WRITE_GOLDEN=1 cargo test --lib a_change_of_the_rules

# The second time without what only debug builds have.
lint: setup
	cargo fmt --all --check
	cargo clippy --all-targets -- -D warnings
	cargo clippy -- -C debug-assertions=off -D warnings
	RUSTDOCFLAGS="-D warnings -A rustdoc::private_intra_doc_links" cargo doc --quiet --no-deps --document-private-items

bench: setup
	cargo bench
