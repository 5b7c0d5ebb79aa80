# Installers of the clients and servers that tests and benchmarks use. Lock files pin their versions.

export FIREMQ_RABBITMQ_DIR ?= $(CURDIR)/.cache/rabbitmq

RABBITMQ    = 4.2.5
HELM        = 4.2.0
KUBERNETES  = 1.34
MINIO       = 2025.01.20
RCLONE      = 1.73.3
SEAWEEDFS   = 4.18
NATS_SERVER = v2.15.4

MAVEN_COPY = org.apache.maven.plugins:maven-dependency-plugin:3.11.0:copy-dependencies

PYTHON     = .cache/venv/.installed
TYPESCRIPT = sdk/ts/dist/.built examples/typescript/dist/.built
JAVA       = .cache/java/.installed
NATS       = .cache/bin/nats-server-$(NATS_SERVER)

RUST_SOURCES := $(shell find sdk/rust examples/rust -name target -prune -o -type f -print)

# $(call npm,DIRECTORY...) names the installed Node.js packages of some directories.
npm = $(addsuffix /node_modules/.installed,$(1))

.PHONY: packaging-deps examples-deps amqp-tools mosquitto rabbitmq prometheus proxies slapd iproute2
.PHONY: chromium shellcheck nats perftest strace

# $(call debian,PROGRAM,PACKAGE) installs a Debian package unless its program is present.
debian = command -v $(1) >/dev/null || { \
	[ "$$(id -u)" = 0 ] && command -v apt-get >/dev/null && apt-get update -qq && \
	DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends $(2) </dev/null >/dev/null; } || { \
	echo "cannot install $(1): install the package $(2), or run make as root on Debian"; exit 1; }

packaging-deps: .cache/packaging/.installed .cache/bin/kubetypes mosquitto
	@$(call debian,ruby,ruby)
	@$(call debian,ip,iproute2)
	@$(call debian,curl,curl)
	@$(call debian,openssl,openssl)

.cache/bin/kubetypes: $(wildcard test/packaging/testdata/kubetypes/*)
	go build -C test/packaging/testdata/kubetypes -o $(CURDIR)/$@ .

.cache/packaging/.installed: test/packaging/requirements.txt
	rm -rf $(@D)
	micromamba create --quiet --yes --prefix $(CURDIR)/$(@D) --channel conda-forge goreleaser=$(GORELEASER) actionlint docker-compose kubernetes-helm=$(HELM)
	python3 -m venv $(@D)/venv
	$(@D)/venv/bin/python -m pip install --quiet --disable-pip-version-check --requirement $<
	touch $@

.cache/kubernetes/.installed:
	rm -rf $(@D)
	micromamba create --quiet --yes --prefix $(CURDIR)/$(@D) --channel conda-forge etcd kubernetes-server=$(KUBERNETES) kubernetes-client=$(KUBERNETES)
	touch $@

# The S3 servers of test/bucket.
.cache/s3/.installed:
	rm -rf $(@D)
	micromamba create --quiet --yes --prefix $(CURDIR)/$(@D) --channel conda-forge minio-server=$(MINIO) rclone=$(RCLONE)
	touch $@

.cache/seaweedfs/.installed:
	rm -rf $(@D)
	micromamba create --quiet --yes --prefix $(CURDIR)/$(@D) --channel conda-forge seaweedfs=$(SEAWEEDFS)
	touch $@

# What examples/run.sh needs.
examples-deps: $(PYTHON) examples/javascript/node_modules/.installed $(TYPESCRIPT) .cache/cargo/.sdk

$(PYTHON): test/compat/python/requirements.txt
	python3 -m venv --clear .cache/venv
	.cache/venv/bin/python -m pip install --quiet --disable-pip-version-check --requirement $<
	touch $@

# The .pth file makes this environment import the Python SDK from the checkout.
examples-deps: .cache/python-sdk/.installed
.cache/python-sdk/.installed: sdk/python/requirements-dev.txt
	python3 -m venv --clear $(@D)
	$(@D)/bin/python -m pip install --quiet --disable-pip-version-check --requirement $<
	cd $(@D)/lib/python*/site-packages && echo "$(CURDIR)/sdk/python/src" >firemq.pth
	touch $@

%/node_modules/.installed: %/package.json %/package-lock.json
	cd $* && npm ci --no-audit --no-fund --loglevel=error
	touch $@

sdk/ts/dist/.built: $(wildcard sdk/ts/*.json sdk/ts/*/*.ts)
examples/typescript/dist/.built: sdk/ts/dist/.built $(wildcard examples/typescript/*.ts)

%/dist/.built: %/node_modules/.installed
	cd $* && npm run --silent build
	touch $@

# Runs no test, for which Maven fetches all that running them takes.
$(JAVA): test/compat/java/pom.xml
	mvn -q -B --file $< test -Dtest=None
	touch $@

# Class paths of Java programs that the tests run from source.
.cache/java-stream/.installed: test/stream/java/pom.xml
.cache/java-jms/.installed: test/amqp10/java/pom.xml
.cache/perftest/.installed: bench/perftest/pom.xml
.cache/java-stream/.installed .cache/java-jms/.installed .cache/perftest/.installed:
	rm -rf $(@D)
	mvn -q -B --file $< $(MAVEN_COPY) -DoutputDirectory=$(CURDIR)/$(@D)
	touch $@

.cache/python-stream/.installed: test/stream/python/requirements.txt
	python3 -m venv --clear $(@D)
	$(@D)/bin/python -m pip install --quiet --disable-pip-version-check --requirement $<
	touch $@

.cache/cargo/.installed: test/compat/lapin/Cargo.lock $(wildcard test/compat/lapin/examples/*.rs)
	cargo test --quiet --locked --no-run --manifest-path test/compat/lapin/Cargo.toml --target-dir .cache/cargo
	touch $@

# The Rust SDK, its driver, its tests and the examples: one workspace, in one folder with the above.
.cache/cargo/.sdk: $(RUST_SOURCES)
	cargo build --quiet --locked --workspace --all-targets --manifest-path sdk/rust/Cargo.toml --target-dir .cache/cargo
	touch $@

# The programs of rabbitmq-c, from Debian.
amqp-tools:
	@$(call debian,amqp-publish,amqp-tools)

mosquitto:
	@$(call debian,/usr/sbin/mosquitto,mosquitto)
	@$(call debian,mosquitto_pub,mosquitto-clients)

# RabbitMQ, which test/oracle runs beside FireMQ.
rabbitmq:
	@if [ -d "$(FIREMQ_RABBITMQ_DIR)/lib/rabbitmq/plugins/rabbit-$(RABBITMQ)" ]; then exit; fi; \
	command -v micromamba >/dev/null || { \
		echo "cannot install RabbitMQ: install micromamba, or set FIREMQ_RABBITMQ_DIR to a conda environment with rabbitmq-server $(RABBITMQ)"; exit 1; }; \
	if [ -d "$(FIREMQ_RABBITMQ_DIR)/conda-meta" ]; then verb=install; else verb=create; fi; \
	micromamba $$verb --quiet --yes --prefix "$(FIREMQ_RABBITMQ_DIR)" --channel conda-forge rabbitmq-server=$(RABBITMQ)

# Prometheus and promtool, which test/prometheus runs: unpacked from Debian's package, so that no service starts.
prometheus:
	@if [ -x .cache/prometheus/usr/bin/promtool ]; then exit; fi; \
	if [ "$$(id -u)" = 0 ]; then apt-get update -qq; fi; \
	rm -rf .cache/prometheus && mkdir -p .cache/prometheus && cd .cache/prometheus && \
	apt-get -o APT::Sandbox::User=root download -qq prometheus && dpkg-deb -x prometheus_*.deb . && rm prometheus_*.deb || { \
		echo "cannot download Prometheus: put prometheus and promtool into .cache/prometheus/usr/bin"; exit 1; }

# HAProxy and nginx for test/security, unpacked with HAProxy's libraries so that no service starts.
proxies:
	@if [ -x .cache/proxies/usr/sbin/nginx ]; then exit; fi; \
	if [ "$$(id -u)" = 0 ]; then apt-get update -qq; fi; \
	libs=$$(apt-cache depends haproxy libopentracing-c-wrapper0 | awk '/Depends: lib(lua|opentracing|jemalloc)/ {print $$2}'); \
	rm -rf .cache/proxies && mkdir -p .cache/proxies && cd .cache/proxies && \
	apt-get -o APT::Sandbox::User=root download -qq haproxy nginx $$libs && for p in *.deb; do dpkg-deb -x $$p .; done || { \
		echo "cannot download the proxies: put haproxy and nginx into .cache/proxies/usr/sbin"; exit 1; }

# OpenLDAP for test/backends, unpacked with its libraries so that no service starts.
slapd:
	@if [ -x .cache/slapd/usr/sbin/slapd ]; then exit; fi; \
	if [ "$$(id -u)" = 0 ]; then apt-get update -qq; fi; \
	libs=$$(apt-cache depends slapd | awk '/Depends: lib(ldap|ltdl|odbc|sasl|wrap|argon)/ {print $$2}'); \
	rm -rf .cache/slapd && mkdir -p .cache/slapd && cd .cache/slapd && \
	apt-get -o APT::Sandbox::User=root download -qq slapd $$libs && for p in *.deb; do dpkg-deb -x $$p .; done || { \
		echo "cannot download slapd: unpack Debian's package into .cache/slapd"; exit 1; }

iproute2:
	@$(call debian,ip,iproute2)
strace:
	@$(call debian,strace,strace)

# The browser for the tests of the UI, and of the TypeScript SDK in a page.
chromium:
	@$(call debian,/usr/bin/chromium,chromium)

shellcheck:
	@$(call debian,shellcheck,shellcheck)

# nats-server, a peer in the cluster benchmarks. Without it, the tests that use it are skipped.
nats:
	@[ -x $(NATS) ] || { GOBIN=$(CURDIR)/.cache/bin go install github.com/nats-io/nats-server/v2@$(NATS_SERVER) && mv .cache/bin/nats-server $(NATS) && ln -sf $(notdir $(NATS)) .cache/bin/nats-server; } || \
	echo "nats-server is not installed: the test of bench over NATS will be skipped"

perftest: .cache/perftest/.installed

# The broker of an earlier commit.
.cache/bin/firemq-%:
	@git cat-file -e '$*^{commit}' || { echo "cannot build the release $*: use a clone with the full history"; exit 1; }
	rm -rf .cache/source-$* && mkdir -p .cache/source-$*
	git archive --output=.cache/source-$*/source.tar $*
	cd .cache/source-$* && tar -xf source.tar && go build -buildvcs=false -o $(CURDIR)/$@ ./cmd/firemq
	rm -rf .cache/source-$*
