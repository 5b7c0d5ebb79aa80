package journal

import "time"

// maxDeferral is how long deferred records wait for a commit that they can join. It bounds the
// extra acknowledged messages that a crash redelivers.
const maxDeferral = 5 * time.Millisecond

// deferral is the state of UnlockDeferred. Journal.mu guards it.
type deferral struct {
	urgent  bool // the batch has a record that must be committed at once
	holding bool // the batch has only deferred records
	armed   bool
	timer   *time.Timer
}

// UnlockDeferred is Unlock for records that no client waits for, such as acks. They join the next
// commit, or start one after maxDeferral. Without this, a message at a low rate costs two syncs,
// and the next publish waits behind the second.
func (j *Journal) UnlockDeferred() {
	d := &j.deferral
	if d.urgent || len(j.batch) != 1 || j.o.NoSync || j.o.manual {
		j.Unlock()
		return
	}
	j.appended.Store(j.total)
	// A commit does not stop the timer, because rearming it per message would wake another thread.
	if d.timer == nil {
		d.timer = time.AfterFunc(maxDeferral, j.commitDeferred)
	} else if !d.armed {
		d.timer.Reset(maxDeferral)
	}
	d.holding, d.armed = true, true
	j.mu.Unlock()
}

func (j *Journal) commitDeferred() {
	j.Lock()
	j.deferral.armed = false
	j.Unlock()
}
