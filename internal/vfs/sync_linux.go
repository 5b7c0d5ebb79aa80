package vfs

import (
	"os"

	"golang.org/x/sys/unix"
)

// syncData is fdatasync: the bytes and, when it changed, the length, but no timestamps. It is
// what makes overwriting a recycled segment cheap.
// io_uring took 1.4 to 2.1 times as long per commit, because the kernel hands each sync to a
// worker thread. O_DSYNC would sync every chunk of a batch. O_DIRECT saves only a copy, which is
// cheap next to the sync, and writes partial blocks twice.
func syncData(f *os.File) error {
	for {
		if err := unix.Fdatasync(int(f.Fd())); err != unix.EINTR {
			if err != nil {
				return os.NewSyscallError("fdatasync", err)
			}
			return nil
		}
	}
}

// StartWriteback asks the system to begin writing the whole pages between two offsets, so that the
// next Sync has less to wait for. It makes nothing durable, and leaves write errors for Sync to
// report. It does nothing unless f is a file of the operating system, or wraps one.
func StartWriteback(f File, from, to int64) {
	file, ok := unwrap(f)
	// A later write to the last page could have to wait for its writeback.
	to &^= int64(os.Getpagesize() - 1)
	if ok && to > from {
		_ = unix.SyncFileRange(int(file.Fd()), from, to-from, unix.SYNC_FILE_RANGE_WRITE)
	}
}

// AwaitWriteback writes the pages between two offsets to the device and waits for them. It makes
// nothing durable. The caller must treat an error as a failed Sync, which will not report it again.
// It does nothing unless f is a file of the operating system, or wraps one.
func AwaitWriteback(f File, from, to int64) error {
	file, ok := unwrap(f)
	if !ok || to <= from {
		return nil
	}
	err := unix.SyncFileRange(int(file.Fd()), from, to-from, unix.SYNC_FILE_RANGE_WRITE_AND_WAIT)
	if err == nil || err == unix.EINTR {
		return nil
	}
	// A sandbox can refuse the call with any code, and Sync then writes the pages. Without flags the
	// call does no I/O, so only a refusal fails again.
	refusal := unix.SyncFileRange(int(file.Fd()), from, to-from, 0)
	if refusal != nil && refusal != unix.EBADF {
		return nil
	}
	return os.NewSyscallError("sync_file_range", err)
}

func unwrap(f File) (osFile, bool) {
	if wrapper, ok := f.(interface{ Unwrap() File }); ok {
		f = wrapper.Unwrap()
	}
	file, ok := f.(osFile)
	return file, ok
}

// madvPopulateRead is MADV_POPULATE_READ (Linux 5.14): older kernels refuse it.
const madvPopulateRead = 22

// Populate reads a mapping's pages in ahead of their use: one call instead of a fault for each.
func Populate(m []byte) {
	if unix.Madvise(m, madvPopulateRead) != nil {
		_ = unix.Madvise(m, unix.MADV_WILLNEED) // a hint: without it, pages come in on use
	}
}
