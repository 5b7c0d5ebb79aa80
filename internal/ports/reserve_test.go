package ports

import (
	"slices"
	"testing"
)

// Nothing listens on the ports. Without reservations, about 32 of them would be returned twice.
func TestReservedPortsAreNotGivenAgain(t *testing.T) {
	reserved, release, err := Reserve(400)
	defer release()
	if err != nil {
		t.Fatal(err)
	}
	others, err := Free(400)
	if err != nil {
		t.Fatal(err)
	}
	for _, port := range others {
		if slices.Contains(reserved, port) {
			t.Errorf("port %d is reserved", port)
		}
	}
}
