# The long runs of `make soak NAME=<name>`. docs/testing.md describes them.

#: Kill random daemons under a stream of applies (ROUNDS=200)
soak/kills: deps build
	@$(BIN)/jaco-lab soak kills --rounds $(or $(ROUNDS),200)

#: Copy random trees through backups, restores, moves and promotions (2,000 seeds)
soak/copies: deps
	JACO_COPY_SEEDS=$(or $(JACO_COPY_SEEDS),2000) \
		$(CARGO) test --workspace --test volume_worker copies_of_random_trees

#: A simulated day, then every kind of fault on a cluster in use (MINUTES=30)
soak/days: deps build
	@$(SIMULATE) --fault mixed --hours 24
	@$(BIN)/jaco-lab soak days --minutes $(or $(MINUTES),30)

#: Kill the leader in each step of a rollout (ROUNDS=30)
soak/leader-kills: deps build
	@$(BIN)/jaco-lab soak leader-kills \
		--rounds $(or $(ROUNDS),30)

#: Partition a host and heal the partition (ROUNDS=5)
soak/partition: deps build
	@$(BIN)/jaco-lab soak partitions \
		--rounds $(or $(ROUNDS),5)

#: Churn replicas and check for leaks (ROUNDS=200)
soak/churn: deps build
	@$(BIN)/jaco-lab soak churn --rounds $(or $(ROUNDS),200)

#: Load one node until a replica is moved (15 min)
soak/pressure: deps release
	@$(RELEASE)/jaco-lab soak pressure

#: Apply 16 MiB of configs repeatedly, with one member down (ROUNDS=10)
soak/contents: deps release
	@JACO_SOAK_ROUNDS=$(or $(ROUNDS),10) \
		JACO_BIN_DIR=$(CURDIR)/$(RELEASE) \
		$(CARGO) test -p jaco-bin --test integration long::blobs -- --nocapture

#: Use all 253 addresses of a network at once
soak/pool: deps build
	@$(CARGO) test -p jaco-bin --test integration bed::network::pools -- --ignored

#: Check that JACO keeps every file that docker compose keeps (FIRST=1, SEEDS=200)
soak/compose: deps build $(JACO_COMPOSE)
	@JACO_COMPOSE=$(JACO_COMPOSE) jaco-bin/tests/moving/soak.py \
		$(or $(FIRST),1) $(or $(SEEDS),200)

#: Faults during copies, restores and promotions of a volume (ROUNDS=200)
soak/cuts: deps release
	@JACO_SOAK_ROUNDS=$(or $(ROUNDS),200) \
		JACO_BIN_DIR=$(CURDIR)/$(RELEASE) \
		$(CARGO) test -p jaco-bin --test integration long::cuts -- --nocapture

#: Kill a host under clients that write to each kind of volume (ROUNDS=50)
soak/writers: deps
	@JACO_SOAK_ROUNDS=$(or $(ROUNDS),50) \
		$(CARGO) test --workspace --test integration long::lost_writers -- --nocapture

#: Count elections and lost nodes while no CPU time is left (ROUNDS=10)
soak/busy: deps release
	@JACO_SOAK_ROUNDS=$(or $(ROUNDS),10) \
		JACO_BIN_DIR=$(CURDIR)/$(RELEASE) $(BENCH) soak-busy

#: Check that reads and writes are linearizable under faults (ROUNDS=300, FAULT=kills)
soak/histories: deps release
	@JACO_SOAK_ROUNDS=$(or $(ROUNDS),300) \
		JACO_BIN_DIR=$(CURDIR)/$(RELEASE) $(BENCH) soak-histories $(FAULT)

#: Updates, scaling, drains, leader kills under load (ROUNDS=10)
soak/rollout: deps release
	@JACO_SOAK_ROUNDS=$(or $(ROUNDS),10) \
		JACO_BIN_DIR=$(CURDIR)/$(RELEASE) $(BENCH) soak-rollout

#: Thousands of idle, slow and spoofed connections (3 min)
soak/hostile-clients: deps release
	@ulimit -n $$(ulimit -Hn) && JACO_BIN_DIR=$(CURDIR)/$(RELEASE) $(BENCH) soak-hostile-clients

#: Changes, tunnels, large bodies, idle and hostile clients (ROUNDS=1000 changes)
soak/ingress: release
	@packaging/install-deps.sh wrk nginx-light libnginx-mod-stream haproxy caddy
	@ulimit -n $$(ulimit -Hn) && \
		JACO_SOAK_ROUNDS=$(or $(ROUNDS),1000) \
		$(BENCH) soak-ingress

#: Simulate clusters under faults (SEEDS=20000, FAULT=partitions, or REPLAY=<seed>)
soak/sim:
	@$(SIMULATE) $(if $(REPLAY),--replay $(REPLAY),--seeds $(or $(SEEDS),20000) $(if $(FAULT),--fault $(FAULT)))

#: Play generated users, and judge the outcome by JACO's promises (SEEDS=2000)
soak/stories:
	@$(SIMULATE) stories --seeds $(or $(SEEDS),2000)

#: Count the good and bad versions that are rolled back under traffic (RATE=10)
soak/judge:
	@$(SIMULATE) --seeds 2000 --requests $(or $(RATE),10)

#: Count the planted bugs that the simulation finds (BUG=<name> for one)
soak/planted-bugs:
	@packaging/planted-bugs.sh 2000 $(BUG)

#: Run the core's tests against a fixed sample of its mutants
soak/mutants: deps
	@packaging/mutants.py

#: Run the property tests with more seeds (SEEDS=200)
soak/props:
	@$(CARGO) test --quiet --release -p jaco-core --tests --no-run
	@for seed in $$(seq $(or $(SEEDS),200)); do \
		PROPTEST_RNG_SEED=$$seed $(CARGO) test --quiet --release -p jaco-core --tests \
			>target/soak-props.log 2>&1 || { \
			cat target/soak-props.log; echo "seed $$seed fails"; exit 1; }; \
	done; echo "every property held with each of $$seed seeds"
