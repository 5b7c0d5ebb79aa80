package queue

import "github.com/firemq/firemq/broker/internal/inventory"

// Inventory counts all messages of the queue. A test fails if a field that can hold an Entry is added
// without a state here.
func (q *Queue) Inventory() inventory.Inventory {
	retrying, _ := q.Retries()
	retained, _ := q.Retained()
	return inventory.Inventory{
		inventory.Ready:       q.ready.n,
		inventory.Unacked:     q.unacked,
		inventory.Delayed:     q.Delayed() - retrying,
		inventory.Retrying:    retrying,
		inventory.DeadLetters: retained,
	}
}

// Bounded reports whether a publish can be refused, or can remove a message at once.
func (c *Config) Bounded() bool { return c.MaxLength >= 0 || c.MaxBytes >= 0 || c.MessageTTL == 0 }

// HasRoom reports whether the queue stays within the length limits of cfg with n more messages, whose
// bodies have the given size together, even if no consumer takes any.
func (q *Queue) HasRoom(cfg *Config, n int, bytes int64) bool {
	waiting, waitingBytes := q.Retries()
	if cfg.Overflow != DropHead {
		retained, retainedBytes := q.Retained()
		waiting, waitingBytes = q.Delayed()+retained, q.DelayedBytes()+retainedBytes
	}
	return (cfg.MaxLength < 0 || int64(q.ready.n+waiting+n) <= cfg.MaxLength) &&
		(cfg.MaxBytes < 0 || q.ready.bytes+waitingBytes+bytes <= cfg.MaxBytes)
}

// Shrinks reports whether Reconfigure may remove messages that would otherwise stay.
func (q *Queue) Shrinks(cfg *Config) bool {
	overflows := cfg.Overflow == DropHead && !q.HasRoom(cfg, 0, 0)
	return q.ready.n > 0 && (overflows || cfg.ExpireAnywhere && !q.cfg.ExpireAnywhere)
}
