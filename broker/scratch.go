package broker

import (
	"sync"

	"github.com/firemq/firemq/broker/queue"
)

// smallDispatch is the queue length up to which a turn delivers with its own scratch space.
const smallDispatch = 8

// deliveryScratch is the space for a full batch of deliveries. Turns borrow it, because each busy
// connection would otherwise keep about 20 KiB of it.
type deliveryScratch struct {
	fx    queue.Effects // only Deliver is used
	lists [][]queue.Entry
}

var deliveryScratches = sync.Pool{New: func() any { return new(deliveryScratch) }}

func (t *turn) borrowScratch() {
	if t.borrowed == nil && len(t.fx.Deliver) == 0 {
		t.borrowed = deliveryScratches.Get().(*deliveryScratch)
		t.swapScratch()
	}
}

func (t *turn) returnScratch() {
	if t.borrowed != nil && len(t.fx.Deliver) == 0 {
		t.swapScratch()
		deliveryScratches.Put(t.borrowed)
		t.borrowed = nil
	}
}

func (t *turn) swapScratch() {
	s := t.borrowed
	t.fx.Deliver, s.fx.Deliver = s.fx.Deliver, t.fx.Deliver
	t.lists, s.lists = s.lists, t.lists
}
