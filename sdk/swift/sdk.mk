# The Swift SDK. It is not part of CI, because its toolchain takes 3 GB. Without swift on PATH, make
# installs Debian 13's into a root under .cache, which needs root privileges.
SWIFT_ROOT     = .cache/swift-root
SWIFT          = PKG_CONFIG_PATH=$(CURDIR)/.cache/c/lib/pkgconfig sdk/swift/in-root.sh swift
SWIFT_BUILD    = $(SWIFT) build -Xswiftc -warnings-as-errors -Xlinker -rpath -Xlinker $(CURDIR)/.cache/c/lib
SWIFT_GO_TEST  = FIREMQ_BIN=$(TEST_BIN) FIREMQ_TEST_SWIFT=1 go test -C test ./conformance -count=1 -timeout=30m
DEBIAN_MIRROR ?= $(firstword $(shell apt-get indextargets --format '$$(REPO_URI)' 'Label: Debian'))

.PHONY: test-swift bench-swift-memory swift-build

## Check: The Swift SDK (without Swift 6 on PATH, it needs root and installs 3 GB)
test-swift: swift-build test-binary
	$(SWIFT) format lint --strict --recursive sdk/swift examples/swift-sdk
	$(SWIFT_GO_TEST) -run='^TestInteropSwift'

# Fails if resident memory grows over a million messages.
## Benchmark: The Swift SDK's memory over 1,000,000 messages
bench-swift-memory: swift-build test-binary $(C_SDK_RELEASE)
	$(SWIFT_GO_TEST) -run='^$$' -bench=SwiftMemory -benchtime=1x

swift-build: $(C_SDK) $(if $(shell command -v swift),,$(SWIFT_ROOT)/.installed)
	$(SWIFT_BUILD) --package-path sdk/swift --scratch-path .cache/swift/sdk --build-tests
	$(SWIFT_BUILD) --package-path examples/swift-sdk --scratch-path .cache/swift/examples

# In a private mount namespace, an interrupted debootstrap leaves no mount under .cache.
$(SWIFT_ROOT)/.installed:
	@[ "$$(id -u)" = 0 ] || { echo "cannot install Swift: put swift 6 on PATH, or run make as root on Debian"; exit 1; }
	@$(call debian,debootstrap,debootstrap)
	rm -rf $(@D)
	unshare --mount debootstrap --variant=minbase trixie $(@D) $(DEBIAN_MIRROR) >/dev/null
	chroot $(@D) apt-get update -qq
	DEBIAN_FRONTEND=noninteractive chroot $(@D) apt-get install -y -qq -o Dpkg::Use-Pty=0 --no-install-recommends \
		swiftlang swiftlang-dev libc6-dev libstdc++-14-dev git </dev/null >/dev/null
	touch $@
