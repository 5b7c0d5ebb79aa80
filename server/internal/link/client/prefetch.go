package client

// requestedBytes is what a consumer asks for. It leaves room below maxHeld for larger messages.
const requestedBytes = maxHeld / 2

// Prefetch is the number of deliveries to request, so that the consumer reads them all. RabbitMQ
// resets a connection that is not read, and counts that as a delivery of each message.
//
// Neither protocol has a limit in bytes, so the count follows the size of recent messages.
type Prefetch struct {
	Count int
	Limit int

	cautious        int // messages for which Count stays 1
	messages, bytes int // acknowledged since the last estimate
}

// Restart prepares for a new consumer, whose message sizes are unknown.
func (p *Prefetch) Restart(limit int) { *p = Prefetch{Count: 1, Limit: limit, cautious: p.cautious} }

// Overran records that a connection ended with unread deliveries. They are taken one at a time, so
// that they are not requeued again.
func (p *Prefetch) Overran() { p.cautious = p.Limit }

// Hold keeps the next acknowledgement from changing Count.
func (p *Prefetch) Hold() { p.cautious = max(p.cautious, 1) }

// Adapt updates Count. Small changes are ignored, because they can be costly.
func (p *Prefetch) Adapt(acknowledged []*Message) {
	if p.cautious > 0 {
		p.cautious -= len(acknowledged)
		return
	}
	for _, m := range acknowledged {
		p.bytes += m.size
	}
	p.messages += len(acknowledged)
	if p.messages < p.Count && p.bytes < requestedBytes {
		return
	}
	fits := min(max(1, requestedBytes/(p.bytes/p.messages)), p.Limit)
	p.messages, p.bytes = 0, 0
	grows := fits > p.Count && fits >= min(2*p.Count, p.Limit)
	shrinks := 3*fits < 2*p.Count
	if grows || shrinks {
		p.Count = fits
	}
}
