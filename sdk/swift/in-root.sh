#!/bin/sh
# Runs a command in the Debian root with Swift, if "make test-swift" has installed one. The checkout
# and the temporary directory keep their paths. The mounts are private and end with the command.
set -eu
checkout=$(cd "$(dirname "$0")/../.." && pwd -P)
[ -e "$checkout/.cache/swift-root/.installed" ] || exec "$@"
# shellcheck disable=SC2016 # the inner shell expands these
exec unshare --mount sh -euc '
	root=$1/.cache/swift-root
	for dir in /proc /dev "${TMPDIR:-/tmp}" "$1"; do
		mkdir -p "$root$dir"
		mount --bind "$dir" "$root$dir"
	done
	shift
	exec chroot "$root" env --chdir="$PWD" PATH=/usr/libexec/swift/bin:/usr/bin "$@"
' sh "$checkout" "$@"
