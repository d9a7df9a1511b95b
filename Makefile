# Use:
#   make demo            run four replicas on this machine (options: ZONES=FILE, DEMO_DIR=DIR, PORT_BASE=PORT)
#   make release         build the binary for packages, with link-time optimization
#   make book            build the manual as a searchable site in target/book/html, and check its links
#   make deb             build a Debian package
#   make dist            write the package, a static owner-only binary and checksums to target/artifacts (options: BINARY=FILE)
#
# Check (`.ci/run --list release` lists all checks):
#   make check           run rustfmt, Clippy and the fast unit tests
#   make test            run rustfmt, those unit tests, and tests with real clients for each subject
#
# Regenerate:
#   make docs            the manual's tables of limits, errors, metrics and alerts
#   make golden          the golden files, after an intended protocol change
#   make compat-fixture  the archives and interface lists of a release, as root (needs RELEASE=COMMIT)
#
# Measure:
#   make bench           run the microbenchmarks
#   make timing          test the operations on secrets for timing leaks (options: FILTER=TEXT, TIMING_SECONDS=N for each, PROFILE=dist)
#   make costs           measure a replica's traffic and disk writes, as root (options: ALGORITHM=NAME, SCALE=N, BINARY=FILE)
#   make compare         benchmark against BIND, Knot, NSD and Pebble
SHELL := /bin/bash

# `.cargo/config.toml` links the system RocksDB. BUNDLED=1 compiles the bundled one, which takes about half an hour.
# That is the default without apt or an installed RocksDB.
BUNDLED ?= $(shell command -v apt-get >/dev/null || pkg-config --atleast-version=7.8 rocksdb 2>/dev/null || echo 1)
ifneq ($(BUNDLED),)
export ROCKSDB_COMPILE := 1
endif
TARGET_DIR := $(or $(CARGO_TARGET_DIR),target)
# A normal user's PATH lacks /usr/sbin.
export PATH := $(abspath $(TARGET_DIR))/tmp/servers/bin:$(PATH):/usr/sbin:/sbin
DEMO_DIR ?= demo
# The first of 100 ports.
COMPAT_PORT_BASE ?= 25000

.PHONY: help setup build demo release book deb dist check test docs golden compat-fixture bench timing costs compare

help:
	@sed -n '/^SHELL/q; s/^# \{0,1\}//p' Makefile

setup:
	@.ci/setup build

build: export RUSTC_WRAPPER ?= $(CURDIR)/tests/runner/rustc.sh
build: setup
	cargo test --no-run

demo:
	@.ci/setup demo
	cargo build --profile quick --bin torrens
	@mkdir -p $(TARGET_DIR)/bin && ln -sf ../quick/torrens ../tmp/servers/bin/unbound $(TARGET_DIR)/bin
	@echo 'In a second terminal, run: export PATH="$(abspath $(TARGET_DIR))/bin:$$PATH"'
	$(TARGET_DIR)/bin/torrens testbed --dir $(DEMO_DIR) $(if $(PORT_BASE),--port-base $(PORT_BASE)) $(foreach zone,$(ZONES),--zone $(zone))

# For packages and benchmarks. Link-time optimization doubles the build time.
release: setup
	cargo build --profile dist

book:
	@.ci/setup mdbook
	PATH="$(abspath $(TARGET_DIR))/tmp/mdbook/bin:$$PATH" python3 -B docs/book/build.py $(TARGET_DIR)/book

deb: release
	deploy/package.sh $(TARGET_DIR)/dist/torrens $(TARGET_DIR)/torrens.deb
	@echo "$(TARGET_DIR)/torrens.deb: docs/operators/deployment.md explains how to start it"

dist: $(if $(BINARY),setup,release)
	deploy/dist.sh $(or $(BINARY),$(TARGET_DIR)/dist/torrens)

check:
	.ci/run commit clippy

test:
	.ci/run test

docs:
	python3 -B tests/reference/generate.py

golden: setup
	TORRENS_WRITE_GOLDEN=1 cargo test --lib a_change_of_the_rules

compat-fixture:
	@test -n "$(RELEASE)" || { echo "usage: make compat-fixture RELEASE=COMMIT"; exit 2; }
	@.ci/setup tests
	old=$$(tests/compat/build_release.sh $(RELEASE)) && \
	  set -- $(TARGET_DIR)/tmp/python/bin/python -B tests/compat/generate.py $(RELEASE) "$$old" $(COMPAT_PORT_BASE) && \
	  unshare --net "$$@" archive samples && "$$@" names rust engine

bench: setup
	cargo bench -p torrens

timing: setup
	cargo bench -p torrens-core --profile $(or $(PROFILE),release) --bench timing -- \
	  $(if $(TIMING_SECONDS),--seconds $(TIMING_SECONDS)) '$(FILTER)'

costs:
	@.ci/setup lab
	$(if $(BINARY),,cargo build --bin torrens --test allocations)
	PYTHONPATH=tests python3 -B -m wear --binary $(or $(BINARY),$(TARGET_DIR)/debug/torrens) --out $(TARGET_DIR)/tmp/wear \
	  --scale $(or $(SCALE),1) --costs $(or $(ALGORITHM),ed25519)

compare: release
	@.ci/setup compare
	/usr/bin/python3 -B benches/compare $(TARGET_DIR)/dist/torrens $(COMPARE_ARGS)
