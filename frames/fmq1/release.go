package fmq1

import "github.com/tinylib/msgp/msgp"

// A server lists each of these capabilities if the client does.
const (
	// CapRelease is the capability of Settle.Unseen, Cancelled.Requeued and AppendRelease.
	CapRelease = "release"
	// CapFlowPermits is the capability of Flow.UpTo.
	CapFlowPermits = "flow-permits"
	// CapStreamID is the capability of OK.StreamID and Subscribe.StreamID.
	CapStreamID = "stream-id"
	// CapUTF8 makes the server escape the bytes of a str that are not UTF-8.
	CapUTF8 = "utf8"
)

// MaxPermitted is the largest frame, with its length, that Flow.UpTo permits.
const MaxPermitted = 128 << 10

// MaxHeld is the number of tags that AppendRelease can list within MaxHeader.
const MaxHeld = 10_000

// AppendRelease appends a client's close frame that names the unsettled deliveries which the
// application has received. The server requeues all others without counting a delivery.
func AppendRelease(dst []byte, held []uint64) []byte {
	if len(held) > MaxHeld {
		return Append(dst, OpClose, &Close{Code: ReplySuccess, Msg: "bye"})
	}
	start := len(dst)
	dst = msgp.AppendMapHeader(Begin(dst, OpClose), 4)
	dst = msgp.AppendUint16(msgp.AppendString(dst, "code"), ReplySuccess)
	dst = msgp.AppendString(msgp.AppendString(dst, "msg"), "bye")
	dst = msgp.AppendBool(msgp.AppendString(dst, "release"), true)
	dst = msgp.AppendArrayHeader(msgp.AppendString(dst, "held"), uint32(len(held)))
	for _, tag := range held {
		dst = msgp.AppendUint64(dst, tag)
	}
	return End(dst, start, 0)
}

// DecodeRelease reads the header of a close frame. ok is false for an ordinary or malformed one.
func DecodeRelease(header []byte) (held []uint64, ok bool) {
	if len(header) > MaxHeader {
		return nil, false
	}
	fields, err := DecodeTable(header)
	if err != nil {
		return nil, false
	}
	release, _ := fields.Get("release")
	if set, _ := release.AsBool(); !set {
		return nil, false
	}
	tags, _ := fields.Get("held")
	for _, tag := range tags.List {
		held = append(held, tag.Num)
	}
	return held, true
}
