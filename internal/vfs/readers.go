package vfs

// HasOlderReaders reports whether fsys is shared with a release that reads only data format 2, as
// during the rolling upgrade of a cluster.
func HasOlderReaders(fsys FS) bool {
	shared, ok := fsys.(interface{ HasOlderReaders() bool })
	return ok && shared.HasOlderReaders()
}
