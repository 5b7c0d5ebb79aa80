package vfs

import (
	"os"
	"unsafe"

	"golang.org/x/sys/unix"
)

// ReportsCachedPages is whether CachedPages works on this platform.
const ReportsCachedPages = true

// CachedPages returns a bit for each of the first 32 pages of a mapping that is in the page cache.
// m must start at a page boundary. The call reads nothing from disk.
func CachedPages(m []byte) (bits uint32) {
	var pages [32]byte
	size := min(len(m), len(pages)*unix.Getpagesize())
	_, _, errno := unix.Syscall(unix.SYS_MINCORE,
		uintptr(unsafe.Pointer(unsafe.SliceData(m))), uintptr(size), uintptr(unsafe.Pointer(&pages)))
	if errno != 0 {
		return 0
	}
	for i, page := range pages {
		bits |= uint32(page&1) << i
	}
	return bits
}

// DisableReadAhead keeps accesses to the cached pages of a mapping from starting disk reads.
func DisableReadAhead(m []byte) { _ = unix.Madvise(m, unix.MADV_RANDOM) }

// Prefetch starts reading a part of a mapping into the page cache, and does not wait for the data.
// m must start at a page boundary.
func Prefetch(m []byte) {
	// The kernel shortens a request to the device's read-ahead size, which has this default.
	const step = 128 << 10
	for ; len(m) > 0; m = m[min(len(m), step):] {
		_ = unix.Madvise(m[:min(len(m), step)], unix.MADV_WILLNEED)
	}
}

// dropCache discards the clean pages, and leaves the dirty ones to the next fsync. The call fails only
// if a sandbox refuses it.
func dropCache(f *os.File) { _ = unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED) }
