package fire

import "github.com/firemq/firemq/frames/fmq1"

// Ack acknowledges the delivery. Like Nack and Reject it does nothing on one that is settled, came with
// NoAck, or came over a connection that was lost: the broker delivers that again. It does not wait for
// the broker. The error is ErrClosed.
func (d *Delivery) Ack() error { return d.settle(false, fmq1.OpAck, false) }

// AckUpTo acknowledges this delivery and every earlier one of the connection, of all its subscriptions.
func (d *Delivery) AckUpTo() error { return d.settle(true, fmq1.OpAck, false) }

// Nack refuses the delivery: with requeue it is delivered again, else dead-lettered or dropped.
func (d *Delivery) Nack(requeue bool) error { return d.settle(false, fmq1.OpNack, requeue) }

// Reject is Nack without requeue.
func (d *Delivery) Reject() error { return d.Nack(false) }

// Release requeues a delivery that the program has not processed, for example because it is stopping.
// Unlike Nack, it does not count toward a delivery limit.
func (d *Delivery) Release() error {
	c := d.client
	c.mu.Lock()
	defer c.mu.Unlock()
	if d.noAck {
		return nil
	}
	if i := c.unacked.find(d.Tag); i >= 0 {
		s := c.unacked.at(i).sub
		c.release(d.Tag)
		s.process(1, s.turn)
	}
	return c.usable()
}

func (d *Delivery) settle(multiple bool, op fmq1.Op, requeue bool) error {
	c := d.client
	c.mu.Lock()
	defer c.mu.Unlock()
	if d.noAck || c.err == nil && c.unacked.find(d.Tag) < 0 {
		return nil
	}
	return c.settle(d.Tag, multiple, op, requeue)
}

// Ack acknowledges a delivery by its tag, with multiple every earlier one of the connection too; tag 0
// with multiple is all of them. An unknown tag is told to Config.OnError by the broker; one of a
// connection that was lost is ignored.
func (c *Client) Ack(tag uint64, multiple bool) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.settle(tag, multiple, fmq1.OpAck, false)
}

// Nack refuses deliveries like Ack acknowledges them.
func (c *Client) Nack(tag uint64, multiple, requeue bool) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.settle(tag, multiple, fmq1.OpNack, requeue)
}

// settle stages an ack or nack, and the credit that comes free. mu held.
func (c *Client) settle(tag uint64, multiple bool, op fmq1.Op, requeue bool) error {
	if err := c.usable(); err != nil {
		return err
	}
	base := c.base.Load()
	if c.link == nil || tag != 0 && tag <= base {
		return nil // it is the broker's again
	}
	start := len(c.out)
	m := fmq1.Settle{Tag: tag, Multiple: multiple, Requeue: requeue}
	if tag != 0 {
		m.Tag -= base
	}
	c.out = fmq1.End(m.AppendTo(fmq1.Begin(c.out, op)), start, 0)
	c.wakeWriter()
	if !multiple {
		if s := c.unacked.take(tag); s != nil {
			s.process(1, s.turn)
		}
		return nil
	}
	for s := c.unacked.takeUpTo(tag); s != nil; s = c.unacked.takeUpTo(tag) {
		s.process(1, s.turn)
	}
	return nil
}

// release requeues a delivery that the application never received. mu held.
func (c *Client) release(tag uint64) {
	if c.unacked.take(tag) == nil || !c.live() {
		return
	}
	start := len(c.out)
	m := fmq1.Settle{Tag: tag - c.base.Load(), Requeue: true, Unseen: true}
	c.out = fmq1.End(m.AppendTo(fmq1.Begin(c.out, fmq1.OpNack)), start, 0)
	c.wakeWriter()
}

// unacked says which subscription an unacknowledged delivery is of. Tags grow and are mostly dense, so
// a tag's place is a subtraction; settled ones stay as holes until the front passes them or, when
// the ring is full and half of it holes, they are squeezed out. Guarded by Client.mu.
type unacked struct {
	ring []outstanding // length a power of two
	head int
	n    int // places in use, holes too
	live int
}

type outstanding struct {
	tag    uint64
	sub    *Subscription // nil once settled
	offset uint64        // in a stream
}

func (u *unacked) at(i int) *outstanding { return &u.ring[(u.head+i)&(len(u.ring)-1)] }

func (u *unacked) push(tag uint64, s *Subscription) *outstanding {
	if u.n == len(u.ring) {
		u.grow()
	}
	*u.at(u.n) = outstanding{tag: tag, sub: s}
	u.n++
	u.live++
	return u.at(u.n - 1)
}

func (u *unacked) grow() {
	size := max(64, len(u.ring))
	if u.live > len(u.ring)/2 {
		size = 2 * size
	}
	ring := make([]outstanding, size)
	n := 0
	for i := range u.n {
		if o := u.at(i); o.sub != nil {
			ring[n] = *o
			n++
		}
	}
	u.ring, u.head, u.n = ring, 0, n
}

// find gives the place of an outstanding tag, or -1.
func (u *unacked) find(tag uint64) int {
	if u.n == 0 || tag < u.at(0).tag {
		return -1
	}
	i := int(min(tag-u.at(0).tag, uint64(u.n-1)))
	if u.at(i).tag != tag {
		lo, hi := 0, u.n
		for lo < hi {
			if mid := (lo + hi) / 2; u.at(mid).tag < tag {
				lo = mid + 1
			} else {
				hi = mid
			}
		}
		if i = lo; i == u.n || u.at(i).tag != tag {
			return -1
		}
	}
	if u.at(i).sub == nil {
		return -1
	}
	return i
}

// take settles one tag and gives its subscription, nil when it is not outstanding.
func (u *unacked) take(tag uint64) *Subscription {
	i := u.find(tag)
	if i < 0 {
		return nil
	}
	return u.settle(i)
}

// takeUpTo settles the oldest outstanding tag if it is at most tag, or any for tag 0.
func (u *unacked) takeUpTo(tag uint64) *Subscription {
	if u.n == 0 || tag != 0 && u.at(0).tag > tag {
		return nil
	}
	return u.settle(0) // the front is never a hole
}

func (u *unacked) settle(i int) *Subscription {
	s := u.at(i).sub
	u.at(i).sub = nil
	u.live--
	for u.n > 0 && u.at(0).sub == nil {
		u.head = (u.head + 1) & (len(u.ring) - 1)
		u.n--
	}
	return s
}

// wireTags returns the outstanding tags as the broker knows them.
func (u *unacked) wireTags(base uint64) (tags []uint64) {
	for i := range u.n {
		if o := u.at(i); o.sub != nil {
			tags = append(tags, o.tag-base)
		}
	}
	return tags
}

// subscriptions returns those that have an unsettled delivery.
func (u *unacked) subscriptions() map[*Subscription]struct{} {
	set := map[*Subscription]struct{}{}
	for i := range u.n {
		if s := u.at(i).sub; s != nil {
			set[s] = struct{}{}
		}
	}
	return set
}
