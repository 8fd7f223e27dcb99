# The two commands that matter: `make dev` and `make test`. The rest is below.
# Every target installs what it needs and is missing (see tests/install).

.DEFAULT_GOAL := help
CARGO ?= cargo
RELEASE := target/release
BUILD := $(CARGO) build --locked
# ARCH=arm64 builds programs, packages and image for arm64 on an x86-64 machine.
ifeq ($(ARCH)-$(shell uname -m),arm64-x86_64)
TARGET := aarch64-unknown-linux-gnu
RELEASE := target/$(TARGET)/release
BUILD := tests/platforms/cargo $(TARGET) build
endif
PROGRAMS := $(RELEASE)/controller $(RELEASE)/agent $(RELEASE)/ctl
CACHE := $(or $(HOME),/root)/.cache/roadstead
LINTERS := $(CACHE)/lint/bin

# All targets build as `make test` does, or each would compile the workspace again.
ifeq ($(shell . tests/environment && echo $$CARGO_INCREMENTAL),0)
export CARGO_INCREMENTAL = 0
endif

# The long checks build on the rounds and load of `make stress`.
clients crash full-disk mutants soak: export ROADSTEAD_STRESS = 1

.PHONY: help
help: ## Show the targets
	@grep -hE '^[a-z-]+:.*##' $(MAKEFILE_LIST) | awk -F ':.*## ' '{printf "  make %-10s %s\n", $$1, $$2}'

.PHONY: dev
dev: ## Start a one-node cluster with a demo service, until Ctrl-C
	@tests/dev

.PHONY: build
build: ## Build the three programs as they are released, with their symbols in separate files
	@tests/install release
	@lib/dashboard/fetch
	@$(BUILD) --release --workspace --exclude testkit --features controller/jemalloc --bin controller --bin agent --bin ctl
	@packaging/split-symbols $(PROGRAMS)

.PHONY: check
check: ## Run lints and the quick tests, before each commit; needs no root
	@tests/check

.PHONY: test
test: ## Check a commit: lints and tests, with fixed seeds and one round of each fault; needs root
	@tests/all test

.PHONY: stress
stress: ## Search for new faults: all tests, with new seeds, many rounds and more load (ONLY=volumes:: selects); needs root
	@tests/all stress $(ONLY)

.PHONY: drill
drill: ## Give random commands among faults, and check that no data is lost (STEPS, SEED, ONLY=move,prune; FROM=COMMIT for its programs); needs root
	@tests/install $(if $(FROM),upgrade,test)
	@$(CARGO) build --locked --workspace --bins
	@$(if $(FROM),tests/upgrade/build $(FROM) >/dev/null && ROADSTEAD_PROGRAMS=$$(tests/upgrade/build $(FROM))) \
		ROADSTEAD_SEED=$(or $(SEED),$$(shuf -i 2-999999999 -n 1)) ROADSTEAD_DRILL_STEPS=$(or $(STEPS),200) ROADSTEAD_DRILL_ONLY=$(ONLY) \
		$(CARGO) test --locked --workspace --test cluster volumes::drill:: -- --nocapture

.PHONY: crash
crash: ## Kill agent and keeper before each system call of each verb; needs root, takes an hour
	@tests/install test
	@$(CARGO) build --locked --workspace --bins
	@ROADSTEAD_CRASH=all $(CARGO) test --locked --workspace --test engine crash:: -- --nocapture
	@ROADSTEAD_CRASH=all $(CARGO) test --locked --workspace --test cluster registry::copies:: -- --nocapture

.PHONY: full-disk
full-disk: ## Fill the disk before each write of agent and controller; needs root
	@tests/install test
	@$(CARGO) build --locked --workspace --bins
	@ROADSTEAD_SWEEP=1 $(CARGO) test --locked --workspace --test engine --test cluster full_disk::sweep:: -- --nocapture

.PHONY: zoo
zoo: ## Test 24 images of real software with ctl and docker (ZOO=redis,nginx selects); needs root
	@tests/install test
	@$(CARGO) build --locked --workspace --bins
	@ROADSTEAD_ZOO=$(or $(ZOO),all) $(CARGO) test --locked --workspace --test zoo -- --nocapture

.PHONY: clients
clients: ## Test real Docker clients: compose, buildx, libraries, Testcontainers, act, dev containers, Traefik, kind; needs root
	@tests/install clients
	@$(CARGO) build --locked --workspace --bins
	@tests/clients/run
	@ROADSTEAD_PLUGINS=$(CURDIR)/target/clients/plugins $(CARGO) test --locked --workspace --test conformance build::

.PHONY: census
census: ## Plan every Compose file below FILES on two nodes, and count refusals and warnings (FROM=COMMIT for its programs); needs root
	@tests/install test && tests/tools compose
	@$(CARGO) build --locked --workspace --bins
	@$(if $(FROM),ROADSTEAD_PROGRAMS=$$(tests/upgrade/build $(FROM))) tests/stacks/census "$(FILES)"

.PHONY: stacks
stacks: ## Run WordPress, Gitea, etcd and Traefik on three nodes and under Docker, through an update and a drain (ONLY selects); needs root
	@tests/install test && tests/tools compose docker stacks
	@$(CARGO) build --locked --workspace --bins
	@tests/stacks/run $(ONLY)

.PHONY: operations
operations: ## Count failed requests during updates, kills and outages, at 250 a second; needs root
	@tests/install test
	@$(CARGO) build --locked --workspace --bins
	@for clients in 1 40; do ROADSTEAD_RATE=250 ROADSTEAD_CLIENTS=$$clients \
		$(CARGO) test --locked --workspace --test operations -- --nocapture --test-threads 1 || exit 1; done

.PHONY: lint
lint: deps docs ## Check dependencies, links, formatting, scripts, workflows and clippy's lints
	@tests/lint

# cargo-machete reads only a crate's own directory, so it cannot judge proto (generated code) or the fuzz target (the engine's sources).
.PHONY: deps
deps: ## Check dependencies: licenses, bans, duplicates and sources (deny.toml), and unused ones
	@tests/install lint
	@$(LINTERS)/cargo-deny --locked --all-features check bans licenses sources
	@found=$$($(LINTERS)/cargo-machete $$(git ls-files '*/Cargo.toml' ':!proto' ':!*/fuzz/*') 2>&1) && echo 'no unused dependencies' || \
		{ echo "$$found" | grep -v -e '^Analyzing' -e 'Good job'; exit 1; }

.PHONY: audit
audit: ## Check dependencies for known vulnerabilities; downloads the RustSec database
	@tests/install lint
	@$(LINTERS)/cargo-deny --locked --all-features check advisories

.PHONY: soak
soak: ## Run races, 10,000 containers, killed controllers and power cuts; needs root, takes an hour
	@tests/install test
	@$(CARGO) build --locked --workspace --bins
	@SOAK_CYCLES=10000 $(CARGO) test --locked --workspace --test engine soak:: -- --nocapture
	@ROADSTEAD_KILL_SECONDS=1200 ROADSTEAD_POWER_CUTS=300 $(CARGO) test --locked --workspace --test cluster control:: -- --nocapture
	@ROADSTEAD_ROUNDS=20 $(CARGO) test --locked --workspace --test cluster -- volumes::moves::databases volumes::failover::a_power_cut
	@ROADSTEAD_ROUNDS=50 $(CARGO) test --locked --workspace --test cluster volumes::databases::
	@ROADSTEAD_SWEEP=1 $(CARGO) test --locked --workspace --test cluster volumes::sweep::
	@RACE_STARTS=2000 $(CARGO) test --locked --workspace --test containers -- attacks::race --nocapture
	@RACE_COPIES=500 $(CARGO) test --locked --workspace --test engine -- files::race --nocapture
	@ROADSTEAD_FUZZ=100000 $(CARGO) test --locked --workspace --test conformance fuzz -- --nocapture
	@ROADSTEAD_FUZZ=100000 $(CARGO) test --locked --workspace --lib damaged_dockerfiles

.PHONY: mutants
mutants: ## Mutation tests: remove each security defence and check that its test fails; needs root
	@tests/install mutants
	@tests/engine/mutants/run

.PHONY: sim
sim: ## Simulate 1,000 clusters under faults (SEEDS), or trace one (SEED)
	@tests/install build
	@$(CARGO) run --quiet --locked --profile sim --package itest --bin sim -- $(if $(SEED),story $(SEED),$(or $(SEEDS),1000))

.PHONY: sim-bugs
sim-bugs: ## Inject known bugs and check that the simulator finds each
	@tests/install mutants
	@tests/sim/bugs/run

.PHONY: guest
guest: ## Run containers, a systemd host and the zoo on the kernels of Debian 12 and 13 (KERNELS="6.1 6.12"), and a sample on 5.10; emulated, takes hours
	@tests/install guest && tests/host/make > /dev/null
	@ls tests/zoo/images/*/uses.toml | cut -d / -f 4 | xargs tests/zoo/build > /dev/null
	@$(CARGO) build --locked --workspace --bins && $(CARGO) test --locked --workspace --test host guide::
	@printf '%s\n' $(or $(KERNELS),6.1 6.12) | xargs -P "$$(nproc)" -I KERNEL-SERIES env GUEST_KERNEL=KERNEL-SERIES sh -c \
		'tests/guest/run && export GUEST_CPUS=1 ROADSTEAD_PACKAGES=$(CURDIR)/target/debug/packages-of-tests && tests/guest/run itest:host guide:: && \
		tests/guest/run agent-network:network keeps_its_port target_that_vanished && \
		ROADSTEAD_ZOO=$(or $(ZOO),all) ROADSTEAD_ZOO_CLIENT=ctl tests/guest/run itest:zoo --nocapture'
	@GUEST_KERNEL=5.10 GUEST_CPUS=1 ROADSTEAD_ZOO=scratch,redis,nginx,postgres ROADSTEAD_ZOO_CLIENT=ctl tests/guest/run itest:zoo --nocapture

.PHONY: debian-13
debian-13: ## Join a whole Debian 13 with firewalld and AppArmor in QEMU, and move and back up PostgreSQL there; needs root
	@tests/install guest
	@$(CARGO) build --locked --workspace --bins --tests
	@tests/guest/debian/run

.PHONY: platforms
platforms: ## Test arm64 and rootless limits in QEMU, the static agent, ctl.exe under Wine, and link ctl for macOS (PLATFORMS selects); needs root
	@tests/platforms/run $(PLATFORMS)

.PHONY: upgrade
upgrade: ## Upgrade a working cluster from the programs of an earlier commit (FROM); needs root
	@tests/install upgrade
	@tests/upgrade/run $(FROM)

.PHONY: fuzz
fuzz: ## Fuzz the tar reader against other tar programs, for ten minutes (FUZZ_SECONDS)
	@tests/install fuzz
	@mkdir -p target/fuzz/corpus
	@cd agent/image/fuzz && $(CARGO) run --release --locked -- -max_len=65536 -max_total_time=$${FUZZ_SECONDS:-600} ../../../target/fuzz/corpus

.PHONY: bench
bench: build ## Benchmark against Docker and Swarm (PARTS="run memory" selects); needs root
	@tests/install bench
	@$(CARGO) build --release --locked --workspace --exclude testkit --features controller/jemalloc --bin bench
	@tests/sandbox/run $(RELEASE)/bench $(PARTS)

.PHONY: pictures
pictures: ## Make the pictures of the dashboard and of `ctl top` in docs/images; needs root, takes 20 minutes
	@tests/install pictures
	@$(CARGO) build --locked --workspace --bins
	@tests/sandbox/run tests/browser/screenshots
	@tests/sandbox/run ctl/top/picture/run

.PHONY: deb
deb: build ## Build Debian packages, in target/debian
	@tests/install deb
	@debian/man $(RELEASE)/man
	@for crate in controller agent ctl; do $(CACHE)/cargo-deb/bin/cargo-deb --no-build --no-strip --compress-system --locked $(TARGET:%=--target %) --package $$crate || exit 1; done

.PHONY: dist
dist: ## Build a release in target/dist: archives, Debian and RPM packages, checksums (TARGETS selects); five optimised builds
	@packaging/dist $(TARGETS)

.PHONY: release
release: ## Run `make dist`, add images, chart, bill of materials and manual, and sign the checksums (TAG, COSIGN_KEY)
	@packaging/release check-version $(TAG)
	@$(MAKE) --no-print-directory dist docs
	@packaging/release complete

.PHONY: publish
publish: ## Upload target/dist as the GitHub release TAG, and push image and chart to REGISTRY if that is set
	@packaging/publish

.PHONY: docs
docs: ## Build the manual as a site in target/site, and check its links
	@tests/install docs
	@docs/build

.PHONY: runner
runner: ## Prepare a disposable Ubuntu runner of GitHub Actions
	@.github/prepare-runner

.PHONY: image
image: build ## Pack the programs for `ctl image import`, into target/roadstead-image.tar
	@tests/install image
	@charts/image/pack $(RELEASE) target/roadstead-image$(TARGET:%=-arm64).tar $(if $(TARGET),"$$(tests/platforms/debian)")

.PHONY: install
install: build ## Install the programs to /usr/local/bin
	@install -m 0755 $(PROGRAMS) /usr/local/bin/
	@cd /usr/local/bin && ln -sf ctl roadstead && ln -sf agent roadstead-agent && ln -sf controller roadstead-controller
