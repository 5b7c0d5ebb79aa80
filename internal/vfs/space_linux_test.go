package vfs

import (
	"testing"

	"golang.org/x/sys/unix"
)

func TestSpaceIsCountedInFragments(t *testing.T) {
	for name, s := range map[string]unix.Statfs_t{
		"ext4":             {Bsize: 4096, Frsize: 4096, Blocks: 1000, Bfree: 300, Bavail: 250},
		"virtiofs":         {Bsize: 1 << 20, Frsize: 4096, Blocks: 1000, Bfree: 300, Bavail: 250},
		"small transfers":  {Bsize: 512, Frsize: 4096, Blocks: 1000, Bfree: 300, Bavail: 250},
		"no fragment size": {Bsize: 4096, Blocks: 1000, Bfree: 300, Bavail: 250},
	} {
		free, size := spaceOf(&s)
		if free != 250*4096 || size != 1000*4096 {
			t.Errorf("%s: %d of %d bytes are free, want %d of %d", name, free, size, 250*4096, 1000*4096)
		}
	}
}
