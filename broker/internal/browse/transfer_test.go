package browse

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/firemq/firemq/broker/internal/base"
	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/frames/table"
)

// testExecutor fails every tenth message, and takes a second per batch.
type testExecutor struct {
	Transferred
	batches int
	err     *base.Error
}

func (x *testExecutor) Add(m *Browsed) {
	if m.Seq%10 == 0 {
		x.Failed++
	} else {
		x.Done++
	}
}

func (x *testExecutor) Execute() *base.Error {
	x.batches++
	time.Sleep(time.Second) // the clock is synctest's
	return x.err
}

const transferBytes = 4 << 20

func (x *testExecutor) BatchBytes() int64 { return transferBytes }

func (x *testExecutor) NeedsBodies() bool { return false }
func (x *testExecutor) Stopped() bool     { return false }

func TestLimitsSpanBatches(t *testing.T) {
	for name, c := range map[string]struct {
		req           Browse
		err           *base.Error
		done, batches int
		more          bool
	}{
		"all":                   {done: 270, batches: 3},
		"failures do not count": {req: Browse{Limit: 15}, done: 15, batches: 2, more: true},
		"scan":                  {req: Browse{Scan: 200}, done: 180, batches: 2, more: true},
		"skip only once":        {req: Browse{Skip: 100}, done: 180, batches: 2},
		"time used up exactly":  {req: Browse{Time: time.Second}, done: 116, batches: 1, more: true},
		"all sequences found":   {req: Browse{Scan: 50, Sequences: map[uint64]struct{}{3: {}, 10: {}}}, done: 1, batches: 1},
		"error":                 {err: new(base.Error), done: 116, batches: 1, more: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			s, x := pagedSource(300), &testExecutor{err: c.err}
			c.req.From = Before(StageReady)
			err := (&Browser{Source: s}).Select(&Transfer{Browse: c.req, Deed: Delete}, &x.Transferred, x)
			if err != c.err || x.Done != c.done || x.batches != c.batches || x.More != c.more {
				t.Errorf("%s: %+v, error %v", name, x, err)
			}
			if s.loads != 0 {
				t.Errorf("%s: read %d bodies only to delete them", name, s.loads)
			}
		})
	}
}

// deathSource gives every message the same x-death header.
type deathSource struct {
	Source
	header table.Value
}

func (s deathSource) Properties(*message.Message) (table.Properties, error) {
	return table.Properties{Headers: table.Table{{Name: "x-death", Value: s.header}}}, nil
}

func TestOrigin(t *testing.T) {
	text, list := table.StringValue, table.ArrayValue
	long := text(strings.Repeat("x", message.MaxName+1))
	death := func(exchange table.Value, keys ...table.Value) table.Value {
		return table.TableValue(table.Table{
			{Name: "exchange", Value: exchange}, {Name: "queue", Value: text("q")}, {Name: "routing-keys", Value: list(keys...)},
		})
	}
	for _, c := range []struct {
		header table.Value
		want   string
	}{
		{list(death(text("new"), text("a"), long, text("b")), death(text("old"), text("c"))), "new q [a b]"},
		{list(death(long, text("a"))), "does not name its origin"},
		{list(death(text("x"), table.IntValue(1))), "does not name its origin"},
		{list(text("x")), "not a dead letter"},
		{list(), "not a dead letter"},
	} {
		o, err := (&Browser{Source: deathSource{header: c.header}}).Origin(new(Browsed))
		if got := fmt.Sprintf("%s %s %s %v", o.Exchange, o.Queue, o.Keys, err); !strings.Contains(got, c.want) {
			t.Errorf("got %q, want %q", got, c.want)
		}
	}
}
