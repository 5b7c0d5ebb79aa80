package vfs

import "math"

// ReadableFormat returns the newest data format that every release which shares fsys can read. It
// is lower than this release's format only during the rolling upgrade of a cluster, and it never
// falls. It does not block on I/O.
func ReadableFormat(fsys FS) int {
	if shared, ok := fsys.(interface{ ReadableFormat() int }); ok {
		return shared.ReadableFormat()
	}
	return math.MaxInt
}
