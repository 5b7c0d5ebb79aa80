//go:build unix

package compact

import (
	"syscall"
	"unsafe"
)

// allocate returns zeroed slots outside the Go heap. On the heap, a table would let as much garbage
// accumulate as its own size, and would still be resident when the next pass allocates another.
func allocate(n int) (slots []slot, free func()) {
	if n*slotBytes < minMapped {
		return make([]slot, n), func() {}
	}
	b, err := syscall.Mmap(-1, 0, n*slotBytes, syscall.PROT_READ|syscall.PROT_WRITE, syscall.MAP_ANON|syscall.MAP_PRIVATE)
	if err != nil { // the process may have reached its limit of mappings
		return make([]slot, n), func() {}
	}
	return unsafe.Slice((*slot)(unsafe.Pointer(unsafe.SliceData(b))), n), func() { syscall.Munmap(b) }
}

// minMapped is the size below which the system calls cost more than the garbage.
const minMapped = 256 << 10
