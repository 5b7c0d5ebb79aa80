package offsetlog

import (
	"math"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/firemq/firemq/internal/frames/kafka"
)

// The version of a key tells its type. Values have the last version without tagged fields, because
// monitors decode them with code of their own, and not all know the next.
const (
	offsetKeyVersion = 1
	groupKeyVersion  = 2
	valueVersion     = 3
)

// Key names a group's offset, or without a topic the group itself.
type Key struct {
	Group, Topic string
	Partition    int32
}

// Record is an entry of a log.
type Record struct {
	Key
	Value  []byte // nil in a tombstone
	Stream uint64 // the ID of the stream to which a committed offset belongs

	Offset, Time int64 // set by Log.Append
}

// Commit returns the record of a committed offset. time is in Unix ms.
func Commit(key Key, stream uint64, offset int64, metadata string, time int64) *Record {
	const fixedBytes = 24
	v := kmsg.OffsetCommitValue{Version: valueVersion, Offset: offset, LeaderEpoch: -1, Metadata: metadata, CommitTimestamp: time}
	return &Record{Key: key, Stream: stream, Value: v.AppendTo(make([]byte, 0, fixedBytes+len(metadata)))}
}

// Members returns the record of a group. It changes v.
func Members(group string, v *kmsg.GroupMetadataValue) *Record {
	v.Version = valueVersion
	v.ProtocolType = *clip(&v.ProtocolType)
	v.Protocol = clip(v.Protocol)
	v.Leader = clip(v.Leader)
	for i := range v.Members {
		m := &v.Members[i]
		m.MemberID = *clip(&m.MemberID)
		m.InstanceID = clip(m.InstanceID)
	}
	return &Record{Key: Key{Group: group}, Value: v.AppendTo(nil)}
}

// clip keeps a record decodable. Requests can have longer strings than its 16-bit lengths allow.
func clip(s *string) *string {
	if s == nil || len(*s) <= math.MaxInt16 {
		return s
	}
	return new((*s)[:math.MaxInt16])
}

// memory is an estimate that also exceeds the size of a batch with only this record.
func (r *Record) memory() int { return 112 + len(r.Group) + len(r.Topic) + len(r.Value) }

func (k Key) appendTo(dst []byte) []byte {
	if k.Topic == "" {
		return (&kmsg.GroupMetadataKey{Version: groupKeyVersion, Group: k.Group}).AppendTo(dst)
	}
	return (&kmsg.OffsetCommitKey{Version: offsetKeyVersion, Group: k.Group, Topic: k.Topic, Partition: k.Partition}).AppendTo(dst)
}

// Page is a range of a log. Its reader may delete records that the client must not see.
type Page struct {
	Records    []*Record
	from, next int64
	time       int64
}

// Encode returns the batches that fit into room bytes, and the offset at which to continue. With
// atLeastOne, the first batch may be larger.
func (p Page) Encode(room int, atLeastOne bool) (batches []byte, next int64) {
	fits := func(size int) bool { return len(batches)+size <= room || atLeastOne && len(batches) == 0 }
	var batch kafka.Builder
	var key []byte
	next = p.from
	for rest := p.Records; len(rest) > 0; {
		first := rest[0]
		if !fits(first.memory()) {
			return batches, next
		}
		batch.Reset()
		next = first.Offset
		for _, r := range rest { // a batch has consecutive offsets and one time
			full := r != first && len(batches)+batch.Size()+r.memory() > room
			if full || r.Offset != next || r.Time != first.Time {
				break
			}
			key = r.appendTo(key[:0])
			batch.Record(key, r.Value)
			next++
		}
		batches = append(batches, batch.Finish(uint64(first.Offset), first.Time)...)
		rest = rest[next-first.Offset:]
	}
	if next == p.next || !fits(kafka.MarkerSize) {
		return batches, next
	}
	// Only a batch moves a client past hidden records, and clients skip a marker.
	return kafka.Marker{Commit: true}.AppendTo(batches, uint64(p.next-1), p.time), p.next
}
