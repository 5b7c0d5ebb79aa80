# Release artifacts.

GORELEASER = 2.11.2

.PHONY: release release-broker release-sdks images manifests screenshots

## Build: The release files of the broker and the SDKs
release: release-broker
	$(MAKE) release-sdks

# Uses goreleaser from PATH, or builds it. GoReleaser ignores Git in a clone without a remote, so the
# commit is passed to it.
## Build: Archives, Debian packages, the Helm chart and checksums in dist/
release-broker:
	RELEASE_COMMIT=$$(git rev-parse HEAD || echo unknown) \
	RELEASE_VERSION=$$(sed -n 's/^const Version = "\(.*\)"/\1/p' server/version.go) \
	$$(command -v goreleaser || echo go run github.com/goreleaser/goreleaser/v2@v$(GORELEASER)) release --snapshot --clean

## Build: The SDK packages in dist/sdk/ (needs Python, Node.js, Rust and Ruby)
release-sdks: .cache/python-sdk/.installed
	make/sdk-packages.sh dist/sdk $(CURDIR)/.cache/python-sdk/bin/python

## Build: Both images for amd64 and arm64, as OCI archives in dist/ (needs Docker Buildx)
images:
	mkdir -p dist
	set -e; for target in firemq rabbitmq; do \
		docker buildx build --target $$target --platform linux/amd64,linux/arm64 --output type=oci,dest=dist/image_$$target.tar .; \
	done

## Build: Regenerate deploy/kubernetes from the Helm chart
manifests: export PATH := $(CURDIR)/.cache/packaging/bin:$(PATH)
manifests: .cache/packaging/.installed
	set -e; for name in firemq cluster; do \
		deploy/kubernetes/generate.sh $$name >.cache/manifest.yaml; \
		mv .cache/manifest.yaml deploy/kubernetes/$$name.yaml; \
	done

## Build: Take the screenshots in docs/images from a running broker
screenshots: $(call npm,test/ui) chromium
	go test -C test ./ui -count=1 -run '^TestScreenshots$$' -images $(CURDIR)/docs/images
