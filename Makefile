# Commands for developers and CI. `make help` lists the targets.

SHELL := /bin/bash
.SHELLFLAGS := -euo pipefail -c
CARGO ?= cargo
NODES ?= 1
INPUTS ?= 10000000
BIN := target/debug
RELEASE := target/release
VERSION := $(shell sed -n 's/^version = "\(.*\)"/\1/p' Cargo.toml)
# The last released commit, and one for each earlier format of the stored data.
RELEASED := 76709851
EARLIER_RELEASES := 42c1003 41f3bcd
RELEASED_PACKAGE := target/released/$(RELEASED)/jaco_amd64.deb
ARM64 := aarch64-unknown-linux-gnu
# The Rust target of each command line without a daemon, and the end of its file name.
CLIS ?= aarch64-apple-darwin:darwin-arm64 x86_64-pc-windows-gnu:windows-amd64.exe
BENCH := $(RELEASE)/jaco-bench
# The test kit without its simulation, which would put tokio's paused clock into jacod.
LAB := -p jaco-testkit --no-default-features
# Benchmarks and tests share one set of packages, because a different set would trigger a rebuild.
SIMULATE = $(CARGO) run --quiet --profile simulation -p jaco-testkit --features simulation --bin jaco-sim --
BUILD_RELEASE = $(CARGO) build --release -p jaco-bin -p jaco-benches $(LAB)
CAPPED := prlimit --data=512000000
JACO_COMPOSE ?= $(CURDIR)/target/compose/bin/docker-compose
JACO_TRAEFIK ?= $(CURDIR)/target/traefik/bin/traefik
MDBOOK := $(shell command -v mdbook || echo target/mdbook/bin/mdbook)
# Test clusters mostly wait, so run more tests at once than there are processors.
THREADS := $(shell echo $$((2 * $$(nproc))))
NEXTEST := $(shell $(CARGO) nextest --version >/dev/null 2>&1 && echo yes)
# The selection of tests in .config/nextest.toml: quick, default or all.
PROFILE ?= quick
TESTS := $(if $(NEXTEST),nextest run --no-fail-fast --test-threads $(THREADS) --profile $(PROFILE),test --no-fail-fast)

MAIN_TARGETS := demo demo-stop lab build dist docs test test-all check bench soak
# Prints the targets whose names match a pattern, with their descriptions.
LIST = awk -F':.*\#\# ' -v pattern='^($(1))$$' \
	'NF > 1 && $$1 ~ pattern {printf "  make %-21s %s\n", $$1, $$2}' $(MAKEFILE_LIST)

.PHONY: help
help:
	@$(foreach target,$(MAIN_TARGETS) help-all,$(call LIST,$(target));)

.PHONY: help-all
help-all: ## List every target
	@$(call LIST,[a-z0-9-]+)

.PHONY: deps
deps: ## Install the Debian packages that demo, tests and lab need
	@packaging/install-deps.sh bed

.PHONY: build
build: ## Build jaco, jacod and jaco-lab
	@$(CARGO) build -p jaco-bin $(LAB) --bins

.PHONY: dist
dist: ## Build the packages into dist/ (MINISIGN_KEY=<file> signs the checksums)
	$(CARGO) build --release --locked -p jaco-bin
	@packaging/dist.sh $(RELEASE) dist

.PHONY: dist-arm64
dist-arm64: ## Cross-build the packages for arm64 into dist/
	packaging/cross.sh $(ARM64) build --release -p jaco-bin
	@CROSS_COMPILE=aarch64-linux-gnu- packaging/dist.sh target/cross/$(ARM64)/release dist

.PHONY: dist-cli
dist-cli: ## Cross-build the command line for macOS and Windows into dist/
	@for cli in $(CLIS); do \
		target=$${cli%:*} name=$${cli#*:}; \
		packaging/cross.sh $$target build --release -p jaco-bin --bin jaco; \
		install -D target/cross/$$target/release/jaco$${name#*64} dist/jaco-v$(VERSION)-cli-$$name; \
	done
	@packaging/sign.sh $(VERSION) dist

.PHONY: version
version: ## Print the version
	@echo $(VERSION)

.PHONY: release
release: ## Build jaco, jacod and the benchmarks with optimizations
	@$(BUILD_RELEASE)

# This is usually a first build, which data for incremental builds only prolongs.
.PHONY: demo
demo: deps ## Bring up a cluster and fetch a page through it (NODES=3 for three hosts)
	@CARGO_INCREMENTAL=0 $(CARGO) build -p jaco-bin $(if $(filter 1,$(NODES)),,$(LAB)) --bins
	@packaging/demo.sh up $(NODES)

.PHONY: demo-stop
demo-stop: ## Remove the cluster of `make demo`
	@packaging/demo.sh down

.PHONY: lab
lab: deps build ## Bring up an interactive three-host lab; `jaco-lab down` removes it
	@$(BIN)/jaco-lab up --hosts 3 --cluster

# The wrapper runs clippy and rustdoc as part of the only build, which the later steps reuse.
# Packages are downloaded and installed during that build.
.PHONY: test
test: export RUSTC_WORKSPACE_WRAPPER := $(CURDIR)/packaging/checked-rustc.sh
test: ## Run every check, the tests without a cluster, and the main tests with one
	$(CARGO) fmt --all --check
	(packaging/install-deps.sh bed && packaging/lint.sh) & \
		trap wait EXIT; \
		$(CARGO) build --profile test --workspace --all-targets; \
		wait $$!
	$(CARGO) $(TESTS) --workspace
	$(CARGO) test --doc --workspace --quiet

.PHONY: test-clusters
test-clusters: ## Run `make test` with all test clusters but the long ones
	@$(MAKE) test PROFILE=default

.PHONY: test-all
test-all: ## Also run the long tests, compatibility, real applications and most checks
	@JACO_SIM_SEEDS=300 $(MAKE) test PROFILE=all
	@$(MAKE) test-compat test-apps
	@$(MAKE) $(addprefix check/,behaviour engines benches cli arm64 clients guides machines rustic)

.PHONY: test-compat
test-compat: deps ## Open the data of the releases, and upgrade their clusters
	@packaging/compat.sh $(RELEASED) $(EARLIER_RELEASES)

.PHONY: record
record: deps build ## Record the disks of a release, which the tests open (COMMIT=<commit>)
	@binaries=$$(packaging/released.sh $(or $(COMMIT),$(RELEASED))); \
		packaging/recorder/cluster.sh $(or $(COMMIT),$(RELEASED)) "$$binaries"

.PHONY: test-apps
test-apps: apps-root ## Take real applications through updates, failures and moves (APP=django for one)
	$(CARGO) test --workspace --test integration long::apps::$(APP) -- \
		--ignored --nocapture --test-threads 2
	@$(if $(APP),,$(MAKE) check/moves)

.PHONY: apps-root
apps-root: deps
	@packaging/install-deps.sh debootstrap
	@packaging/apps-root.sh target/apps/root

$(JACO_COMPOSE):
	@micromamba create --quiet --yes --prefix $(CURDIR)/target/compose \
		--channel conda-forge docker-compose=5

$(RELEASED_PACKAGE):
	@binaries=$$(packaging/released.sh $(RELEASED)); \
		COMPRESSION=1 $(@D)/src/packaging/dist.sh "$$binaries" $(@D)

.PHONY: test-times
test-times: ## Print the slowest tests of the last run
	@sed -n 's/.*<testcase name="\([^"]*\)" classname="\([^"]*\)".* time="\([^"]*\)".*/\3 \2 \1/p' \
		target/nextest/*/junit.xml | sort -rn | sed -n 1,40p

.PHONY: docs
docs: ## Build the documentation as a site into target/site/
	@$(CARGO) test --quiet -p jaco-testkit --test integration links
	@[ -x "$(MDBOOK)" ] || $(CARGO) install mdbook@0.5.4 --locked --root target/mdbook \
		--no-default-features --features search
	@$(MDBOOK) build docs

.PHONY: screenshot
screenshot: deps ## Take the picture of the console in docs/images/ again
	$(CARGO) test --workspace --test integration console_screenshot -- --ignored

.PHONY: advisories
advisories: ## Check dependencies for known vulnerabilities (needs cargo-deny and the network)
	@cargo-deny --version >/dev/null 2>&1 || { echo "install cargo-deny first: cargo install cargo-deny"; exit 1; }
	cargo-deny check advisories

.PHONY: fuzz-manifests
fuzz-manifests: release ## Fuzz the parsers of manifests within 512 MB (INPUTS=10000000 each)
	@JACO_FUZZ=$(INPUTS) $(CAPPED) $(BENCH) fuzz

.PHONY: fuzz
fuzz: fuzz-manifests ## Fuzz all parsers of untrusted input: manifests, ingress, mesh, ACME
	@JACO_FUZZ=$(INPUTS) $(CARGO) test --quiet --release -p jaco-adapters --lib \
		--config 'target."cfg(unix)".runner="$(CAPPED)"' fuzz:: -- --nocapture

# Runs the entry NAME of make/<target>.mk. Without NAME, lists the entries with their `#:` comments.
RUN_ENTRY = $(if $(NAME),$(MAKE) --no-print-directory $@/$(NAME),awk -F'[/:]' \
	'text {printf "  make $@ NAME=%-16s %s\n", $$2, text} {text = sub(/^\#: /, "") ? $$0 : ""}' make/$@.mk)

.PHONY: check
check: ## Compare with other tools, or test other platforms (NAME=config; without NAME, list them)
	@$(RUN_ENTRY)

.PHONY: bench
bench: ## Run a benchmark (NAME=rollout; without NAME, list them)
	@$(RUN_ENTRY)

.PHONY: soak
soak: ## Run a long test under faults (NAME=histories; without NAME, list them)
	@$(RUN_ENTRY)

include make/*.mk
