#!/bin/sh
# Builds the C SDK and installs it under PREFIX. DESTDIR stages the files for a package.
# FIREMQ_BUILD_DIR names a directory with libraries that Cargo has built already.
# FIREMQ_ZSTD=0 compiles the library without compression.
set -eu
prefix=${1:?usage: sdk/c/install.sh PREFIX}
source=$(cd "$(dirname "$0")" && pwd)
root=${DESTDIR:-}$prefix

build=${FIREMQ_BUILD_DIR:-}
if [ -z "$build" ]; then
	target=${CARGO_TARGET_DIR:-$source/../rust/target}
	echo "Compiling the C SDK with Cargo. The first build takes several minutes." >&2
	features=default
	if [ "${FIREMQ_ZSTD:-}" = 0 ]; then
		features=
	fi
	cargo build --quiet --release --locked --manifest-path "$source/Cargo.toml" --target-dir "$target" \
		--no-default-features --features "$features"
	build=$target/release
fi

if [ "$(uname)" = Darwin ]; then
	shared=libfiremq.dylib
	system="-framework Security -framework CoreFoundation -liconv"
else
	shared=libfiremq.so
	system="-lpthread -ldl -lm"
fi
version=$(sed -n 's/^version = "\(.*\)"/\1/p' "$source/Cargo.toml")

expand() {
	sed -e "s/@VERSION@/$version/" -e "s/@SHARED@/$shared/" -e "s/@SYSTEM@/$system/" "$source/$1.in" >"$root/$2/$1"
}

mkdir -p "$root/include" "$root/lib/pkgconfig" "$root/lib/cmake/firemq" "$root/share/doc/firemq-c"
install -m 644 "$source/include/firemq.h" "$root/include"
install -m 644 "$build/libfiremq.a" "$root/lib"
install -m 755 "$build/$shared" "$root/lib"
install -m 644 "$source/LICENSE" "$root/share/doc/firemq-c"
expand firemq.pc lib/pkgconfig
expand firemq-config.cmake lib/cmake/firemq
