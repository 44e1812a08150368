# The targets for developers and CI. `make` lists them.
#
# Programs and tests use the same profile, dev, which is partly optimized. All clones on this machine share one target
# directory, so that RocksDB and the libraries are compiled once.

SHELL := bash
.SHELLFLAGS := -eu -o pipefail -c
.DEFAULT_GOAL := help
.DELETE_ON_ERROR:
MAKEFLAGS += --no-builtin-rules

export CARGO_TARGET_DIR ?= $(HOME)/.cache/coffer/target
export CARGO_TERM_COLOR ?= auto

# RocksDB, which scripts/rocksdb.sh compiles once for all builds.
ifndef ROCKSDB_LIB_DIR
export ROCKSDB_LIB_DIR := $(shell scripts/rocksdb.sh name "$(CARGO_TARGET_DIR)")
endif
export ROCKSDB_STATIC ?= 1

# The Python interpreter for the KMS emulator and the stand-ins for other key services.
EMULATOR_REQUIREMENTS := keyring/aws/tests/emulator/requirements.txt
export COFFER_EMULATOR_PYTHON ?= $(CARGO_TARGET_DIR)/emulator/bin/python

# Where the process tests look for the programs. They run the chaos build, so that each crate is compiled once for all tests.
export COFFER_BIN_DIR ?= $(CURDIR)/bin/chaos
bench compare compare-search scale: export COFFER_BIN_DIR = $(CURDIR)/bin

# Where MongoDB's drivers and mongosh are installed for the process tests.
export COFFER_CLIENTS_DIR ?= $(CARGO_TARGET_DIR)/clients

CARGO ?= cargo

# Where scripts/need.sh installs the tools that cargo compiles.
export PATH := $(PATH):$(CARGO_TARGET_DIR)/tools/bin

# Where the pinned linters of scripts/lint are installed.
LINTERS := $(CARGO_TARGET_DIR)/linters

# jemalloc's makefile gets these. It would compile a second library, which is not linked, and list the headers of each source.
JEMALLOC := STATIC_LIBS=lib/libjemalloc_pic.a CC_MM=
BUILD = MAKEFLAGS='$(JEMALLOC)' $(CARGO) build

# Fault injection, see cluster-tests/README.md. Never in ./bin/cofferd.
CHAOS_FEATURES := coffer-test-features/chaos

# coffer-bench, which is built only for benchmarks.
BENCH_FEATURES := coffer-cluster-tests/bench
LINT_FEATURES := coffer-test-features/chaos,coffer-test-features/bench
BENCH ?= short failover backup catch-up console $(if $(shell command -v "$(MONGOD)"),$(WORKLOADS)) $(if $(shell command -v "$(POSTGRES)"),search)
# Those of cluster-tests/compare/speed.py, which gets ARGS.
WORKLOADS := tpch tpcc kinds bulk generated
# The steps of cluster-tests/compare/search_speed.py. The step `million` is left out, because pgvector's build is long.
SEARCH ?= vectors pages tenants $(if $(shell command -v "$(MONGOD)"),text)
# PostgreSQL's server, with pgvector installed.
POSTGRES ?= postgres
BENCH_OUT = $(if $(filter file,$(origin OUT)),bench-out,$(OUT))
MINUTES ?= 60
MEMBERS ?= 3
SEED ?=
OUT ?= soak
# `make scale`: the modules of cluster-tests/tests/scale and of admin/tests/served/scale.
STEP ?= one_member followers spread slow_link large_load aging $(if $(shell command -v "$(MONGOD)"),mongodb) full_set full_spread
# `make upgrade`: the last release.
RELEASED ?= 65813355
SIMULATIONS := verdicts storage keystore rotation recall

# `make compare`: MongoDB's server, and what is sent to it.
MONGOD ?= mongod
MONGODUMP ?= mongodump
ORDERS ?= 1000000
COMMANDS ?= 100000
SEEDS ?= 1 2 3
COMPARE := cluster-tests/compare
SEARCH_PYTHON = $(COFFER_CLIENTS_DIR)/search/bin/python
KEY_SERVERS := keyring/services/tests/servers

# `make test` and `make test-slow`: the folder or the name of one crate, a filter of nextest such as 'test(kill::)', and how
# often the tests run. .config/nextest.toml says which tests are slow.
CRATE ?=
ONLY ?=
REPEAT ?=
PACKAGE := $(if $(CRATE),$(or $(shell sed -n '/^name = /{s/.*"\(.*\)"/\1/p;q}' "$(CRATE)/Cargo.toml" 2>/dev/null),$(CRATE)))
# Incremental compilation, with its many small units, makes a first build longer. It is on for the tests of an edit.
ifeq ($(CRATE)$(ONLY),)
export CARGO_INCREMENTAL ?= 0
endif
ifeq ($(CARGO_INCREMENTAL),0)
export CARGO_PROFILE_DEV_CODEGEN_UNITS ?= 4
endif
# Beside coffer-test-features, any crate is built with the features of all, so that nothing is compiled twice.
WITH_ALL_FEATURES := --locked -p coffer-test-features --features $(CHAOS_FEATURES)
TESTS := --locked --workspace --features $(CHAOS_FEATURES)
SELECTED := $(if $(PACKAGE),$(WITH_ALL_FEATURES) -p $(PACKAGE),$(TESTS))
# Only the tests of these crates start the programs in bin/chaos.
STARTS_PROGRAMS := $(if $(PACKAGE),$(filter $(PACKAGE),coffer-cluster-tests coffer-admin),all)
NEXTEST = $(CARGO) nextest run --no-fail-fast $(if $(REPEAT),--stress-count "$(REPEAT)")

# The quick tier, which `make test` runs without CRATE and ONLY. It is built without the AWS SDK and MongoDB's driver, and has
# the tests of these crates and those of the program `processes`, unless .config/nextest.toml calls them slow.
QUICK_CRATES := $(addprefix coffer-,archive codes disk keyring keys memory node outgoing storage tls verdict wire)
QUICK_BUILD := $(WITH_ALL_FEATURES) --no-default-features --config .config/quick-tier.toml
QUICK_IN_MEMORY := $(QUICK_BUILD) $(QUICK_CRATES:%=-p %) --tests
QUICK_PROCESSES := $(QUICK_BUILD) -p coffer-cluster-tests --test processes
QUICK_TIER := default() & ($(foreach crate,$(QUICK_CRATES),package($(crate)) |) binary_id(coffer-cluster-tests::processes))
SLOW_TIER := not $(if $(PACKAGE),default(),($(QUICK_TIER)))

# The programs that users run.
PROGRAMS := -p coffer-node -p coffer-client -p coffer-admin --bins

# The demo's key service and backup store are directories, and it migrates nothing.
DEMO_PROGRAMS := $(PROGRAMS) --no-default-features --features coffer-client/cli-core
DEMO := $(CARGO_TARGET_DIR)/demo

# The destination of `make install`.
RELEASE := $(CARGO_TARGET_DIR)/release
PREFIX ?= $(HOME)/.local

# Arguments for criterion in `make microbench`: --test, --quick, --save-baseline NAME, --baseline NAME, or a part of a name.
ARGS ?=

.PHONY: api audit record-api protos grpc-reference help build chaos clients compare compare-search containers key-services soak scale tenants upgrade demo demo-start demo-stop docs pymongo search-clients test test-slow test-programs quick-programs tiers verify fix clean env needs-build idle bench bench-programs microbench release install package

help: ## List the targets
	@echo "Coffer: a replicated document database with encryption at rest."
	@echo
	@grep -hE '^[a-z-]+:.*## ' $(MAKEFILE_LIST) | sed -E 's/^([a-z-]+):.*## (.*)/  make \1\t\2/' | expand -t 20

needs-build:
	@scripts/need.sh rust cxx libclang
	@scripts/rocksdb.sh build "$(CARGO_TARGET_DIR)" "$(ROCKSDB_LIB_DIR)"

env: needs-build ## Print the settings for cargo without make: eval "$(make -s env)"
	@echo 'export CARGO_TARGET_DIR="$(CARGO_TARGET_DIR)" ROCKSDB_LIB_DIR="$(ROCKSDB_LIB_DIR)" ROCKSDB_STATIC=1'
	@echo 'export COFFER_BIN_DIR="$(COFFER_BIN_DIR)" COFFER_EMULATOR_PYTHON="$(COFFER_EMULATOR_PYTHON)"'
	@echo 'export COFFER_CLIENTS_DIR="$(COFFER_CLIENTS_DIR)"'

build: needs-build ## Build the programs into ./bin
	$(BUILD) --locked $(PROGRAMS)
	@scripts/install-programs.sh "$(CARGO_TARGET_DIR)/debug" bin cofferd coffer coffer-admin
	@echo "built bin/cofferd, bin/coffer and bin/coffer-admin"

release: needs-build ## Build fully optimized programs for `install` and `package`
	@[ -e "$(RELEASE)/cofferd" ] || echo "compiling Coffer and its libraries with the optimizer: up to an hour on two cores, once" >&2
	$(BUILD) --locked --release $(PROGRAMS)
	@scripts/release-files.sh "$(RELEASE)" share coffer "cofferd coffer" coffer-node coffer-client
	@scripts/release-files.sh "$(RELEASE)" admin/share coffer-admin coffer-admin coffer-admin

install: release ## Install the programs, manual pages and completions: PREFIX=~/.local
	install -D -t "$(DESTDIR)$(PREFIX)/bin" "$(RELEASE)/cofferd" "$(RELEASE)/coffer" "$(RELEASE)/coffer-admin"
	cp -R "$(RELEASE)/share" "$(RELEASE)/admin/share" "$(DESTDIR)$(PREFIX)/"

package: release ## Build the Debian packages in ./bin
	@scripts/need.sh cargo-deb
	"$(CARGO_TARGET_DIR)/tools/bin/cargo-deb" --no-build --locked -p coffer-node --output "$(CURDIR)/bin/"
	"$(CARGO_TARGET_DIR)/tools/bin/cargo-deb" --no-build --locked -p coffer-admin --output "$(CURDIR)/bin/"

# `--examples` builds none here, but gives dependencies the features of tests.
chaos: needs-build ## Build the programs with fault injection into ./bin/chaos
	$(BUILD) $(WITH_ALL_FEATURES) $(PROGRAMS) -p coffer-cluster-tests --examples
	@scripts/install-programs.sh "$(CARGO_TARGET_DIR)/debug" bin/chaos cofferd coffer coffer-admin coffer-chaos

pymongo:
	@scripts/need.sh python
	@scripts/venv.sh cluster-tests/clients/python/requirements.txt "$(COFFER_CLIENTS_DIR)/python/bin/python"

search-clients:
	@scripts/need.sh python dictionaries
	@scripts/venv.sh $(COMPARE)/search/requirements.txt "$(SEARCH_PYTHON)"

clients: pymongo ## Install MongoDB's drivers, gRPC and API clients, the emulators of clouds, Chromium, HAProxy, Prometheus and rsyslog for the slow tests
	@scripts/need.sh rust node openssl curl chromium haproxy prometheus rsyslog iso-codes jq grpcurl
	@scripts/stock-clients.sh "$(COFFER_CLIENTS_DIR)"
	@scripts/venv.sh "$(EMULATOR_REQUIREMENTS)" "$(COFFER_EMULATOR_PYTHON)"

upgrade: chaos ## Build the last release, and upgrade a replica set of it member by member under load: RELEASED=commit
	scripts/released-programs.sh "$(RELEASED)" "$(CARGO_TARGET_DIR)/released/$(RELEASED)"
	COFFER_RELEASED_BIN_DIR="$(CARGO_TARGET_DIR)/released/$(RELEASED)" $(CARGO) test $(TESTS) --test processes -- --ignored peers::upgrade

tenants: chaos clients ## Measure a tenant's throughput, calls to AWS, and 10,000 tenants: BEFORE=directory of earlier programs
	COFFER_TEST_BEFORE="$(BEFORE)" $(CARGO) test $(TESTS) --test processes -- --ignored --nocapture --test-threads 1 tenants:: \
		--skip real_vault $(if $(BEFORE),,--skip from_before)

# One build for `scale` and `bench`, because each set of features would be optimized anew.
bench-programs: needs-build
	$(BUILD) --locked --profile bench -p coffer-node -p coffer-client -p coffer-admin -p coffer-cluster-tests \
		--bin cofferd --bin coffer --bin coffer-admin --bin coffer-bench --features "$(BENCH_FEATURES)"
	@scripts/install-programs.sh "$(RELEASE)" bin cofferd coffer coffer-admin coffer-bench

scale: bench-programs ## Measure sets of production size with optimized programs: STEP='one_member followers spread full_spread full_set slow_link large_load aging mongodb' MONGOD=mongod
	for step in $(STEP); do \
		MONGOD="$(MONGOD)" COFFER_ADMIN_PROGRAM="$(CURDIR)/bin/coffer-admin" \
		$(CARGO) test $(TESTS) --test processes --test served -- --ignored --nocapture --test-threads 1 "scale::$$step::"; done

soak: chaos upgrade ## Run the rolling upgrade, the simulations, the search for planted bugs, revocations with default times, random lives of tenants, long chaos tests without and with tenants, and a minute beside a greedy user: MINUTES=60 MEMBERS=3 SEED=random OUT=soak
	bin/chaos/coffer-chaos simulate every-sync --seeds 0..1000
	first=$(or $(SEED),$$SRANDOM); for name in $(SIMULATIONS); do \
		bin/chaos/coffer-chaos simulate "$$name" --seeds "$$first..$$((first + 1000000))" --seconds 30; done
	$(CARGO) test $(TESTS) --test processes -- --ignored planted_bugs::
	$(CARGO) test $(TESTS) --test processes -- --ignored --nocapture --test-threads 1 kill_switch::
	COFFER_RANDOM_SEEDS=1 $(CARGO) test $(TESTS) --test processes -- --include-ignored --nocapture --test-threads 1 \
		chaos_seeds:: backups::moments::random_moments backups::transactions::no_moment
	COFFER_TEST_MODEL_MINUTES="$(MINUTES)" $(CARGO) test $(TESTS) --lib -- --ignored --nocapture tenants::model::random_lives
	bin/chaos/coffer-chaos run --minutes "$(MINUTES)" --members "$(MEMBERS)" --out "$(OUT)" $(if $(SEED),--seed "$(SEED)")
	bin/chaos/coffer-chaos run --tenants --minutes "$(MINUTES)" --members "$(MEMBERS)" --out "$(OUT)/tenants" $(if $(SEED),--seed "$(SEED)")
	COFFER_TEST_GREEDY_SECONDS=60 $(CARGO) test $(TESTS) --test processes -- --nocapture neighbours::a_greedy

compare: key-services compare-search build pymongo ## Send the same commands to MongoDB and Coffer, run real applications, and move data both ways: MONGOD=mongod MONGODUMP=mongodump COMMANDS=100000 SEEDS='1 2 3'
	@scripts/need.sh prose
	"$(COFFER_CLIENTS_DIR)/python/bin/python" $(COMPARE)/compare.py --mongod "$(MONGOD)" --commands "$(COMMANDS)" --seeds $(SEEDS) \
		--arguments --applications "$(COFFER_CLIENTS_DIR)/applications"
	@scripts/venv.sh $(COMPARE)/moving/connector.txt "$(COFFER_CLIENTS_DIR)/connector/bin/python"
	"$(COFFER_CLIENTS_DIR)/python/bin/python" $(COMPARE)/migration.py dumps live schedules generated split connector --tap "$(COFFER_CLIENTS_DIR)/connector/bin/tap-mongodb" \
		--mongod "$(MONGOD)" --mongodump "$(MONGODUMP)" --orders "$(ORDERS)"

compare-search: build search-clients ## Run LangChain, LangGraph, LlamaIndex, Haystack and Django on Coffer, and compare its text search with Lucene
	@scripts/need.sh prose words lucene
	"$(SEARCH_PYTHON)" $(COMPARE)/search_compare.py langchain langgraph llamaindex haystack django lucene terms

key-services: chaos ## Run the tests with the real Vault, and check the recorded answers of Vault and the requests of Google's and Microsoft's SDKs
	@scripts/need.sh python vault
	@scripts/venv.sh "$(EMULATOR_REQUIREMENTS)" "$(COFFER_EMULATOR_PYTHON)"
	@scripts/venv.sh $(KEY_SERVERS)/sdks.txt "$(COFFER_CLIENTS_DIR)/sdks/bin/python"
	"$(COFFER_EMULATOR_PYTHON)" -B $(KEY_SERVERS)/vault_real.py | diff $(KEY_SERVERS)/vault_answers.json -
	"$(COFFER_CLIENTS_DIR)/sdks/bin/python" -B $(KEY_SERVERS)/sdks.py | diff $(KEY_SERVERS)/sdk_requests.json -
	COFFER_BIN_DIR="$(CURDIR)/bin/chaos" $(CARGO) test $(TESTS) --test services --test processes --test served -- --ignored --nocapture real_vault

containers: build pymongo ## Install the Helm chart into an API server, and start real members from it and from the Compose file
	@scripts/need.sh kubernetes
	PATH="$(CURDIR)/bin:$$PATH" unshare --map-root-user --mount --net sh -c 'ip link set lo up && exec "$$@"' - \
		"$(COFFER_CLIENTS_DIR)/python/bin/python" cluster-tests/clients/python/containers.py

# Unless RocksDB is there already, the demo compiles its own without the optimiser. It keeps to that one, or all above it
# would be compiled again.
demo: JEMALLOC += EXTRA_CFLAGS=-O0
demo: ## Start three members, kill the leader, revoke the key, restore a backup (KEEP=1 leaves them running)
	@scripts/need.sh rust cxx libclang iso-codes curl
	@[ -e "$(DEMO)/cofferd" ] || echo "compiling RocksDB, Coffer and its libraries: 10 to 20 minutes on two cores, once" >&2
	@[ -e "$(ROCKSDB_LIB_DIR)/librocksdb.a" ] || { mkdir -p "$(DEMO)" && touch "$(DEMO)/own-rocksdb"; }
	@if [ -e "$(DEMO)/own-rocksdb" ]; then unset ROCKSDB_LIB_DIR ROCKSDB_STATIC; else $(MAKE) -s needs-build; fi; \
	$(BUILD) --locked --profile demo $(DEMO_PROGRAMS)
	@scripts/install-programs.sh "$(DEMO)" bin/demo cofferd coffer coffer-admin
	@KEEP="$(KEEP)" PROGRAMS_DIR=bin/demo scripts/demo.sh

demo-start: ## Start the members of `make demo KEEP=1` again, such as after a revocation
	@scripts/demo.sh start

demo-stop: ## Stop the members that `make demo KEEP=1` left running
	@scripts/demo.sh stop

docs: build ## Build the manual, with search and the reference of commands and options, into ./bin/book
	@scripts/need.sh python mdbook
	python3 scripts/book.py bin bin/book

test-programs: needs-build
	@scripts/need.sh nextest
	$(BUILD) $(SELECTED) --bins --tests
	@$(if $(STARTS_PROGRAMS),$(MAKE) -s chaos)

# `--examples` gives dependencies the features of tests.
quick-programs: needs-build
	@scripts/need.sh nextest
	$(BUILD) $(QUICK_IN_MEMORY)
	$(BUILD) $(QUICK_PROCESSES)
	$(BUILD) $(QUICK_BUILD) -p coffer-node -p coffer-client --bins --examples
	@scripts/install-programs.sh "$(CARGO_TARGET_DIR)/debug" bin/quick cofferd coffer

test: ## Test the member, in memory and with real processes; or a part of everything: CRATE=storage ONLY='test(name)' REPEAT=1
ifeq ($(PACKAGE)$(ONLY),)
test: pymongo quick-programs
	$(NEXTEST) $(QUICK_IN_MEMORY)
	COFFER_BIN_DIR="$(CURDIR)/bin/quick" $(NEXTEST) $(QUICK_PROCESSES)
else
test: $(if $(STARTS_PROGRAMS),pymongo) test-programs
	$(NEXTEST) $(SELECTED) --tests $(if $(ONLY),--ignore-default-filter -E '$(ONLY)')
endif

RUN_SLOW = "$(COFFER_EMULATOR_PYTHON)" -B $(dir $(EMULATOR_REQUIREMENTS))preload.py \
	$(NEXTEST) $(SELECTED) --tests --profile slow --ignore-default-filter

# Unit tests run apart, because the long ones would keep the processors from members with deadlines. A failure hides no later part.
test-slow: clients test-programs ## Run all other tests, with emulators, all drivers and a browser: CRATE, ONLY and REPEAT as above
ifeq ($(PACKAGE)$(ONLY),)
	status=0; \
	$(RUN_SLOW) -E 'not kind(lib) & $(SLOW_TIER)' || status=1; \
	$(NEXTEST) $(TESTS) --tests --ignore-default-filter -E 'kind(lib) & $(SLOW_TIER)' || status=1; \
	$(CARGO) test $(TESTS) --doc --no-fail-fast || status=1; \
	exit $$status
else
	$(RUN_SLOW) -E '$(or $(ONLY),$(SLOW_TIER))'
endif

# A test that needs a feature is missing from the quick tier's build, and so would never run unless it is called slow.
LIST_TESTS = $(CARGO) nextest list --cargo-quiet --message-format oneline
tiers: quick-programs test-programs ## Check that every test is in one of the two tiers
	{ $(LIST_TESTS) $(QUICK_IN_MEMORY); $(LIST_TESTS) $(QUICK_PROCESSES); $(LIST_TESTS) $(TESTS) --tests --ignore-default-filter -E '$(SLOW_TIER)'; } | \
		sort | diff - <($(LIST_TESTS) $(TESTS) --tests --ignore-default-filter | sort)

# `--examples` gives dependencies the features that clippy has checked them with, so that `doc` doesn't check them again.
verify: needs-build ## Check format, lints, documentation, the driver's API, the protos, links and licences, without changes
	$(CARGO) fmt --all --check
	$(CARGO) fmt --manifest-path cluster-tests/clients/rust/Cargo.toml --check
	$(CARGO) clippy --locked --workspace --all-targets --features $(LINT_FEATURES) --keep-going -- -D warnings
	RUSTDOCFLAGS="-D warnings" $(CARGO) doc --locked --workspace --lib --bin coffer --bin coffer-chaos --bin coffer-bench --examples --features $(LINT_FEATURES) --no-deps --keep-going
	$(CARGO) clippy --locked $(DEMO_PROGRAMS) -- -D warnings
	@$(MAKE) -s api
	@$(MAKE) -s protos
	scripts/licences.sh
	scripts/lint-scripts.sh "$(LINTERS)"

# Not a part of `verify`, which must need no network, and must give the same result for the same commit.
audit: ## Check the dependencies against RustSec's advisories, which it downloads
	@scripts/need.sh rust cargo-deny
	$(CARGO) deny --locked check advisories

# The driver, and the crates whose types it passes on.
API_CRATES := coffer-client coffer-proto coffer-codes coffer-tls
api: ACTION := check
record-api: ACTION := record
api record-api: needs-build
	RUSTDOC=scripts/rustdoc-json $(CARGO) doc --locked -p coffer-test-features $(API_CRATES:%=-p %) --lib --examples --features $(LINT_FEATURES) --no-deps
	$(BUILD) $(WITH_ALL_FEATURES) -p coffer-workspace --bins --examples
	"$(CARGO_TARGET_DIR)/debug/coffer-api-check" $(ACTION) client/released-api.txt $(patsubst %,"$(CARGO_TARGET_DIR)/doc/%.json",$(subst -,_,$(API_CRATES)))
	$(if $(filter record,$(ACTION)),scripts/protos.sh record "$(LINTERS)")
api: ## Check that programs which use a released version of the Rust driver still compile
record-api: ## At a release, add the driver's new items to client/released-api.txt, and renew proto/released.binpb

# `--examples` gives dependencies the features of tests, so that the libraries which the tests have built are reused.
BUILD_REFERENCE = $(BUILD) $(WITH_ALL_FEATURES) -p coffer-grpc-reference --bins --examples
REFERENCE = "$(CARGO_TARGET_DIR)/debug/coffer-grpc-reference"
REFERENCE_FILES := docs/grpc-reference.md proto/service-config.json

protos: needs-build ## Lint the .proto files, compare them with the last release, and check docs/grpc-reference.md
	scripts/protos.sh check "$(LINTERS)"
	$(BUILD_REFERENCE)
	$(REFERENCE) check $(REFERENCE_FILES)

grpc-reference: needs-build ## Generate docs/grpc-reference.md from the .proto files, the calls' rights and the service config
	$(BUILD_REFERENCE)
	$(REFERENCE) write $(REFERENCE_FILES)

fix: needs-build ## Format, and apply clippy's automatic fixes
	$(CARGO) clippy --workspace --all-targets --features $(LINT_FEATURES) --fix --allow-dirty --allow-staged
	$(CARGO) fmt --all
	$(CARGO) fmt --manifest-path cluster-tests/clients/rust/Cargo.toml

idle: build ## Measure memory and startup time of an idle member with ten databases
	@scripts/idle.sh

bench: bench-programs ## Benchmark Coffer's release build, etcd, MongoDB and pgvector: BENCH='short failover backup catch-up forwarding console tpch tpcc kinds bulk generated search' MONGOD=mongod POSTGRES=postgres OUT=bench-out
	@scripts/need.sh etcd
	for name in $(filter-out console search $(WORKLOADS),$(BENCH)); do MONGOD="$(MONGOD)" bin/coffer-bench "$$name" --out "$(BENCH_OUT)"; done
ifneq ($(filter console,$(BENCH)),)
	$(CARGO) test $(WITH_ALL_FEATURES) -p coffer-admin --test served -- --ignored --nocapture scale::with_a_thousand
endif
ifneq ($(filter $(WORKLOADS),$(BENCH)),)
	@$(MAKE) -s pymongo
	"$(COFFER_CLIENTS_DIR)/python/bin/python" $(COMPARE)/speed.py $(filter $(WORKLOADS),$(BENCH)) --mongod "$(MONGOD)" --out "$(BENCH_OUT)" $(ARGS)
endif
ifneq ($(filter search,$(BENCH)),)
	@$(MAKE) -s search-clients
	"$(SEARCH_PYTHON)" $(COMPARE)/search_speed.py $(SEARCH) --mongod "$(MONGOD)" --postgres "$(POSTGRES)" --out "$(BENCH_OUT)"
endif

# The pattern selects benchmarks without the tests of every library.
microbench: needs-build ## Run the microbenchmarks: ARGS=--test runs each once, ARGS=apply/insert selects by name
	$(CARGO) bench --locked -p coffer-document -p coffer-storage --bench '*' -- $(ARGS)

clean: ## Remove ./bin, ./.demo and the workspace's build results (keeps RocksDB)
	@scripts/demo.sh stop >/dev/null 2>&1 || true
	rm -rf bin .demo
	@$(CARGO) clean --locked --workspace
	@echo "kept the compiled dependencies in $(CARGO_TARGET_DIR); delete that directory for a clean build"
