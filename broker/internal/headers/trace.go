package headers

import (
	"encoding/hex"
	"math"

	"github.com/firemq/firemq/frames/table"
)

// ParseTraceParent reads version 00 of a traceparent, and of a later one what that has in common with it:
// 00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01.
func ParseTraceParent(s string) (trace [16]byte, parent [8]byte, sampled, ok bool) {
	var version, flags [1]byte
	switch {
	case len(s) < 55 || s[2] != '-' || s[35] != '-' || s[52] != '-',
		!unhex(version[:], s[:2]) || !unhex(trace[:], s[3:35]) || !unhex(parent[:], s[36:52]) || !unhex(flags[:], s[53:55]),
		version[0] == 0xff || trace == [16]byte{} || parent == [8]byte{},
		len(s) > 55 && (version[0] == 0 || s[55] != '-'):
		return [16]byte{}, [8]byte{}, false, false
	}
	return trace, parent, flags[0]&1 != 0, true
}

// unhex reads lower-case hexadecimal digits, the only ones that are allowed.
func unhex(dst []byte, s string) bool {
	for i := range dst {
		hi, lo := digit(s[2*i]), digit(s[2*i+1])
		if hi|lo > 15 {
			return false
		}
		dst[i] = hi<<4 | lo
	}
	return true
}

func digit(c byte) byte {
	switch {
	case '0' <= c && c <= '9':
		return c - '0'
	case 'a' <= c && c <= 'f':
		return c - 'a' + 10
	}
	return 255
}

// AppendTraceParent appends the traceparent header of a sampled span.
func AppendTraceParent(dst []byte, trace [16]byte, parent [8]byte) []byte {
	dst = hex.AppendEncode(append(dst, "00-"...), trace[:])
	dst = hex.AppendEncode(append(dst, '-'), parent[:])
	return append(dst, "-01"...)
}

// TraceProperties are the properties that a message has, as RabbitMQ lists them: the last one first, and
// numbers as signed integers of 32 bits, unless one does not fit.
func TraceProperties(p *table.Properties) table.Table {
	var out table.Table
	text := func(bit table.Present, name, s string) {
		if p.Has&bit != 0 {
			out = append(out, table.Field{Name: name, Value: table.StringValue(s)})
		}
	}
	number := func(bit table.Present, name string, n uint64) {
		if p.Has&bit == 0 {
			return
		}
		v := table.IntValue(int64(n))
		if n <= math.MaxInt32 {
			v = table.Int32Value(int32(n))
		}
		out = append(out, table.Field{Name: name, Value: v})
	}
	text(table.HasClusterID, "cluster_id", p.ClusterID)
	text(table.HasAppID, "app_id", p.AppID)
	text(table.HasUserID, "user_id", p.UserID)
	text(table.HasType, "type", p.Type)
	number(table.HasTimestamp, "timestamp", p.Timestamp)
	text(table.HasMessageID, "message_id", p.MessageID)
	text(table.HasExpiration, "expiration", p.Expiration)
	text(table.HasReplyTo, "reply_to", p.ReplyTo)
	text(table.HasCorrelationID, "correlation_id", p.CorrelationID)
	number(table.HasPriority, "priority", uint64(p.Priority))
	number(table.HasDeliveryMode, "delivery_mode", uint64(p.DeliveryMode))
	if p.Has&table.HasHeaders != 0 {
		out = append(out, table.Field{Name: "headers", Value: table.TableValue(p.Headers)})
	}
	text(table.HasContentEncoding, "content_encoding", p.ContentEncoding)
	text(table.HasContentType, "content_type", p.ContentType)
	return out
}
