# The benchmarks of `make bench NAME=<name>`. docs/performance.md has their results.

#: Time from apply to running containers, compared with Docker Swarm
bench/apply: deps release
#: Rolling updates of 3 and 30 replicas, compared with Docker Swarm
bench/rollout: deps release
#: A published TCP port, compared with docker run -p and HAProxy
bench/ports: deps release
#: One changed layer of a 600 MB image to three nodes, compared with a registry
bench/push: deps release
#: TCP over the encrypted mesh compared with the bare link
bench/mesh: deps release
#: Applies, false alarms and elections between distant hosts (8 min)
bench/slow-links: deps release
#: Every everyday command and console document, at two sizes
bench/commands: deps release
#: Small commands compared with docker compose, an export, and the daemons at rest
bench/everyday: deps release $(JACO_COMPOSE)
#: From an edit of a Django app to its new page, compared with docker compose
bench/edit: apps-root release $(JACO_COMPOSE)

$(addprefix bench/,apply rollout ports push mesh slow-links commands everyday edit):
	@JACO_COMPOSE=$(JACO_COMPOSE) JACO_BIN_DIR=$(CURDIR)/$(RELEASE) $(BENCH) $(@F)

#: Run the benchmarks of the core
bench/core:
	$(CARGO) bench -p jaco-core --bench core

#: Backups and restores, compared with restic (needs 35 GB of disk)
bench/backup: deps release
	@JACO_BIN_DIR=$(CURDIR)/$(RELEASE) $(BENCH) backup $(DATA)

#: The longest pause of a PostgreSQL of 2 GB under load, on ext4 and XFS
bench/pause: deps release
	@JACO_BIN_DIR=$(or $(JACO_BIN_DIR),$(CURDIR)/$(RELEASE)) $(BENCH) pause

#: PostgreSQL's failover compared with Patroni, and a restore to a time with pgBackRest
bench/postgres: deps release
	@JACO_BIN_DIR=$(CURDIR)/$(RELEASE) $(BENCH) postgres

#: The gap of a PostgreSQL that moves in, compared with a restart (MEGABYTES=2000)
bench/move: apps-root release $(JACO_COMPOSE)
	@JACO_COMPOSE=$(JACO_COMPOSE) JACO_BIN_DIR=$(CURDIR)/$(RELEASE) TIMEOUT=600 \
		jaco-bin/tests/moving/moves.py bench

#: Clusters with 1,000 replicas and with 30 hosts (30 min; ONLY=hosts)
bench/scale: deps release
	@JACO_BIN_DIR=$(CURDIR)/$(RELEASE) $(BENCH) scale $(ONLY)

#: Loss of the leader and of a host, compared with Docker Swarm (ROUNDS=10)
bench/failover: deps release bench/floating
	@JACO_BENCH_ROUNDS=$(or $(ROUNDS),10) \
		JACO_BIN_DIR=$(CURDIR)/$(RELEASE) $(BENCH) failover

#: A client's gap when its host dies, compared with keepalived (ROUNDS=10)
bench/floating: deps release
	@JACO_BENCH_ROUNDS=$(or $(ROUNDS),10) \
		JACO_BIN_DIR=$(CURDIR)/$(RELEASE) $(BENCH) floating

#: The ingress compared with nginx, HAProxy and Caddy, one worker each
bench/ingress: release
	@packaging/install-deps.sh bench
	@$(BENCH) ingress

#: The ingress with the last release as one more peer
bench/released:
	@git archive --prefix=target/released/$(RELEASED)/bench/ $(RELEASED) | tar -x
	@cd target/released/$(RELEASED)/bench && $(CARGO) build --release --target-dir ../../target \
		-p jaco-bin -p jaco-benches --bin jaco-bench
	@JACO_BENCH_BASELINE=$(CURDIR)/target/released/$(BENCH) $(MAKE) bench/ingress

#: Time and memory for manifests beyond each limit
bench/limits: deps release
	@packaging/install-deps.sh time
	@JACO_BIN_DIR=$(CURDIR)/$(RELEASE) $(BENCH) limits

#: DNS for cluster names compared with dnsmasq, one worker each
bench/dns: release
	@packaging/install-deps.sh bench
	@$(BENCH) dns
