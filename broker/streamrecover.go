package broker

import (
	"fmt"

	"github.com/firemq/firemq/broker/internal/stream"
	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/journal"
)

// recoverStreams matches the segment files with the replayed topology, and changes no file. As with
// journal records, files are given up only if the deletion of their stream is proven.
func (r *recovery) recoverStreams(verifyAll bool) error {
	if err := r.b.streams.Scan(); err != nil {
		return err
	}
	for _, d := range r.replay.Damaged {
		r.b.streams.JournalDamaged(d.Pos)
	}
	start := &r.b.opt.Start
	for _, l := range r.b.streams.Logs() {
		q := r.queues[l.ID]
		r.b.topo.nextID = max(r.b.topo.nextID, l.ID+1)
		if q == nil && (r.deleted[l.ID] || l.ID < start.NextQueueID && !start.Unverified) {
			l.Delete(0)
			continue
		}
		found, err := l.Recover(verifyAll)
		if err != nil {
			return err
		}
		switch defined := q != nil && !r.unknown[l.ID]; {
		case (!defined || !q.IsStream() || r.omitted[l.ID]) && l.Gaps().Count(0, l.Stats().Next) == found.Skipped:
			l.Delete(0) // it never had a message
			continue
		case defined && !q.IsStream():
			return fmt.Errorf("%w: %s has stream segments, but its x-queue-type is not stream", ErrDefinitions, queueName(q.name, q.vhost))
		case !defined:
			r.drop(q)
			if err := r.restoreOmitted(streamDefinition(l.ID, found.Definition)); err != nil {
				return err
			}
			q = r.queues[l.ID]
		}
		r.reportStream(q.Queue, &found)
	}
	return nil
}

func streamDefinition(id uint64, stored []byte) QueueDef {
	if c, err := decodeChange(stored); err == nil && c.Queue != nil && c.Queue.ID == id {
		return *c.Queue
	}
	return QueueDef{
		VHost: "/", Name: fmt.Sprintf("recovered-stream.%d", id), ID: id,
		Args: table.Table{{Name: "x-queue-type", Value: table.StringValue("stream")}},
	}
}

func (r *recovery) reportStream(q *Queue, found *stream.Recovery) {
	if r.omitted[q.id] {
		delete(r.omitted, q.id)
		r.notices = append(r.notices, queueName(q.name, q.vhost)+
			" is missing from the definitions and was restored because it has stream segments")
	}
	for _, d := range found.Damaged {
		r.b.log.Error("stream: damage", "queue", q.name, "vhost", q.vhost,
			"file", d.File, "offset", d.Offset, "bytes", d.Bytes, "reason", d.Reason)
		r.streamDamage = append(r.streamDamage, journal.Damage{File: d.File, Offset: d.Offset, Bytes: d.Bytes, Reason: d.Reason})
	}
	if found.Skipped > 0 {
		r.b.log.Warn("stream skips offsets, because the damaged part of the journal may have used them",
			"queue", q.name, "vhost", q.vhost, "next_offset", q.stream.Log.Stats().Next)
	}
}
