package vfs

import (
	"errors"
	"os"
	"testing"
)

// A character device refuses fallocate with ENODEV, and sync_file_range with ESPIPE.
func TestRefusedOptimisationsAreNoErrors(t *testing.T) {
	f, err := OS{}.OpenWrite(os.DevNull)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if err := Preallocate(f, 4096); !errors.Is(err, errors.ErrUnsupported) {
		t.Errorf("Preallocate returned %v", err)
	}
	if err := AwaitWriteback(f, 0, 4096); err != nil {
		t.Errorf("AwaitWriteback returned %v", err)
	}
}
