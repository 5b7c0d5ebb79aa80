# The C SDK. Its crate belongs to the workspace in sdk/rust, so that dependencies compile once.
# $(C_SDK) is a debug build installed under .cache/c, for the tests of C and of the bindings.
# $(C_SDK_RELEASE) is an optimised build under .cache/c-release, for benchmarks.
C_SDK         = .cache/c/.installed
C_SDK_RELEASE = .cache/c-release/.installed
C_CRATE       = sdk/c/Cargo.toml $(wildcard sdk/c/src/*.rs sdk/c/bench/*.rs)
C_PACKAGE     = sdk/c/install.sh sdk/c/include/firemq.h $(wildcard sdk/c/*.in)
C_EXAMPLES    = $(patsubst examples/c/%.c,.cache/c/bin/%,$(wildcard examples/c/*.c))
C_WARNINGS    = -Wall -Wextra -Wpedantic -Wshadow -Wconversion -Werror
C_FLAGS       = -std=c23 -D_POSIX_C_SOURCE=200809L -O2 -g $(C_WARNINGS)
CBINDGEN      = cbindgen --quiet --config sdk/c/cbindgen.toml .cache/cbindgen/lib.rs
CBINDGEN_SRC  = $(patsubst sdk/c/src/%,.cache/cbindgen/%,$(wildcard sdk/c/src/*.rs))

.PHONY: c-deps c-tools jansson c-header c-lint c-lint-deps bench-c

more-sdks-deps: c-deps
examples-deps: $(C_EXAMPLES)
lint-deps: c-lint-deps
lint: c-lint

c-deps: c-tools $(C_EXAMPLES) .cache/c/bin/driver .cache/c/bin/test

c-tools:
	@$(call debian,valgrind,valgrind)
	@$(call debian,pkg-config,pkg-config)

# The JSON library of the conformance driver.
jansson:
	@echo '#include <jansson.h>' | $(CC) -E - >/dev/null 2>&1 || $(call debian,libjansson-dev,libjansson-dev)

.cache/cargo/.sdk: $(C_CRATE)

$(C_SDK): .cache/cargo/.sdk $(C_PACKAGE)
	FIREMQ_BUILD_DIR=.cache/cargo/debug sdk/c/install.sh $(@D)
	touch $@

$(C_SDK_RELEASE): $(C_CRATE) $(C_PACKAGE) $(RUST_SOURCES)
	CARGO_TARGET_DIR=.cache/cargo sdk/c/install.sh $(@D)
	touch $@

# $(call c-link,PREFIX) builds $@ from the C prerequisites and the library under PREFIX.
c-link = mkdir -p $(@D) && $(CC) $(C_FLAGS) -I$(1)/include -o $@ $(filter %.c,$^) \
	-L$(1)/lib -Wl,-rpath,$(CURDIR)/$(1)/lib -lfiremq

$(C_EXAMPLES): .cache/c/bin/%: examples/c/%.c $(C_SDK)
	$(call c-link,.cache/c)

.cache/c/bin/driver: $(wildcard sdk/c/conformance/*) $(C_SDK) | jansson
	$(call c-link,.cache/c) -ljansson

.cache/c/bin/test: $(wildcard sdk/c/test/*) $(C_SDK)
	$(call c-link,.cache/c) -pthread

.cache/c-release/bin/bench: sdk/c/bench/bench.c sdk/c/test/check.h $(C_SDK_RELEASE)
	$(call c-link,.cache/c-release)

# The rate relative to the Rust SDK, and the memory over 1,000,000 messages.
## Benchmark: The C SDK's rate relative to the Rust SDK's (target 0.9), and its memory
bench-c: .cache/c-release/bin/bench test-binary
	cargo build --quiet --release --locked --example baseline --manifest-path sdk/c/Cargo.toml --target-dir .cache/cargo
	FIREMQ_BIN=$(TEST_BIN) go test -C test ./conformance -run='^$$' -bench='^BenchmarkC$$' -benchtime=1x

# Debian's cbindgen 0.24 does not recognise the attribute syntax that edition 2024 requires.
.cache/cbindgen/%.rs: sdk/c/src/%.rs
	@mkdir -p $(@D) && sed 's/#\[unsafe(no_mangle)\]/#[no_mangle]/' $< >$@

## Build: Regenerate firemq.h after a change of the C API
c-header: c-lint-deps $(CBINDGEN_SRC)
	$(CBINDGEN) --output sdk/c/include/firemq.h

c-lint-deps: jansson
	@$(call debian,cbindgen,cbindgen)
	@$(call debian,cppcheck,cppcheck)

# .ci/lint/run runs clippy. Applications include the header from older C, and from C++.
c-lint: c-lint-deps $(CBINDGEN_SRC)
	cargo fmt --check --manifest-path sdk/c/Cargo.toml
	@$(CBINDGEN) | diff -u sdk/c/include/firemq.h - || { echo "firemq.h is out of date: run make c-header"; exit 1; }
	$(CC) $(C_FLAGS) -fsyntax-only -Isdk/c/include sdk/c/*/*.c examples/c/*.c
	$(CC) -std=c11 $(C_WARNINGS) -fsyntax-only -include sdk/c/include/firemq.h -x c /dev/null
	$(CXX) -std=c++11 $(C_WARNINGS) -fsyntax-only -include sdk/c/include/firemq.h -x c++ /dev/null
	$(CXX) -std=c++23 $(C_WARNINGS) -fsyntax-only -include sdk/c/include/firemq.h -x c++ /dev/null
	cppcheck --quiet --error-exitcode=1 --enable=warning,style,performance,portability -Isdk/c/include sdk/c/*/*.c examples/c/*.c
