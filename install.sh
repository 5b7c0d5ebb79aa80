#!/bin/sh
# Downloads a FireMQ release, verifies its SHA-256 checksum and installs the binary.
#
#   FIREMQ_VERSION       release tag, such as v0.5.0 (default: latest)
#   FIREMQ_INSTALL_DIR   target (default: /usr/local/bin if writable, otherwise ~/.local/bin)
#   FIREMQ_DOWNLOAD_URL  URL of a directory with the archives and checksums.txt, for mirrors
set -eu

fail() {
	echo "cannot install FireMQ: $*" >&2
	exit 1
}

has() { command -v "$1" >/dev/null; }

download() {
	if has curl; then
		curl --fail --silent --show-error --location --retry 2 --output "$1" "$url/$1"
	elif has wget; then
		wget -q -O "$1" "$url/$1"
	else
		fail "install curl or wget"
	fi || fail "the download of $url/$1 failed; check the network and FIREMQ_VERSION"
}

sha256() {
	if has sha256sum; then sha256sum "$1"; else shasum -a 256 "$1"; fi
}

main() {
	case $(uname -m) in
	x86_64 | amd64) arch=amd64 ;;
	aarch64 | arm64) arch=arm64 ;;
	*) fail "there is no release for $(uname -m); build from source" ;;
	esac
	binary=firemq
	case $(uname -s) in
	Linux) archive=firemq_linux_$arch.tar.gz ;;
	Darwin) archive=firemq_darwin_$arch.tar.gz ;;
	MINGW* | MSYS* | CYGWIN*) archive=firemq_windows_$arch.zip binary=firemq.exe ;;
	*) fail "there is no release for $(uname -s); build from source" ;;
	esac
	case ${FIREMQ_VERSION:-latest} in
	latest) release=latest/download ;;
	*) release=download/v${FIREMQ_VERSION#v} ;;
	esac
	url=${FIREMQ_DOWNLOAD_URL:-https://github.com/firemq/firemq/releases/$release}

	dir=${FIREMQ_INSTALL_DIR:-}
	if [ -z "$dir" ]; then
		if [ -w /usr/local/bin ]; then dir=/usr/local/bin; else dir=$HOME/.local/bin; fi
	fi
	if ! mkdir -p "$dir" || [ ! -w "$dir" ]; then fail "$dir is not writable; set FIREMQ_INSTALL_DIR"; fi
	dir=$(cd "$dir" && pwd)

	# Unpacking in the target directory makes the last step an atomic rename.
	staging=$(mktemp -d "$dir/.firemq.XXXXXX")
	trap 'cd / && rm -rf "$staging"' EXIT
	trap 'exit 1' INT TERM
	cd "$staging"
	download checksums.txt
	download "$archive"
	expected=$(awk -v name="$archive" '$2 == name { print $1 }' checksums.txt)
	actual=$(sha256 "$archive") || fail "install sha256sum or shasum"
	[ "${actual%% *}" = "$expected" ] || fail "$archive does not match checksums.txt; retry the download"
	case $archive in
	*.zip) unzip -q "$archive" "$binary" ;;
	*) tar -xzof "$archive" "$binary" ;;
	esac
	chmod 755 "$binary"
	mv -f "$binary" "$dir/$binary"

	echo "Installed $dir/$binary"
	case :$PATH: in
	*:"$dir":*) ;;
	*) echo "Add $dir to your PATH." ;;
	esac
}

# Last, so that a truncated download of this script runs nothing.
main
