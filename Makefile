# Commands for developers and CI; `make` alone lists them. Most recipes call scripts in packaging/.
#
# Build output is stored outside the clone (GODOCKER_CACHE, CARGO_TARGET_DIR; see packaging/env.sh),
# so that a second clone builds fast.

SHELL := /bin/bash
.SHELLFLAGS := -euo pipefail -c
.DEFAULT_GOAL := help
.PHONY: help setup build demo check test test-vm mutants fuzz-api test-robustness bench package docs \
    compare-policies screenshots reference lint clients test-clients advisories fmt images engine stop clean

# Arguments for the script, e.g. make test ARGS='-E "package(raft)"', or make demo ARGS=--keep
ARGS ?=
# Cargo profile that `make bench` measures. `dist` is that of the packages, and compiles slower.
PROFILE ?= release
PROFILE_DIR = $(if $(filter dev test,$(PROFILE)),debug,$(PROFILE))

ENV := source packaging/env.sh

help: ## list these targets
	@awk -F':.*## ' '/^[a-z-]+:.*## /{printf "  make %-15s %s\n", $$1, $$2}' $(MAKEFILE_LIST)

setup: ## install missing Debian packages and RocksDB
	@packaging/setup.sh

build: ## compile goagent and goctl (dev profile)
	@packaging/setup.sh build
	@packaging/build.sh
	@$(ENV); echo "binaries: $$CARGO_TARGET_DIR/debug/goagent $$CARGO_TARGET_DIR/debug/goctl"

demo: ## run a cluster with Docker, align DNA reads on it, kill the leader meanwhile
	@packaging/demo/run.sh $(ARGS)

check: ## check format and lints, and run the fast tests
	@packaging/check.sh $(ARGS)

test: ## install dependencies, check format and lints, run the tests; CI runs this
	@packaging/test.sh $(ARGS)

test-vm: ## install, upgrade and recover a cluster in VMs; ARGS selects stages
	@packaging/vm/test.sh $(ARGS)

mutants: ## apply known bugs one at a time and check that the tests catch each
	@packaging/setup.sh
	@packaging/mutants.sh $(ARGS)

fuzz-api: ## fuzz every REST operation of a running cluster with schemathesis
	@packaging/setup.sh fuzz
	@packaging/fuzz.sh $(ARGS)

test-robustness: ## run fault injection and attacks for hours; ARGS selects parts
	@packaging/setup.sh
	@packaging/robustness.sh $(ARGS)

bench package: export GODOCKER_PROFILE := release
bench package: export GODOCKER_ROCKSDB := source

bench: ## measure throughput, failover and memory; writes target/bench/report.json
	@packaging/setup.sh bench
	@$(ENV); cargo build --locked --profile $(PROFILE) --workspace --features tests/bench \
	    --bin goagent --bin goctl --bin end_to_end; \
	engine=$$(packaging/docker.sh start); eval "$$engine"; \
	export DOCKER_HOST GODOCKER_TEST_DOCKER=$$DOCKER_HOST; packaging/images.sh godocker/busybox:1; \
	export GODOCKER_BIN_DIR=$$CARGO_TARGET_DIR/$(PROFILE_DIR) TMPDIR=$$GODOCKER_CACHE; \
	HYPERQUEUE_PYTHON=$$GODOCKER_CACHE/hyperqueue/bin/python SNAKEMAKE=$$GODOCKER_CACHE/snakemake/bin/snakemake \
	IDLE_HOST=1 $$GODOCKER_BIN_DIR/end_to_end

compare-policies: ## replay traces under each scheduling policy; writes the plots of the docs
	@packaging/setup.sh build
	@packaging/compare-policies.sh $(ARGS)

screenshots: ## take pictures of the web UI, and update those of the docs
	@packaging/setup.sh
	@packaging/screenshots.sh

package: ## build and check .deb, .rpm, a tarball and an image in dist/ (slow)
	@packaging/setup.sh package
	@packaging/package.sh dist
	@packaging/package/check.sh dist

clients: ## build goctl and wheels for Linux, Windows and macOS in dist/; needs micromamba
	@packaging/clients.sh $(ARGS)

test-clients: build ## try the files of `make clients`: a wheel, and goctl for Windows under Wine
	@packaging/setup.sh
	@tests/laptops/run.sh $(ARGS)

docs: ## build the documentation as a book, outside the clone
	@$(ENV); mdbook=$$GODOCKER_CACHE/mdbook/bin/mdbook; \
	[ -x "$$mdbook" ] || env -u CARGO_TARGET_DIR \
	    cargo install --locked mdbook --root "$$GODOCKER_CACHE/mdbook"; \
	"$$mdbook" build docs --dest-dir "$$GODOCKER_CACHE/docs"; \
	echo "documentation: $$GODOCKER_CACHE/docs/index.html"

reference: build ## generate the reference pages of the documentation
	@$(ENV); GOLDEN=write cargo test --locked --workspace --test rest served_document
	@$(ENV); cargo xtask reference

lint: ## check format, clippy and code structure; changes nothing
	@packaging/setup.sh lint
	@packaging/lint-scripts.sh
	@packaging/deny.sh licenses sources
	@$(ENV); cargo fmt --all --check
	@$(ENV); cargo clippy --locked --workspace --all-targets --all-features -- --deny warnings
	@$(ENV); \
	RUSTDOCFLAGS='--deny rustdoc::broken_intra_doc_links --allow rustdoc::private_intra_doc_links' \
	    cargo doc --keep-going --locked --workspace --no-deps --document-private-items
	@$(ENV); cargo test --locked --package tests --test tidy
	@# Checked one by one: in a workspace build, a package also gets the features that others enable.
	@$(ENV); for manifest in $$(git ls-files '*/Cargo.toml'); do \
	    echo "$$manifest"; cargo check --locked --manifest-path "$$manifest" || exit 1; done

advisories: ## check the dependencies for known vulnerabilities; needs the network
	@packaging/deny.sh advisories

fmt: ## format the code and apply clippy's automatic fixes
	@packaging/setup.sh lint
	@packaging/ruff.sh fix
	@$(ENV); cargo clippy --workspace --all-targets --fix --allow-dirty --allow-staged
	@cargo fmt --all

engine: ## find a running Docker engine, or start a private one
	@packaging/docker.sh start

images: ## build the container images for tests and the demo
	@packaging/docker.sh start; packaging/images.sh $$(packaging/images.sh list)

stop: ## stop the private Docker engine
	@packaging/docker.sh stop

clean: stop ## remove build output and the private engine's data; keep RocksDB and images
	@$(ENV); cargo clean; rm -rf --one-file-system "$$GODOCKER_CACHE/docker"; \
	echo "removed build output; still in $$GODOCKER_CACHE: $$(ls -m "$$GODOCKER_CACHE")"
