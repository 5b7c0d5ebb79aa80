package fmq1

import (
	"testing"

	"github.com/tinylib/msgp/msgp"
)

func TestGetMarshalsByValue(t *testing.T) {
	for _, want := range []Get{{}, {RID: 1 << 40, Queue: "q", NoAck: true, Peek: "p", Cursor: "c", State: "held"}} {
		b, err := msgp.MarshalSizer(want).MarshalMsg([]byte{0})
		if err != nil || len(b)-1 > want.Msgsize() {
			t.Fatalf("%d bytes, estimated %d: %v", len(b)-1, want.Msgsize(), err)
		}
		var got Get
		if rest, err := got.UnmarshalMsg(b[1:]); err != nil || len(rest) > 0 || got != want {
			t.Errorf("got %+v, want %+v: %v", got, want, err)
		}
	}
}
