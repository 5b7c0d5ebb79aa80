//go:build !race

package broker

import (
	"testing"
	"unsafe"
)

// queueMemory assumes Go's size class of 1,152 bytes, of which an allocation header takes 8. The next class
// costs 128 bytes more for each queue, so state that few queues need belongs behind a pointer. A race build adds
// fields for its checks.
func TestQueueFitsItsSizeClass(t *testing.T) {
	if size := unsafe.Sizeof(Queue{}); size > 1144 {
		t.Errorf("a Queue has %d bytes", size)
	}
}
