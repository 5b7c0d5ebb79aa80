package quota

import (
	"fmt"
	"slices"
)

// Forward is a message that the broker routes itself, such as a dead letter or a moved message.
type Forward struct {
	// From is the object that it leaves, and Freed its size there. Both are zero for a new message.
	From  *Meter
	Freed int64
	// Size is that of each copy, and To returns the destination of one of the Copies.
	Size   int64
	Copies int
	To     func(i int) *Meter
}

// Obstacle returns a space that the message would grow although Space.AllowsGrowth is false, or nil.
func (f Forward) Obstacle() *Space {
	for i := range f.Copies {
		for s := f.To(i).first(); s != nil; s = s.parent {
			if !s.AllowsGrowth() && f.grows(s) {
				return s
			}
		}
	}
	return nil
}

func (f Forward) grows(s *Space) bool {
	if !f.From.Within(s) {
		return true
	}
	var copies, backlog int64
	for i := range f.Copies {
		if m := f.To(i); m.Within(s) {
			copies++
			backlog = m.Backlog() - m.dead.Load()
		}
	}
	// A move grows only by its x-death header. If that stopped it before a short queue, the messages of a
	// retry cycle could all be retained, and no consumer would get one to free space with.
	if copies == 1 && backlog <= s.limit.Load()/shortShare {
		return false
	}
	return copies*f.Size > f.Freed
}

// Batch has the bytes that an operator's messages will add to each space when they are stored.
type Batch map[*Space]int64

// Add includes a message, unless it would grow a space that is full by then. It returns that space.
func (b Batch) Add(f Forward) *Space {
	for s, growth := range f.growth {
		if growth > 0 && (s.Full() || s.used.Load()+b[s] >= s.limit.Load()) {
			return s
		}
	}
	for s, growth := range f.growth {
		b[s] += growth
	}
	return nil
}

// growth yields what each copy adds to each of its spaces. The first copy in a space replaces the original.
func (f Forward) growth(yield func(*Space, int64) bool) {
	replaced := make([]*Space, 0, 4)
	for i := range f.Copies {
		for s := f.To(i).first(); s != nil; s = s.parent {
			bytes := f.Size
			if f.From.Within(s) && !slices.Contains(replaced, s) {
				replaced = append(replaced, s)
				bytes -= f.Freed
			}
			if !yield(s, bytes) {
				return
			}
		}
	}
}

// GrowthError is the cause for which a queue retains a message whose Forward has an Obstacle.
type GrowthError struct {
	Reason string // of the space
	Copies int
	Loop   string // the queues through which the message has come back to a destination, or ""
}

func (e *GrowthError) Error() string {
	switch {
	case e.Copies > 1 && e.Loop != "":
		return fmt.Sprintf("the loop %s copies the message to %d queues in each round, and %s", e.Loop, e.Copies, e.Reason)
	case e.Loop != "":
		return fmt.Sprintf("the message would grow in the loop %s, and %s", e.Loop, e.Reason)
	case e.Copies > 1:
		return fmt.Sprintf("the message would be copied to %d queues, and %s", e.Copies, e.Reason)
	}
	return e.Reason
}

// PublishesForBroker replaces Admit for a message that no client waits for, such as a will. That message
// then waits for AdmitTo only if the vhost must not grow.
func (c *Client) PublishesForBroker() {
	s := c.FullVHost()
	if s != nil {
		c.Refresh()
		c.onReserve.Store(true)
	}
	c.probing.Store(!s.AllowsGrowth())
}
