package quota

import (
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/firemq/firemq/internal/sharepool"
)

// Uncommitted messages count toward a vhost's max-bytes. Only their own connection can free them, so they
// block only the connections that have none; see Client.mayContinueTransaction. Open transactions thus
// never wait for each other. Instead their sum has a bound, at which the largest holder is refused.

// transactions has the uncommitted messages of a vhost, with or without limits.
type transactions struct {
	stored, memory sharepool.Pool

	mu      sync.Mutex // taken before Owner.mu
	space   *Space     // to which counted was added; may be nil
	counted int64
}

// TransactionSize is the size of uncommitted messages in bytes.
type TransactionSize struct {
	Stored int64 // as they will count after the commit
	Memory int64
}

// Add adds o to s.
func (s *TransactionSize) Add(o TransactionSize) {
	s.Stored += o.Stored
	s.Memory += o.Memory
}

// Account is a connection's share of the broker's memory, such as a flow.Account.
type Account interface {
	sharepool.Holder
	MemoryLimit() int64
}

// uncommitted is a client's part of transactions.
type uncommitted struct {
	stored, memory sharepool.Share
	drawn          atomic.Int64 // the part of stored that a full vhost has admitted on its reserve
	prepaid        bool         // see CommitDraws
}

// HoldUncommitted counts a message of an open transaction. At a bound, it fails or evicts a connection
// that holds more. account is that of the connection.
func (c *Client) HoldUncommitted(account Account, size TransactionSize) error {
	o, own := c.owners[0], &c.uncommitted
	all := &o.memory.transactions
	if own.memory.Holder == nil {
		own.stored.Holder, own.memory.Holder = account, account
	}
	whole := o.current().whole
	var maxStored int64
	if whole != nil && own.stored.Bytes() > 0 { // the first message was admitted like any other
		maxStored = max(whole.limit.Load(), minReserve)
	}
	share := o.MemoryShare(account.MemoryLimit())
	err := all.memory.Add(&own.memory, size.Memory, share, func() error {
		return o.errMemoryShare("transaction rolled back: the open transactions", share, "commit more often")
	})
	if err != nil {
		return err
	}
	err = all.stored.Add(&own.stored, size.Stored, maxStored, func() error {
		return fmt.Errorf("transaction rolled back: the open transactions of vhost '%s' would exceed its limit %s (%d bytes); "+
			"commit more often, or raise the limit", o.name, MaxBytes, whole.limit.Load())
	})
	if err != nil {
		all.memory.Add(&own.memory, -size.Memory, 0, nil)
		return err
	}
	if whole.Full() && c.UsedReserve() && !c.mayContinueTransaction(whole) {
		own.drawn.Add(size.Stored)
		whole.update(0, size.Stored)
	}
	if size.Stored > 0 { // STOMP calls Published only at the commit
		c.ticket = false
	}
	o.meterTransactions()
	return nil
}

// takeDrawn returns what uncommitted messages of a size have drawn on the reserve, and forgets that.
func (c *Client) takeDrawn(size int64) int64 {
	drawn := min(c.uncommitted.drawn.Load(), size)
	c.uncommitted.drawn.Add(-drawn)
	return drawn
}

func (c *Client) refundReserve(size int64) {
	if drawn, whole := c.takeDrawn(size), c.owners[0].current().whole; drawn > 0 && whole != nil {
		whole.update(0, -drawn)
	}
}

// BeginCommit undoes HoldUncommitted, and precedes the enqueuing. The reserve stays drawn.
func (c *Client) BeginCommit(size TransactionSize) {
	c.uncommitted.prepaid = size.Stored > 0
	c.takeDrawn(size.Stored)
	c.release(size)
}

// CommitDraws reports whether the commit that begins must draw on the reserves. Uncommitted messages have
// drawn on that of the vhost already. Drawing again could take all of it at once.
func (c *Client) CommitDraws() bool {
	prepaid := c.uncommitted.prepaid
	c.uncommitted.prepaid = false
	return c.onPrefixReserve.Load() || c.UsedReserve() && !prepaid
}

// ReleaseUncommitted undoes HoldUncommitted at a rollback.
func (c *Client) ReleaseUncommitted(size TransactionSize) {
	c.refundReserve(size.Stored)
	c.release(size)
}

func (c *Client) release(size TransactionSize) {
	if size == (TransactionSize{}) {
		return
	}
	all := &c.owners[0].memory.transactions
	all.stored.Add(&c.uncommitted.stored, -size.Stored, 0, nil)
	all.memory.Add(&c.uncommitted.memory, -size.Memory, 0, nil)
	c.owners[0].meterTransactions()
}

// CloseTransactions releases all uncommitted messages of a connection that has ended.
func (c *Client) CloseTransactions() {
	all := &c.owners[0].memory.transactions
	c.refundReserve(c.uncommitted.stored.Bytes())
	all.stored.Remove(&c.uncommitted.stored)
	all.memory.Remove(&c.uncommitted.memory)
	c.owners[0].meterTransactions()
}

// Uncommitted returns the size of the connection's open transactions. Any goroutine may call it.
func (c *Client) Uncommitted() TransactionSize {
	return TransactionSize{Stored: c.uncommitted.stored.Bytes(), Memory: c.uncommitted.memory.Bytes()}
}

// meterTransactions brings the space of the whole vhost up to date. It spares the reserve, for which
// HoldUncommitted accounts. o.mu must not be held.
func (o *Owner) meterTransactions() {
	if o.current().whole == nil {
		return
	}
	all := &o.memory.transactions
	all.mu.Lock()
	defer all.mu.Unlock()
	if whole := o.current().whole; whole != all.space {
		all.space, all.counted = whole, 0
	}
	if change := all.stored.Used() - all.counted; change != 0 && all.space != nil {
		all.counted += change
		all.space.update(change, 0)
	}
}

// mayContinueTransaction reports whether the client has uncommitted messages, and s is full only because
// of open transactions. Any goroutine may call it, without Owner.mu.
func (c *Client) mayContinueTransaction(s *Space) bool {
	if c.uncommitted.memory.Bytes() == 0 {
		return false
	}
	all := &s.owner.memory.transactions
	all.mu.Lock()
	defer all.mu.Unlock()
	return s == all.space && s.used.Load()-all.counted < s.limit.Load()
}
