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
		case defined && q.stream == nil:
			return fmt.Errorf("%w: %s has stream segments, but its x-queue-type is not stream", ErrDefinitions, queueName(q.name, q.vhost))
		case (!defined || r.omitted[l.ID]) && l.Stats().Next == 0:
			l.Delete(0)
			continue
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
		r.streamDamage = append(r.streamDamage, journal.Damage{File: d.File, Offset: d.Offset, Bytes: d.Bytes, Reason: "corrupt stream chunk"})
	}
	for _, file := range found.Missing {
		r.streamDamage = append(r.streamDamage, journal.Damage{File: file, Reason: "the stream segment before this one is missing"})
	}
}
