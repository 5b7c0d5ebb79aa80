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
	messages, excessBytes := q.excess(cfg, n, bytes)
	return messages == 0 && excessBytes == 0
}

// excess returns by how much the messages of HasRoom exceed each limit.
func (q *Queue) excess(cfg *Config, n int, bytes int64) (messages, excessBytes int64) {
	waiting, waitingBytes := q.waitingWithin(cfg)
	if cfg.MaxLength >= 0 {
		messages = max(int64(q.ready.n+waiting+n)-cfg.MaxLength, 0)
	}
	if cfg.MaxBytes >= 0 {
		excessBytes = max(q.ready.bytes+waitingBytes+bytes-cfg.MaxBytes, 0)
	}
	return messages, excessBytes
}

// waitingWithin returns the messages that count toward the length limits of cfg without being ready.
func (q *Queue) waitingWithin(cfg *Config) (n int, bytes int64) {
	if cfg.Overflow == DropHead {
		return q.Retries()
	}
	retained, retainedBytes := q.Retained()
	suspects := q.yielding(cfg)
	return q.Delayed() + retained - suspects.n, q.DelayedBytes() + retainedBytes - suspects.bytes
}

// Shrinks reports whether Reconfigure may remove messages that would otherwise stay.
func (q *Queue) Shrinks(cfg *Config) bool {
	overflows := cfg.Overflow == DropHead && !q.HasRoom(cfg, 0, 0)
	return q.ready.n > 0 && (overflows || cfg.ExpireAnywhere && !q.cfg.ExpireAnywhere)
}
