package broker

import (
	"time"

	"github.com/firemq/firemq/broker/internal/streams"
	"github.com/firemq/firemq/broker/internal/transcode"
	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/broker/queue"
)

type (
	// StreamPage is the part of a Page that only a stream has.
	StreamPage = streams.Extent
	// StreamGap is a range of offsets that a page passed without finding their messages.
	StreamGap = streams.Gap
)

// browseStream reads one page on the caller's goroutine.
func (q *Queue) browseStream(a *Browse, each func(*Browsed) bool) (p Page, e *Error) {
	if a.From.Stage != StageStored && a.From != Before(StageReady) {
		return Page{Next: a.From}, refuse(PreconditionFailed,
			"stream %s has only stored messages; omit the state, and use only cursors of this stream", queueName(q.name, q.vhost))
	}
	began := time.Now()
	inTime := func() bool { return a.Time <= 0 || time.Since(began) <= a.Time }
	var keys transcode.Keys
	keys.Reset(q.stream.Source())
	extent, next, err := q.stream.Browse(a.streamStart(), inTime, func(msg *message.Message, offset uint64, stored int64) bool {
		m := Browsed{Stage: StageStored, Seq: offset, Msg: msg, Size: len(msg.Body()), Since: stored}
		key, tombstone := keys.Of(msg)
		m.RecordKey, m.HasRecordKey, m.Tombstone = string(key), key != nil, tombstone
		p.Scanned++
		if a.Match == nil || a.Match.matches(q.b, &m) {
			p.Shown++
			if !each(&m) || p.Shown == a.Limit {
				return false
			}
		}
		return p.Scanned != a.Scan && inTime()
	})
	p.Stream, p.Next, p.More = &extent, Cursor{StageStored, queue.Place{Seq: next}}, next < extent.Next
	if err == nil || p.Scanned > 0 { // the request for the next page reports the error
		return p, nil
	}
	return p, refuse(ResourceError,
		"cannot read stream %s from disk; see the broker's log, check the disk and run firemq doctor", queueName(q.name, q.vhost))
}

func (a *Browse) streamStart() StreamStart {
	switch {
	case a.From.Stage == StageStored && a.From != Before(StageStored):
		return StreamStart{Origin: FromOffset, Value: a.From.place.Seq}
	case a.Start == nil:
		return StreamStart{Origin: FromFirst}
	case a.Start.Origin == FromLast:
		return StreamStart{Origin: FromLast, Value: uint64(a.Limit)}
	}
	return *a.Start
}
