# The Dart SDK. The tests load the C library from $(C_SDK).
DART_VERSION  = 3.12.1
DART_SDK      = .cache/dart/.installed-$(DART_VERSION)
DART          = .cache/dart/bin/dart --suppress-analytics
DART_PROJECTS = sdk/dart examples/dart
DART_RESOLVED = $(addsuffix /.dart_tool/package_config.json,$(DART_PROJECTS))
DART_DRIVER   = .cache/bin/dart-driver

.PHONY: dart-deps dart-lint dart-clean bench-dart-memory

more-sdks-deps: dart-deps
examples-deps lint-deps: $(DART_RESOLVED)
lint: dart-lint
clean: dart-clean

dart-deps: $(C_SDK) $(DART_RESOLVED) $(DART_DRIVER)

# The conda package omits the version file, which the analyzer reads.
$(DART_SDK):
	@command -v micromamba >/dev/null || { echo "cannot install Dart: install micromamba"; exit 1; }
	rm -rf $(@D)
	micromamba create --quiet --yes --prefix $(CURDIR)/$(@D) --channel conda-forge dart-sdk=$(DART_VERSION)
	echo $(DART_VERSION) >$(@D)/version
	touch $@

$(DART_RESOLVED): %/.dart_tool/package_config.json: %/pubspec.yaml $(DART_SDK)
	$(DART) pub get --offline --directory $*
	touch $@

$(DART_DRIVER): $(DART_RESOLVED) $(wildcard sdk/dart/conformance/*.dart sdk/dart/lib/*.dart sdk/dart/lib/src/*.dart)
	mkdir -p $(@D)
	$(DART) compile exe --output $@ sdk/dart/conformance/driver.dart

dart-lint: $(DART_RESOLVED)
	$(DART) analyze --fatal-infos $(DART_PROJECTS)
	$(DART) format --output none --set-exit-if-changed $(DART_PROJECTS)

# Fails if resident memory grows over a million messages.
## Benchmark: The Dart SDK's memory over 1,000,000 messages
bench-dart-memory: dart-deps test-binary $(C_SDK_RELEASE)
	$(DART) compile exe --output .cache/bin/dart-memory sdk/dart/tool/memory.dart
	FIREMQ_BIN=$(TEST_BIN) go test -C test ./conformance -run='^$$' -bench=DartMemory -benchtime=1x

dart-clean:
	rm -rf $(addsuffix /.dart_tool,$(DART_PROJECTS)) $(addsuffix /pubspec.lock,$(DART_PROJECTS))
