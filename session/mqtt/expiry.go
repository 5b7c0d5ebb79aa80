package mqtt

import (
	"errors"
	"runtime"
	"slices"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/internal/monotonic"
)

// A session with more records or shared subscriptions than this ends in the background.
const (
	discardRecords = 512
	discardShares  = 8 // leaving one may delete a queue
)

// retryDelay is the time in ms after which a postponed will or cleanup is tried again.
const retryDelay = 1000

// sweep applies the deadlines that have passed, and schedules the next ones.
func (v *vhost) sweep() {
	v.hub.mu.Lock()
	orphans := v.orphans
	v.orphans = nil
	v.hub.mu.Unlock()
	for _, s := range orphans {
		v.expireOrphan(s)
		runtime.Gosched()
	}
	now := v.hub.broker.Now()
	for v.expireNext(now) {
		runtime.Gosched() // otherwise this goroutine takes the lock again before a waiter wakes
	}
	for !v.hub.broker.ExpiryDisabled() && v.expireRetained(now) {
		runtime.Gosched()
	}
}

// expiryTime returns the time up to which retained messages have expired, in Unix ms.
func (h *Hub) expiryTime() int64 {
	if h.broker.ExpiryDisabled() {
		return 0
	}
	return h.broker.Now()
}

// watchQueue makes a sweep end the session if its queue is deleted or already missing.
func (v *vhost) watchQueue(c *broker.Conn, s *sessionState) {
	deleted := func() { // the deleting goroutine may hold v.mu
		v.hub.mu.Lock()
		defer v.hub.mu.Unlock()
		v.orphans = append(v.orphans, s)
		v.hub.setTimer(monotonic.Millis())
	}
	s.stopWatching()
	var missing *broker.Error
	if s.unwatch, missing = c.WatchQueue(s.queue, deleted); missing != nil {
		deleted()
	}
}

func (s *sessionState) stopWatching() {
	if s.unwatch != nil {
		s.unwatch()
		s.unwatch = nil
	}
}

// queueDeleted reports whether an operator has ended a session by deleting its queue.
func (v *vhost) queueDeleted(s *sessionState) bool {
	return s.subscriptions.usesOwnQueue() && !v.hasQueue(s.queue)
}

// expireOrphan skips a connected session, which expires when its cancelled client has left.
func (v *vhost) expireOrphan(s *sessionState) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.session(s.id) == s && s.owner == nil && !s.ending {
		v.retryAfter(s, v.expire(s))
	}
}

// expireNext reports whether the deadline of a session had passed.
func (v *vhost) expireNext(now int64) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	first := v.deadlines.first()
	if !first.due(now) {
		v.hub.schedule(first.at)
		return false
	}
	s := v.session(first.key)
	v.retryAfter(s, v.expire(s))
	return true
}

// setDeadline replaces the deadline of a session. v.mu must be held, as for the next methods.
func (v *vhost) setDeadline(s *sessionState, at int64) {
	v.deadlines.remove(s.deadline, s.id)
	v.deadlines.add(at, s.id)
	s.deadline = at
	v.hub.schedule(at)
}

// retryAfter postpones the cleanup of a session if err is not nil.
func (v *vhost) retryAfter(s *sessionState, err error) {
	if err == nil {
		return
	}
	v.hub.opt.Log.Debug("MQTT session cleanup postponed", "client_id", s.shortID, "vhost", v.name, "reason", err)
	if v.session(s.id) == s && !s.ending {
		v.setDeadline(s, v.hub.broker.Now()+retryDelay)
	}
}

// expire applies the deadlines of a session that has no owner, and schedules the next one.
func (v *vhost) expire(s *sessionState) (err error) {
	at := v.hub.broker.Now()
	kept := s.expiry > 0 && v.hub.broker.ExpiryDisabled() // 0 ends a session with its connection
	if s.expiresAt() <= at && !kept || v.queueDeleted(s) {
		return v.discard(s)
	}
	if s.will != nil && s.dueAt() <= at {
		err = errors.Join(v.publishOfflineWill(s), v.save(s))
	}
	switch {
	case err != nil:
	case kept && s.will == nil:
		v.setDeadline(s, 0)
	default:
		v.setDeadline(s, s.dueAt())
	}
	return err
}

// discard ends a session that has no owner. A large one remains with ending set for a while.
func (v *vhost) discard(s *sessionState) error {
	if err := v.publishOfflineWill(s); err != nil {
		return err
	}
	s.stopWatching()
	if s.subscriptions.shared > discardShares || s.persistent && s.recordCount() > discardRecords {
		return v.beginDiscard(s)
	}
	if err := v.deleteStored(s); err != nil {
		return err
	}
	for queue := range s.subscriptions.sharedQueues() {
		v.leaveShare(queue, 1)
	}
	v.remove(s)
	return nil
}

// beginDiscard stores the session as expired first. Its records are not deleted atomically, and
// after a crash the remaining ones must not resume it.
func (v *vhost) beginDiscard(s *sessionState) error {
	s.expiry = 0
	if err := v.save(s); err != nil {
		return err
	}
	if !v.hub.inBackground(func() { v.finishDiscard(s) }) {
		return broker.ErrShutdown
	}
	s.ending = true
	v.setDeadline(s, 0)
	return nil
}

// finishDiscard runs without v.mu. Nothing changes a session that is ending.
func (v *vhost) finishDiscard(s *sessionState) {
	err := v.deleteStored(s)
	if err == nil {
		for queue := range s.subscriptions.sharedQueues() {
			v.mu.Lock()
			v.leaveShare(queue, 1)
			v.mu.Unlock()
			runtime.Gosched()
		}
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	s.ending = false
	if err == nil {
		v.remove(s)
	}
	v.retryAfter(s, err)
	s.wakeWaiting(err)
}

// deleteStored deletes the messages, bindings and records of a session.
func (v *vhost) deleteStored(s *sessionState) error {
	if err := v.releaseSessionQueue(s); err != nil || !s.persistent {
		return err
	}
	for batch := range slices.Chunk(s.records(), discardRecords) {
		v.forget(batch...)
		if len(batch) == discardRecords {
			runtime.Gosched()
		}
	}
	return nil
}
