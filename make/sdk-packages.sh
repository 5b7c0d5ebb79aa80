#!/usr/bin/env bash
# usage: sdk-packages.sh DIRECTORY PYTHON
#
# Builds the SDK packages of the current commit. PYTHON must have sdk/python/requirements-dev.txt.
set -euo pipefail
for tool in npm cargo gem; do
	if ! command -v $tool >/dev/null; then
		echo "cannot build the SDK packages: install $tool, or run make release-broker to omit them" >&2
		exit 1
	fi
done
mkdir -p "$1"
out=$(cd "$1" && pwd)
python=$2
version=$(git show HEAD:server/version.go | sed -n 's/^const Version = "\(.*\)"/\1/p')

# The C, Dart and Swift SDKs are built from source, on top of the Rust SDK.
git archive --prefix "firemq-sdks-$version/" --output "$out/firemq-sdks-$version.tar.gz" HEAD \
	LICENSE sdk/{rust,c,ruby,dart,swift} examples/rust

# A copy keeps local build results out of the packages, such as a library that the gem would bundle.
source=$(mktemp -d)
trap 'rm -rf "$source"' EXIT
git archive HEAD | tar -x -C "$source"
cd "$source/sdk"
"$python" -m build --no-isolation --outdir "$out" python
(cd ts && npm ci --no-audit --no-fund --loglevel=error && npm pack --silent --pack-destination "$out")
cargo package --quiet --no-verify --manifest-path rust/Cargo.toml --target-dir target
cp target/package/*.crate "$out"
(cd ruby && gem build firemq.gemspec --output "$out/firemq-$version.gem")

cd "$out"
shasum --algorithm 256 firemq* >sdk-checksums.txt
