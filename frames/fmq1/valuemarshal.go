package fmq1

import "github.com/tinylib/msgp/msgp"

// These methods are not generated, because msgp gives a struct of this size pointer receivers and
// the released API has value receivers.
var _, _, _ msgp.MarshalSizer = Auth{}, Get{}, Cancelled{}

// appendKey adds a key to the fixmap that starts at b[at].
func appendKey(b []byte, at int, name string) []byte {
	b[at]++
	return msgp.AppendString(b, name)
}

// MarshalMsg implements msgp.Marshaler.
func (z Auth) MarshalMsg(b []byte) ([]byte, error) {
	at := len(b)
	b = msgp.AppendMapHeader(b, 0)
	if z.Mech != "" {
		b = msgp.AppendString(appendKey(b, at, "mech"), z.Mech)
	}
	if z.User != "" {
		b = msgp.AppendString(appendKey(b, at, "user"), z.User)
	}
	if z.Pass != "" {
		b = msgp.AppendString(appendKey(b, at, "pass"), z.Pass)
	}
	if z.Data != "" {
		b = msgp.AppendString(appendKey(b, at, "data"), z.Data)
	}
	return b, nil
}

// Msgsize returns an upper bound of the encoded size.
func (z Auth) Msgsize() int {
	const keys = len("\x84\xa4mech\xa4user\xa4pass\xa4data")
	return keys + 4*msgp.StringPrefixSize + len(z.Mech) + len(z.User) + len(z.Pass) + len(z.Data)
}

// MarshalMsg implements msgp.Marshaler.
func (z Get) MarshalMsg(b []byte) ([]byte, error) {
	at := len(b)
	b = msgp.AppendMapHeader(b, 0)
	if z.RID != 0 {
		b = msgp.AppendUint64(appendKey(b, at, "rid"), z.RID)
	}
	if z.Queue != "" {
		b = msgp.AppendString(appendKey(b, at, "queue"), z.Queue)
	}
	if z.NoAck {
		b = msgp.AppendBool(appendKey(b, at, "no_ack"), true)
	}
	if z.Peek != "" {
		b = msgp.AppendString(appendKey(b, at, "peek"), z.Peek)
	}
	if z.Cursor != "" {
		b = msgp.AppendString(appendKey(b, at, "cursor"), z.Cursor)
	}
	if z.State != "" {
		b = msgp.AppendString(appendKey(b, at, "state"), z.State)
	}
	if z.Count != 0 {
		b = msgp.AppendUint32(appendKey(b, at, "count"), z.Count)
	}
	return b, nil
}

// Msgsize returns an upper bound of the encoded size.
func (z Get) Msgsize() int {
	const keys = len("\x87\xa3rid\xa5queue\xa6no_ack\xa4peek\xa6cursor\xa5state\xa5count")
	return keys + msgp.Uint64Size + msgp.Uint32Size + msgp.BoolSize + 4*msgp.StringPrefixSize +
		len(z.Queue) + len(z.Peek) + len(z.Cursor) + len(z.State)
}

// MarshalMsg implements msgp.Marshaler.
func (z Cancelled) MarshalMsg(b []byte) ([]byte, error) {
	at := len(b)
	b = msgp.AppendMapHeader(b, 0)
	if z.Sub != 0 {
		b = msgp.AppendUint64(appendKey(b, at, "sub"), z.Sub)
	}
	if z.Code != 0 {
		b = msgp.AppendUint16(appendKey(b, at, "code"), z.Code)
	}
	if z.Msg != "" {
		b = msgp.AppendString(appendKey(b, at, "msg"), z.Msg)
	}
	if z.Requeued {
		b = msgp.AppendBool(appendKey(b, at, "requeued"), true)
	}
	return b, nil
}

// Msgsize returns an upper bound of the encoded size.
func (z Cancelled) Msgsize() int {
	const keys = len("\x84\xa3sub\xa4code\xa3msg\xa8requeued")
	return keys + msgp.Uint64Size + msgp.Uint16Size + msgp.BoolSize + msgp.StringPrefixSize + len(z.Msg)
}
