package streams

import (
	"math"

	"github.com/firemq/firemq/broker/internal/stream"
	"github.com/firemq/firemq/broker/internal/transcode"
	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/broker/policy"
	"github.com/firemq/firemq/frames/table"
)

// Selection says which messages a consumer receives, and in which form.
type Selection struct {
	Start   stream.Start
	Name    string                      // under which it stores offsets; may be empty
	Filters map[string]bool             // nil: all messages; the key "" stands for those without a value
	Match   func(*message.Message) bool // may be nil

	Chunks     bool // it takes whole chunks instead of messages
	OwnOffsets bool // its protocol carries offsets, so messages need no header for them
}

// Select reads the arguments of a consumer into k. It returns the first invalid argument and a
// description of its valid values.
func (s *Stream) Select(k *Selection, args table.Table, now int64) (key, want string) {
	var filters []string
	var unfiltered, ok bool
	for _, f := range args {
		switch v := f.Value; f.Name {
		case transcode.OffsetHeader:
			k.Start, ok = parseStart(v, now)
			if !ok {
				return f.Name, "first, last, next, an offset, a timestamp or an age such as 1h"
			}
		case "x-stream-filter":
			if v.Kind != table.Array {
				v = table.ArrayValue(v)
			}
			for _, value := range v.List {
				if value.Kind != table.String {
					return f.Name, "a string or an array of strings"
				}
				filters = append(filters, value.Str)
			}
		case "x-stream-match-unfiltered":
			unfiltered, ok = v.AsBool()
			if !ok {
				return f.Name, "a boolean"
			}
		case "x-stream-consumer-name":
			k.Name, ok = v.AsString()
			if !ok || k.Name == "" || len(k.Name) > message.MaxName {
				return f.Name, "a string of 1 to 255 bytes"
			}
		case "x-priority":
			if v.Num != 0 {
				return f.Name, "no priority, because every consumer of a stream receives every message"
			}
		}
	}
	if stored, ok := s.Log.Tracked(stream.Key{Tag: stream.Offset, Name: k.Name}); ok {
		k.Start = stream.Start{Origin: stream.FromOffset, Value: min(stored, math.MaxInt64) + 1}
	}
	k.Filters = FilterSet(filters, unfiltered)
	return "", ""
}

var namedOrigins = map[string]stream.Origin{"first": stream.FromFirst, "last": stream.FromLast, "next": stream.FromNext}

func parseStart(v table.Value, now int64) (stream.Start, bool) {
	switch v.Kind {
	case table.String, table.Bytes:
		if age, ok := policy.ParseAge(v.Str); ok {
			return stream.Start{Origin: stream.FromTime, Value: uint64(max(now-age, 0))}, true
		}
		origin, ok := namedOrigins[v.Str]
		return stream.Start{Origin: origin}, ok
	case table.Time:
		return stream.Start{Origin: stream.FromTime, Value: uint64(min(max(int64(v.Num), 0), math.MaxInt64/1000) * 1000)}, true
	case table.Nested:
		ts, _ := v.Table.Get("ts")
		ms, ok := ts.AsInt()
		return stream.Start{Origin: stream.FromTime, Value: uint64(max(ms, 0))}, ok
	}
	offset, ok := v.AsInt()
	return stream.Start{Origin: stream.FromOffset, Value: uint64(max(offset, 0))}, ok
}

// FilterSet returns the value of Selection.Filters.
func FilterSet(values []string, unfiltered bool) map[string]bool {
	if len(values) == 0 {
		return nil
	}
	set := map[string]bool{"": unfiltered}
	for _, v := range values {
		set[v] = true
	}
	return set
}
