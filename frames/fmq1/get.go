package fmq1

import "github.com/tinylib/msgp/msgp"

// These methods are not generated, because msgp gives a struct of this size pointer receivers and
// the released API has value receivers.

// MarshalMsg implements msgp.Marshaler.
func (z Get) MarshalMsg(b []byte) ([]byte, error) {
	at := len(b)
	b = append(b, 0x80) // an empty fixmap; key raises its length
	key := func(name string) []byte {
		b[at]++
		return msgp.AppendString(b, name)
	}
	if z.RID != 0 {
		b = msgp.AppendUint64(key("rid"), z.RID)
	}
	if z.Queue != "" {
		b = msgp.AppendString(key("queue"), z.Queue)
	}
	if z.NoAck {
		b = msgp.AppendBool(key("no_ack"), true)
	}
	if z.Peek != "" {
		b = msgp.AppendString(key("peek"), z.Peek)
	}
	if z.Cursor != "" {
		b = msgp.AppendString(key("cursor"), z.Cursor)
	}
	return b, nil
}

// Msgsize returns an upper bound of the encoded size.
func (z Get) Msgsize() int {
	const keys = len("\x85\xa3rid\xa5queue\xa6no_ack\xa4peek\xa6cursor")
	return keys + msgp.Uint64Size + msgp.BoolSize + 3*msgp.StringPrefixSize +
		len(z.Queue) + len(z.Peek) + len(z.Cursor)
}
