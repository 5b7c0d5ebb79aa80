package kafkagroup

import (
	"runtime"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/session/kafka/internal/offsetlog"
)

// This file keeps the log of the virtual topic __consumer_offsets, while clients read it. Unexported
// methods require Coordinator.mu, except expireLog.

// OffsetsTopic has one partition and no stream. An Offset in it has none either.
var OffsetsTopic = Topic{Name: "__consumer_offsets"}

const (
	// logExpiry is how long a log outlasts its last read.
	logExpiry = time.Hour
	// logReserve is the number of offsets that one record reserves.
	logReserve = 1 << 28
	// offsetsPerLock bounds the time for which a walk over all offsets holds up commits.
	offsetsPerLock = 256

	// kindLog needs no data format, because earlier releases skip the record.
	kindLog = "kafka.offsets_topic"
)

// storedLog is all that outlasts a log. The next one starts above the positions of all readers, which
// therefore get the whole state again.
type storedLog struct {
	Reserved int64 `json:"reserved"` // no client has seen a higher offset
	InUse    bool  `json:"in_use"`
}

// offsetsTopic is guarded by Coordinator.mu.
type offsetsTopic struct {
	reading sync.Mutex // taken first; keeps other readers from a log that is being filled

	stored storedLog
	record broker.RecordID

	log       *offsetlog.Log // nil without readers
	filled    bool
	logged    map[offsetlog.Key]bool // by commits until it is filled, which must not repeat them
	readAt    time.Time
	deletions uint64 // of streams, as of the last read
	// A reader logs the members of these groups. Doing so at each member's change would take
	// quadratic time.
	regrouped map[*group]struct{}
}

// ListsOffsetsTopic reports whether the topic has readers. Without them, it stays out of the list of all
// topics, so that no exporter or subscription by pattern starts to read it.
func (c *Coordinator) ListsOffsetsTopic() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.topic.log != nil
}

// ReadLog brings the log up to date and passes it to read, which must not keep it. It must not run on
// an event loop. No client may see the results before broker.State.Settled.
func (c *Coordinator) ReadLog(read func(*offsetlog.Log)) (ok bool) {
	t := &c.topic
	t.reading.Lock()
	defer t.reading.Unlock()
	c.mu.Lock()
	defer c.mu.Unlock()
	if t.log == nil {
		c.startLog()
	}
	t.readAt = time.Now()
	c.refreshLog()
	if _, end := t.log.Range(); end > t.stored.Reserved || !t.stored.InUse {
		stored := c.storeLog(storedLog{Reserved: end + logReserve, InUse: true})
		if !stored {
			return false
		}
	}
	read(t.log)
	if len(t.regrouped) > 0 { // while the lock was released
		t.log.Wake()
	}
	return true
}

// startLog also uses the time in µs, because a broker without a journal has no reservation, and a
// restored backup has an old one.
func (c *Coordinator) startLog() {
	t := &c.topic
	t.log = offsetlog.New(max(t.stored.Reserved, c.hub.broker.Now()*1000))
	t.filled = false
	t.logged = map[offsetlog.Key]bool{}
	t.readAt = time.Now()
	t.regrouped = map[*group]struct{}{}
}

// refreshLog releases the lock at times. Changes log themselves meanwhile, and a loop over a map skips
// deleted entries, so the last record of each key is current.
func (c *Coordinator) refreshLog() {
	c.unpark()
	t := &c.topic
	if deletions := c.state.StreamDeletions(); !t.filled || deletions != t.deletions {
		t.deletions = deletions
		for _, g := range c.groups {
			g.refreshLog(!t.filled)
			c.yield()
		}
		t.filled = true
		t.logged = nil
	}
	for g := range t.regrouped {
		delete(t.regrouped, g)
		g.logMembers()
		c.yield()
	}
}

// refreshLog retires the offsets of deleted streams, whose tombstones would otherwise wait for a sweep.
func (g *group) refreshLog(fill bool) {
	if fill {
		g.membersChanged()
	}
	visited := 0
	for p, o := range g.offsets {
		if o.void() {
			g.retireOffset(p)
		} else if fill && !g.c.topic.logged[g.logKey(p)] {
			g.appendOffset(p, o, g.lastUsed)
		}
		visited++
		if visited%offsetsPerLock == 0 {
			g.c.yield()
		}
		if g.c.groups[g.id] != g {
			return
		}
	}
}

func (c *Coordinator) yield() {
	c.mu.Unlock()
	runtime.Gosched()
	c.mu.Lock()
}

func (g *group) logKey(p Partition) offsetlog.Key {
	return offsetlog.Key{Group: g.id, Topic: p.Topic, Partition: p.Index}
}

func (g *group) logOffset(p Partition, o *offset, committedAt int64) {
	t := &g.c.topic
	if t.log == nil {
		return
	}
	if !t.filled {
		t.logged[g.logKey(p)] = true
	}
	g.appendOffset(p, o, committedAt)
}

func (g *group) appendOffset(p Partition, o *offset, committedAt int64) {
	g.c.topic.log.Append(offsetlog.Commit(g.logKey(p), o.streamID, o.next, o.metadata, committedAt), g.c.hub.broker.Now())
}

func (g *group) logTombstone(p Partition) {
	if log := g.c.topic.log; log != nil {
		log.Append(&offsetlog.Record{Key: g.logKey(p)}, g.c.hub.broker.Now())
	}
}

func (g *group) logRemoval() {
	if g.c.topic.log == nil {
		return
	}
	for p := range g.offsets {
		g.logTombstone(p)
	}
	g.logTombstone(Partition{})
	delete(g.c.topic.regrouped, g)
}

func (g *group) membersChanged() {
	if t := &g.c.topic; t.log != nil {
		t.regrouped[g] = struct{}{}
		t.log.Wake()
	}
}

// logMembers skips a group that never had members, and a classic rebalance, whose end is a change.
func (g *group) logMembers() {
	if g.protocolType == "" || g.state == Preparing || g.state == Completing {
		return
	}
	view := g.view()
	v := kmsg.GroupMetadataValue{
		ProtocolType: view.ProtocolType, Generation: view.Generation, Protocol: nullable(view.Protocol),
		CurrentStateTimestamp: g.lastUsed,
	}
	if g.leader != nil {
		v.Leader = &g.leader.ID
	}
	for _, m := range view.Members {
		subscription, _ := m.Metadata(view.Protocol)
		v.Members = append(v.Members, kmsg.GroupMetadataValueMember{
			MemberID: m.ID, InstanceID: m.InstanceID, ClientID: m.ClientID, ClientHost: "/" + m.Host,
			RebalanceTimeoutMillis: m.RebalanceMillis, SessionTimeoutMillis: m.SessionMillis,
			Subscription: subscription, Assignment: m.Assignment,
		})
	}
	g.c.topic.log.Append(offsetlog.Members(g.id, &v), g.c.hub.broker.Now())
}

func (c *Coordinator) storeLog(next storedLog) bool {
	id, e := c.state.Update(encodeRecord(record{Kind: kindLog, Log: &next}), c.topic.record)
	if e != nil {
		c.hub.log.Warn("cannot store the position of "+OffsetsTopic.Name, "vhost", c.vhost, "error", e)
		return false
	}
	c.topic.stored = next
	c.topic.record = id
	return true
}

func (c *Coordinator) restoreLog(stored storedLog, id broker.RecordID) {
	c.forget(c.topic.record) // if damage has lost its deletion
	c.topic.stored = stored
	c.topic.record = id
}

// expireLog frees a log that has no readers.
func (c *Coordinator) expireLog() {
	t := &c.topic
	t.reading.Lock()
	defer t.reading.Unlock()
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed || t.log == nil || time.Since(t.readAt) < logExpiry {
		return
	}
	c.storeLog(storedLog{Reserved: t.stored.Reserved}) // after a failure, the old record is still valid
	t.log = nil
	t.logged = nil
	t.regrouped = nil
}
