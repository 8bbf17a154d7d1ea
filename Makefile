# Commands for developers and CI. `make help` lists the targets.

SHELL := /bin/bash
.SHELLFLAGS := -euo pipefail -c
CARGO ?= cargo
NODES ?= 1
ROUNDS ?= 200
SEEDS ?= 20000
INPUTS ?= 10000000
MINUTES ?= 30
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

MAIN_TARGETS := demo demo-stop lab build dist docs test test-all
# Prints the targets whose names match a pattern, with their descriptions.
LIST = awk -F':.*\#\# ' -v pattern='^($(1))$$' \
	'NF > 1 && $$1 ~ pattern {printf "  make %-21s %s\n", $$1, $$2}' $(MAKEFILE_LIST)

.PHONY: help
help:
	@$(foreach target,$(MAIN_TARGETS) help-[a-z]+,$(call LIST,$(target));)

.PHONY: help-tests
help-tests: ## List the long tests, comparisons with other tools and fuzzers
	@$(call LIST,(test-|parity|fuzz|conformance|drill)[a-z0-9-]*)

.PHONY: help-benches
help-benches: ## List the benchmarks
	@$(call LIST,bench[a-z-]*)

.PHONY: help-soaks
help-soaks: ## List the soak tests
	@$(call LIST,soak[a-z-]*)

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
test-all: ## Also run the long tests, and all other test-* targets
	@JACO_SIM_SEEDS=300 $(MAKE) test PROFILE=all
	@$(MAKE) test-compat test-apps test-behaviour test-engines test-benches test-cli test-arm64
	@$(MAKE) test-clients test-guides test-machines test-rustic

.PHONY: test-rustic
test-rustic: deps ## Exchange repositories with the library that version 0.1.0 was built on
	$(CARGO) test --workspace --features jaco-restic/rustic-tests --test volume_worker rustic::

.PHONY: test-compat
test-compat: deps ## Open the data of the releases, and upgrade their clusters
	@packaging/compat.sh $(RELEASED) $(EARLIER_RELEASES)

.PHONY: record-logs
record-logs: ## Record the logs that `make test` replays, with the code of the releases
	@for commit in $(RELEASED) $(EARLIER_RELEASES); do packaging/recorder/record.sh $$commit; done

.PHONY: test-apps
test-apps: apps-root ## Take real applications through updates, failures and moves (APP=django for one)
	$(CARGO) test --workspace --test integration long::apps::$(APP) -- \
		--ignored --nocapture --test-threads 2
	@$(if $(APP),,$(MAKE) test-moves)

.PHONY: test-guides
test-guides: deps ## Run the commands of the guides that no other test runs
	$(CARGO) test --workspace --test integration long::guides:: -- --ignored --test-threads 3

.PHONY: test-moves
test-moves: apps-root build $(JACO_COMPOSE) ## Move running compose stacks in and out (APP=rabbitmq for one)
	@JACO_COMPOSE=$(JACO_COMPOSE) jaco-bin/tests/moving/moves.py $(APP)

.PHONY: apps-root
apps-root: deps
	@packaging/install-deps.sh debootstrap
	@packaging/apps-root.sh target/apps/root

.PHONY: test-behaviour
test-behaviour: deps $(JACO_COMPOSE) ## Compare how small projects run with docker compose 5
	JACO_COMPOSE=$(JACO_COMPOSE) $(CARGO) test --workspace --test integration bed::containers::behaviour:: -- \
		--include-ignored --nocapture

$(JACO_COMPOSE):
	@micromamba create --quiet --yes --prefix $(CURDIR)/target/compose \
		--channel conda-forge docker-compose=5

.PHONY: test-clients
test-clients: deps ## Use WebDAV and a browser behind oauth2-proxy (needs micromamba)
	@[ -d target/clients ] || micromamba create --quiet --yes --prefix $(CURDIR)/target/clients \
		--channel conda-forge oauth2-proxy rclone
	JACO_CLIENTS=$(CURDIR)/target/clients/bin $(CARGO) test --workspace --test integration \
		bed::ingress::clients:: -- --ignored --nocapture

.PHONY: test-machines
test-machines: deps $(RELEASED_PACKAGE) ## Run the package on emulated machines with Debian's kernel (JACO_KVM=1 is faster)
	$(BUILD_RELEASE) --bin jaco --bin jacod
	JACO_BIN_DIR=$(CURDIR)/$(RELEASE) JACO_RELEASED_PACKAGE=$(CURDIR)/$(RELEASED_PACKAGE) \
		$(CARGO) test --workspace --test integration long::machines::package -- --ignored --nocapture

$(RELEASED_PACKAGE):
	@binaries=$$(packaging/released.sh $(RELEASED)); \
		COMPRESSION=1 $(@D)/src/packaging/dist.sh "$$binaries" $(@D)

.PHONY: test-cli
test-cli: ## Check that the command line compiles for macOS and Windows
	@for cli in $(CLIS); do packaging/cross.sh $${cli%:*} check -p jaco-bin --bin jaco; done

.PHONY: test-arm64
test-arm64: deps dist-arm64 ## Run the core's tests and a node from the arm64 package under emulation
	packaging/cross.sh $(ARM64) test -p jaco-core --tests --quiet --config profile.test.opt-level=1
	@rm -rf target/arm64 && dpkg-deb --extract dist/jaco_arm64.deb target/arm64
	@for program in jaco jacod; do \
		printf '#!/bin/sh\nexec qemu-aarch64-static -L /usr/aarch64-linux-gnu %s "$$@"\n' \
			$(CURDIR)/target/arm64/usr/bin/$$program | install /dev/stdin target/arm64/$$program; \
	done
	JACO_BIN_DIR=$(CURDIR)/target/arm64 $(CARGO) $(TESTS) --workspace examples_run_on_one_host

.PHONY: test-engines
test-engines: deps build ## Run the smoke suite on each engine, image store and firewall
	@$(BIN)/jaco-lab smoke
	$(CARGO) test --workspace --test integration different_image_stores -- --ignored

# Without optimizations, the first backup alone takes minutes.
.PHONY: test-benches
test-benches: deps ## Run each benchmark briefly
	@packaging/install-deps.sh bench parity
	@$(CARGO) build -p jaco-bin -p jaco-benches --bins
	@$(BUILD_RELEASE) --bin jaco --bin jacod
	@$(CARGO) test --workspace --bench core
	@for bench in apply backup dns failover floating ingress mesh ports push scale; do \
		JACO_BENCH_ROUNDS=1 JACO_BENCH_SECONDS=1 JACO_BENCH_REPLICAS=10 JACO_BENCH_GIGABYTES=1 \
			JACO_BENCH_MEGABYTES=10 JACO_BENCH_HOSTS=7 \
			JACO_BIN_DIR=$(CURDIR)/$(RELEASE) $(BIN)/jaco-bench $$bench; \
	done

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

.PHONY: bench
bench: ## Run the benchmarks of the core
	$(CARGO) bench -p jaco-core --bench core

.PHONY: soak
soak: deps build ## Kill random daemons under a stream of applies (ROUNDS=200)
	@$(BIN)/jaco-lab soak kills --rounds $(ROUNDS)

.PHONY: soak-copies
soak-copies: deps ## Copy random trees through backups, restores, moves and promotions (2,000 seeds)
	JACO_COPY_SEEDS=$(or $(JACO_COPY_SEEDS),2000) \
		$(CARGO) test --workspace --test volume_worker copies_of_random_trees

.PHONY: soak-days
soak-days: deps build ## A simulated day, then every kind of fault on a cluster in use (MINUTES=30)
	@$(SIMULATE) --fault mixed --hours 24
	@$(BIN)/jaco-lab soak days --minutes $(MINUTES)

.PHONY: soak-leader-kills
soak-leader-kills: deps build ## Kill the leader in each step of a rollout (ROUNDS=30)
	@$(BIN)/jaco-lab soak leader-kills \
		--rounds $(if $(filter file,$(origin ROUNDS)),30,$(ROUNDS))

.PHONY: soak-partition
soak-partition: deps build ## Partition a host and heal the partition (ROUNDS=5)
	@$(BIN)/jaco-lab soak partitions \
		--rounds $(if $(filter file,$(origin ROUNDS)),5,$(ROUNDS))

.PHONY: soak-churn
soak-churn: deps build ## Churn replicas and check for leaks (ROUNDS=200)
	@$(BIN)/jaco-lab soak churn --rounds $(ROUNDS)

.PHONY: soak-pressure
soak-pressure: deps release ## Load one node until a replica is moved (15 min)
	@$(RELEASE)/jaco-lab soak pressure

.PHONY: soak-contents
soak-contents: deps release ## Apply 16 MiB of configs repeatedly, with one member down (ROUNDS=10)
	@JACO_SOAK_ROUNDS=$(if $(filter file,$(origin ROUNDS)),10,$(ROUNDS)) \
		JACO_BIN_DIR=$(CURDIR)/$(RELEASE) \
		$(CARGO) test -p jaco-bin --test integration long::blobs -- --nocapture

.PHONY: soak-pool
soak-pool: deps build ## Use all 253 addresses of a network at once
	@$(CARGO) test -p jaco-bin --test integration bed::network::pools -- --ignored

.PHONY: drill-restore
drill-restore: apps-root ## Lose three hosts with Django, and restore from a directory and from S3
	$(CARGO) test --workspace --test integration long::total_loss:: -- \
		--ignored --nocapture --test-threads 1

.PHONY: bench-apply
bench-apply: deps release ## Time from apply to running containers, compared with Docker Swarm
	@JACO_BIN_DIR=$(CURDIR)/$(RELEASE) $(BENCH) apply

.PHONY: bench-rollout
bench-rollout: deps release ## A rolling update of three replicas, compared with Docker Swarm
	@JACO_BIN_DIR=$(CURDIR)/$(RELEASE) $(BENCH) rollout

.PHONY: bench-ports
bench-ports: deps release ## A published TCP port, compared with docker run -p and HAProxy
	@JACO_BIN_DIR=$(CURDIR)/$(RELEASE) $(BENCH) ports

.PHONY: bench-push
bench-push: deps release ## One changed layer of a 600 MB image to three nodes, compared with a registry
	@JACO_BIN_DIR=$(CURDIR)/$(RELEASE) $(BENCH) push

.PHONY: bench-backup
bench-backup: deps release ## Backups and restores, compared with restic (needs 35 GB of disk)
	@JACO_BIN_DIR=$(CURDIR)/$(RELEASE) $(BENCH) backup $(DATA)

.PHONY: bench-pause
bench-pause: deps release ## The longest pause of a PostgreSQL of 2 GB under load, on ext4 and XFS
	@JACO_BIN_DIR=$(or $(JACO_BIN_DIR),$(CURDIR)/$(RELEASE)) $(BENCH) pause

.PHONY: bench-move
bench-move: apps-root release $(JACO_COMPOSE) ## The gap of a PostgreSQL that moves in, compared with a restart (MEGABYTES=2000)
	@JACO_COMPOSE=$(JACO_COMPOSE) JACO_BIN_DIR=$(CURDIR)/$(RELEASE) TIMEOUT=600 \
		jaco-bin/tests/moving/moves.py bench

.PHONY: soak-compose
soak-compose: deps build $(JACO_COMPOSE) ## Check that JACO keeps every file that docker compose keeps (FIRST=1, SEEDS=200)
	@JACO_COMPOSE=$(JACO_COMPOSE) jaco-bin/tests/moving/soak.py \
		$(or $(FIRST),1) $(if $(filter file,$(origin SEEDS)),200,$(SEEDS))

.PHONY: soak-cuts
soak-cuts: deps release ## Faults during copies, restores and promotions of a volume (ROUNDS=200)
	@JACO_SOAK_ROUNDS=$(ROUNDS) \
		JACO_BIN_DIR=$(CURDIR)/$(RELEASE) \
		$(CARGO) test -p jaco-bin --test integration long::cuts -- --nocapture

.PHONY: bench-scale
bench-scale: deps release ## Clusters with 1,000 replicas and with 30 hosts (30 min; ONLY=hosts)
	@JACO_BIN_DIR=$(CURDIR)/$(RELEASE) $(BENCH) scale $(ONLY)

.PHONY: bench-failover
bench-failover: deps release bench-floating ## Loss of the leader and of a host, compared with Docker Swarm (ROUNDS=10)
	@JACO_BENCH_ROUNDS=$(if $(filter file,$(origin ROUNDS)),10,$(ROUNDS)) \
		JACO_BIN_DIR=$(CURDIR)/$(RELEASE) $(BENCH) failover

.PHONY: bench-floating
bench-floating: deps release ## A client's gap when its host dies, compared with keepalived (ROUNDS=10)
	@JACO_BENCH_ROUNDS=$(if $(filter file,$(origin ROUNDS)),10,$(ROUNDS)) \
		JACO_BIN_DIR=$(CURDIR)/$(RELEASE) $(BENCH) floating

.PHONY: bench-slow-links
bench-slow-links: deps release ## Applies, false alarms and elections between distant hosts (8 min)
	@JACO_BIN_DIR=$(CURDIR)/$(RELEASE) $(BENCH) slow-links

.PHONY: soak-busy
soak-busy: deps release ## Count elections and lost nodes while no CPU time is left (ROUNDS=10)
	@JACO_SOAK_ROUNDS=$(if $(filter file,$(origin ROUNDS)),10,$(ROUNDS)) \
		JACO_BIN_DIR=$(CURDIR)/$(RELEASE) $(BENCH) soak-busy

.PHONY: soak-histories
soak-histories: deps release ## Check that reads and writes are linearizable under faults (ROUNDS=300, FAULT=kills)
	@JACO_SOAK_ROUNDS=$(if $(filter file,$(origin ROUNDS)),300,$(ROUNDS)) \
		JACO_BIN_DIR=$(CURDIR)/$(RELEASE) $(BENCH) soak-histories $(FAULT)

.PHONY: soak-rollout
soak-rollout: deps release ## Updates, scaling, drains, leader kills under load (ROUNDS=10)
	@JACO_SOAK_ROUNDS=$(if $(filter file,$(origin ROUNDS)),10,$(ROUNDS)) \
		JACO_BIN_DIR=$(CURDIR)/$(RELEASE) $(BENCH) soak-rollout

.PHONY: soak-hostile-clients
soak-hostile-clients: deps release ## Thousands of idle, slow and spoofed connections (3 min)
	@ulimit -n $$(ulimit -Hn) && JACO_BIN_DIR=$(CURDIR)/$(RELEASE) $(BENCH) soak-hostile-clients

.PHONY: bench-ingress
bench-ingress: release ## The ingress compared with nginx, HAProxy and Caddy, one worker each
	@packaging/install-deps.sh bench
	@$(BENCH) ingress

.PHONY: bench-released
bench-released: ## bench-ingress with the last release as one more peer
	@git archive --prefix=target/released/$(RELEASED)/bench/ $(RELEASED) | tar -x
	@cd target/released/$(RELEASED)/bench && $(CARGO) build --release --target-dir ../../target \
		-p jaco-bin -p jaco-benches --bin jaco-bench
	@JACO_BENCH_BASELINE=$(CURDIR)/target/released/$(BENCH) $(MAKE) bench-ingress

.PHONY: soak-ingress
soak-ingress: release ## Changes, tunnels, large bodies, idle and hostile clients (ROUNDS=1000 changes)
	@packaging/install-deps.sh wrk nginx-light libnginx-mod-stream haproxy caddy
	@ulimit -n $$(ulimit -Hn) && \
		JACO_SOAK_ROUNDS=$(if $(filter file,$(origin ROUNDS)),1000,$(ROUNDS)) \
		$(BENCH) soak-ingress

.PHONY: conformance
conformance: ## The requests of a public corpus through the ingress, byte by byte
	@packaging/install-deps.sh python3-pip
	@$(CARGO) build -p jaco-bin -p jaco-benches --bins
	@$(BIN)/jaco-bench conformance

.PHONY: bench-limits
bench-limits: deps release ## Time and memory for manifests beyond each limit
	@packaging/install-deps.sh time
	@JACO_BIN_DIR=$(CURDIR)/$(RELEASE) $(BENCH) limits

.PHONY: fuzz-manifests
fuzz-manifests: release ## Fuzz the parsers of manifests within 512 MB (INPUTS=10000000 each)
	@JACO_FUZZ=$(INPUTS) $(CAPPED) $(BENCH) fuzz

.PHONY: fuzz
fuzz: fuzz-manifests ## Fuzz all parsers of untrusted input: manifests, ingress, mesh, ACME
	@JACO_FUZZ=$(INPUTS) $(CARGO) test --quiet --release -p jaco-adapters --lib \
		--config 'target."cfg(unix)".runner="$(CAPPED)"' fuzz:: -- --nocapture

.PHONY: bench-dns
bench-dns: release ## DNS for cluster names compared with dnsmasq, one worker each
	@packaging/install-deps.sh bench
	@$(BENCH) dns

.PHONY: bench-mesh
bench-mesh: deps release ## TCP over the encrypted mesh compared with the bare link
	@JACO_BIN_DIR=$(CURDIR)/$(RELEASE) $(BENCH) mesh

.PHONY: parity-config
parity-config: $(JACO_COMPOSE) ## Compare resolved files with docker compose 5 (JACO_COMPOSE=<path>, or micromamba)
	@JACO_COMPOSE=$(JACO_COMPOSE) $(CARGO) test --quiet -p jaco-core --test integration \
		manifest::reference -- --include-ignored --nocapture

.PHONY: parity-builds
parity-builds: deps $(JACO_COMPOSE) ## Compare the inputs of builds with `docker compose build --print`
	JACO_COMPOSE=$(JACO_COMPOSE) $(CARGO) test --workspace --test integration builds_get_the_inputs -- \
		--include-ignored --nocapture

.PHONY: parity
parity: parity-config deps build ## Also compare containers with those of docker-compose, key by key
	@packaging/install-deps.sh parity
	@$(CARGO) build -p jaco-bin -p jaco-benches --bins
	@$(BIN)/jaco-bench parity

.PHONY: parity-traefik
parity-traefik: deps ## Compare Traefik with the routes that init writes (JACO_TRAEFIK=<path>, or micromamba)
	@[ -x $(JACO_TRAEFIK) ] || micromamba create --quiet --yes --prefix $(CURDIR)/target/traefik \
		--channel conda-forge traefik=3
	@JACO_TRAEFIK=$(JACO_TRAEFIK) $(CARGO) test --quiet --workspace --test integration \
		bed::ingress::traefik -- --ignored --nocapture

.PHONY: soak-sim
soak-sim: ## Simulate clusters under faults (SEEDS=20000, FAULT=partitions, or REPLAY=<seed>)
	@$(SIMULATE) $(if $(REPLAY),--replay $(REPLAY),--seeds $(SEEDS) $(if $(FAULT),--fault $(FAULT)))

.PHONY: soak-stories
soak-stories: ## Play generated users, and judge the outcome by JACO's promises (SEEDS=2000)
	@$(SIMULATE) stories --seeds $(if $(filter file,$(origin SEEDS)),2000,$(SEEDS))

.PHONY: soak-judge
soak-judge: ## Count the good and bad versions that are rolled back under traffic (RATE=10)
	@$(SIMULATE) --seeds 2000 --requests $(or $(RATE),10)

.PHONY: soak-planted-bugs
soak-planted-bugs: ## Count the planted bugs that the simulation finds (BUG=<name> for one)
	@packaging/planted-bugs.sh 2000 $(BUG)

.PHONY: soak-mutants
soak-mutants: deps ## Run the core's tests against a fixed sample of its mutants
	@packaging/mutants.py

.PHONY: soak-props
soak-props: ## Run the property tests with more seeds (SEEDS=200)
	@$(CARGO) test --quiet --release -p jaco-core --tests --no-run
	@for seed in $$(seq $(if $(filter file,$(origin SEEDS)),200,$(SEEDS))); do \
		PROPTEST_RNG_SEED=$$seed $(CARGO) test --quiet --release -p jaco-core --tests \
			>target/soak-props.log 2>&1 || { \
			cat target/soak-props.log; echo "seed $$seed fails"; exit 1; }; \
	done; echo "every property held with each of $$seed seeds"
