# The checks of `make check NAME=<name>`, which `make test` has no time for.

#: Exchange repositories with the library that version 0.1.0 was built on
check/rustic: deps
	$(CARGO) test --workspace --features jaco-restic/rustic-tests --test volume_worker rustic::

#: Run the commands of the guides that no other test runs
check/guides: deps
	$(CARGO) test --workspace --test integration -- --ignored --test-threads 3 \
		long::guides:: long::postgres_changes:: long::postgres_faults::

#: Move running compose stacks in and out (APP=rabbitmq for one)
check/moves: apps-root build $(JACO_COMPOSE)
	@JACO_COMPOSE=$(JACO_COMPOSE) jaco-bin/tests/moving/moves.py $(APP)

#: Compare how small projects run with docker compose 5
check/behaviour: deps $(JACO_COMPOSE)
	JACO_COMPOSE=$(JACO_COMPOSE) $(CARGO) test --workspace --test integration bed::containers::behaviour:: -- \
		--include-ignored --nocapture

#: Use WebDAV and a browser behind oauth2-proxy (needs micromamba)
check/clients: deps
	@[ -d target/clients ] || micromamba create --quiet --yes --prefix $(CURDIR)/target/clients \
		--channel conda-forge oauth2-proxy rclone
	JACO_CLIENTS=$(CURDIR)/target/clients/bin $(CARGO) test --workspace --test integration \
		bed::ingress::clients:: -- --ignored --nocapture

#: Run the package on emulated machines with Debian's kernel (JACO_KVM=1 is faster)
check/machines: deps $(RELEASED_PACKAGE)
	$(BUILD_RELEASE) --bin jaco --bin jacod
	JACO_BIN_DIR=$(CURDIR)/$(RELEASE) JACO_RELEASED_PACKAGE=$(CURDIR)/$(RELEASED_PACKAGE) \
		$(CARGO) test --workspace --test integration long::machines::package -- --ignored --nocapture

#: Check that the command line compiles for macOS and Windows
check/cli:
	@for cli in $(CLIS); do packaging/cross.sh $${cli%:*} check -p jaco-bin --bin jaco; done

#: Run the core's tests and a node from the arm64 package under emulation
check/arm64: deps dist-arm64
	packaging/cross.sh $(ARM64) test -p jaco-core -p jaco-manifest --tests --quiet --config profile.test.opt-level=1
	@rm -rf target/arm64 && dpkg-deb --extract dist/jaco_arm64.deb target/arm64
	@for program in jaco jacod; do \
		printf '#!/bin/sh\nexec qemu-aarch64-static -L /usr/aarch64-linux-gnu %s "$$@"\n' \
			$(CURDIR)/target/arm64/usr/bin/$$program | install /dev/stdin target/arm64/$$program; \
	done
	JACO_BIN_DIR=$(CURDIR)/target/arm64 $(CARGO) $(TESTS) --workspace examples_run_on_one_host

#: Run the smoke suite on each engine, image store and firewall
check/engines: deps build
	@$(BIN)/jaco-lab smoke
	$(CARGO) test --workspace --test integration different_image_stores -- --ignored

# Without optimizations, the first backup alone takes minutes.
#: Run each benchmark briefly
check/benches: deps
	@packaging/install-deps.sh bench parity
	@$(CARGO) build -p jaco-bin -p jaco-benches --bins
	@$(BUILD_RELEASE) --bin jaco --bin jacod
	@$(CARGO) test --workspace --bench core
	@for bench in apply backup dns failover floating ingress mesh ports push scale; do \
		JACO_BENCH_ROUNDS=1 JACO_BENCH_SECONDS=1 JACO_BENCH_REPLICAS=10 JACO_BENCH_GIGABYTES=1 \
			JACO_BENCH_MEGABYTES=10 JACO_BENCH_HOSTS=7 \
			JACO_BIN_DIR=$(CURDIR)/$(RELEASE) $(BIN)/jaco-bench $$bench; \
	done

#: The requests of a public corpus through the ingress, byte by byte
check/conformance:
	@packaging/install-deps.sh python3-pip
	@$(CARGO) build -p jaco-bin -p jaco-benches --bins
	@$(BIN)/jaco-bench conformance

#: Lose three hosts with Django, and restore from a directory and from S3
check/restore: apps-root
	$(CARGO) test --workspace --test integration long::total_loss:: -- \
		--ignored --nocapture --test-threads 1

#: Compare resolved files with docker compose 5 (JACO_COMPOSE=<path>, or micromamba)
check/config: $(JACO_COMPOSE)
	@JACO_COMPOSE=$(JACO_COMPOSE) $(CARGO) test --quiet -p jaco-core --test integration \
		manifest::reference -- --include-ignored --nocapture

#: Compare the inputs of builds with `docker compose build --print`
check/builds: deps $(JACO_COMPOSE)
	JACO_COMPOSE=$(JACO_COMPOSE) $(CARGO) test --workspace --test integration builds_get_the_inputs -- \
		--include-ignored --nocapture

#: Compare files, and then containers, with those of docker-compose, key by key
check/containers: check/config deps build
	@packaging/install-deps.sh parity
	@$(CARGO) build -p jaco-bin -p jaco-benches --bins
	@$(BIN)/jaco-bench parity

#: Compare Traefik with the routes that init writes (JACO_TRAEFIK=<path>, or micromamba)
check/traefik: deps
	@[ -x $(JACO_TRAEFIK) ] || micromamba create --quiet --yes --prefix $(CURDIR)/target/traefik \
		--channel conda-forge traefik=3
	@JACO_TRAEFIK=$(JACO_TRAEFIK) $(CARGO) test --quiet --workspace --test integration \
		bed::ingress::traefik -- --ignored --nocapture
