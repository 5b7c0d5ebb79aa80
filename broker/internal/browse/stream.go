package browse

import (
	"errors"
	"time"

	"github.com/firemq/firemq/broker/internal/base"
	"github.com/firemq/firemq/broker/internal/stream"
	"github.com/firemq/firemq/broker/internal/streams"
	"github.com/firemq/firemq/broker/internal/transcode"
	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/broker/queue"
)

// StreamPage is Page for a stream, which errors call name. It reads on the caller's goroutine.
func (b *Browser) StreamPage(s *streams.Stream, name string, req *Browse, each func(*Browsed) bool) (p Page, e *base.Error) {
	if req.From.Stage != StageStored && req.From != Before(StageReady) {
		return Page{Next: req.From}, base.Errorf(base.PreconditionFailed,
			"stream %s has only stored messages; omit the state, and use only cursors of this stream", name)
	}
	began := time.Now()
	inTime := func() bool { return req.Time <= 0 || time.Since(began) <= req.Time }
	var keys transcode.Keys
	keys.Reset(s.Source())
	extent, next, err := s.Browse(req.streamStart(), inTime, func(msg *message.Message, offset uint64, stored int64) bool {
		m := Browsed{Stage: StageStored, Seq: offset, Msg: msg, Size: len(msg.Body()), Since: stored}
		key, tombstone := keys.Of(msg)
		m.RecordKey, m.HasRecordKey, m.Tombstone = string(key), key != nil, tombstone
		p.Scanned++
		if req.Match == nil || req.Match.matches(b.Properties, &m) {
			p.Shown++
			more := each(&m)
			if !more || p.Shown == req.Limit {
				return false
			}
		}
		return p.Scanned != req.Scan && inTime()
	})
	p.Stream = &extent
	p.Next = Cursor{Stage: StageStored, place: queue.Place{Seq: next}}
	p.More = next < extent.Next
	if err == nil || p.Scanned > 0 { // the request for the next page reports the error
		return p, nil
	}
	if err == stream.ErrDeleted {
		return p, base.Errorf(base.NotFound, "%s is deleted", name)
	}
	if errors.Is(err, stream.ErrUnavailable) { // the cause names the bucket, which only administrators may see
		return p, base.Errorf(base.ResourceError,
			`cannot read the offloaded messages of stream %s from the bucket; retry, or see "firemq ctl bucket status"`, name)
	}
	return p, base.Errorf(base.ResourceError,
		"cannot read stream %s from disk; see the broker's log, check the disk and run firemq doctor", name)
}

func (req *Browse) streamStart() stream.Start {
	switch {
	case req.From.Stage == StageStored && req.From != Before(StageStored):
		return stream.Start{Origin: stream.FromOffset, Value: req.From.place.Seq}
	case req.Start == nil:
		return stream.Start{Origin: stream.FromFirst}
	case req.Start.Origin == stream.FromLast:
		return stream.Start{Origin: stream.FromLast, Value: uint64(req.Limit)}
	}
	return *req.Start
}
