package journal

import (
	"time"

	"github.com/firemq/firemq/internal/procs"
)

// maxDeferral is how long deferred records wait for a commit that they can join. It bounds the
// extra acknowledged messages that a crash redelivers.
const maxDeferral = 5 * time.Millisecond

// deferral is the state of UnlockDeferred. Journal.mu guards it.
type deferral struct {
	urgent  bool // the batch has a record that must be committed at once
	holding bool // the batch has only deferred records
	armed   bool
	timer   *time.Timer
	// Times of procs.Now, valid while holding and armed respectively.
	deadline, fires time.Duration
}

// UnlockDeferred is Unlock for records that no client waits for, such as acks. They join the next
// commit, or start one after maxDeferral. Without this, a message at a low rate costs two syncs,
// and the next publish waits behind the second.
func (j *Journal) UnlockDeferred() { j.UnlockAged(0) }

// UnlockAged is UnlockDeferred for records that have already waited for a part of that time.
func (j *Journal) UnlockAged(age time.Duration) {
	d := &j.deferral
	if d.urgent || len(j.batch) != 1 || j.o.NoSync || j.o.manual {
		j.Unlock()
		return
	}
	j.appended.Store(j.total)
	now := procs.Now()
	if deadline := now + maxDeferral - age; !d.holding || deadline < d.deadline {
		d.holding, d.deadline = true, deadline
	}
	// A commit does not stop the timer, because rearming it per message would wake another thread.
	if !d.armed || d.deadline < d.fires {
		j.armDeferral(now)
	}
	j.mu.Unlock()
}

// armDeferral needs mu.
func (j *Journal) armDeferral(now time.Duration) {
	d := &j.deferral
	d.armed, d.fires = true, d.deadline
	if d.timer == nil {
		d.timer = time.AfterFunc(d.deadline-now, j.commitDeferred)
	} else {
		d.timer.Reset(d.deadline - now)
	}
}

func (j *Journal) commitDeferred() {
	d := &j.deferral
	j.Lock()
	d.armed = false
	if now := procs.Now(); d.holding && now < d.deadline {
		// The timer was set for records that have been committed since.
		j.armDeferral(now)
		j.mu.Unlock()
		return
	}
	j.Unlock()
}
