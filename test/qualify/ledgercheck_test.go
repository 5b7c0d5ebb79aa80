package qualify

import (
	"errors"
	"strings"
	"testing"
)

func TestLedgerFindsViolations(t *testing.T) {
	type fixture struct {
		plain, tx           []message // 12 batches each
		sink, other, stream *sink
	}
	deliver := func(s *sink, messages ...message) {
		for _, m := range messages {
			s.deliver(m.body(), false)
		}
	}
	rewind := func(f fixture, afterSavepoint func()) {
		saved := f.sink.ledger.savepoint()
		afterSavepoint()
		f.sink.ledger.rewind(saved, "")
	}
	for name, c := range map[string]struct {
		contract contract
		history  func(f fixture)
		want     string // "": the history is valid
	}{
		"confirmed and missing":   {anyOrder, func(f fixture) { confirm(f.plain[0]) }, "loss"},
		"unconfirmed and missing": {exactlyOnce, func(f fixture) { deliver(f.sink, f.plain[1]) }, ""},
		"denied":                  {denied, func(f fixture) { deliver(f.sink, f.plain[0]) }, "access"},
		"keys overtake each other": {firstInOrder, func(f fixture) {
			f.sink.perKey = true
			deliver(f.sink, f.plain[1], f.plain[0])
		}, ""},
		"late within its key": {firstInOrder, func(f fixture) {
			f.sink.perKey = true
			confirm(f.plain[0])
			deliver(f.sink, f.plain[keyCount], f.plain[0])
		}, "order"},
		"only in another queue": {anyOrder, func(f fixture) { deliver(f.other, f.plain[0]) }, "atomicity"},
		"undone early delivery": {anyOrder, func(f fixture) {
			f.other.allowEarly()
			deliver(f.other, f.plain[0])
		}, ""},
		"confirmed early delivery": {anyOrder, func(f fixture) {
			f.other.allowEarly()
			deliver(f.other, f.plain[0])
			confirm(f.plain[0])
		}, "loss"},
		"part of a transaction in an early queue": {anyOrder, func(f fixture) {
			f.sink.allowEarly()
			deliver(f.sink, f.tx[:3]...)
		}, "atomicity"},
		"late in an early queue": {flagged, func(f fixture) {
			f.sink.allowEarly()
			deliver(f.sink, f.plain[1], f.plain[0])
		}, "order"},
		"only in a stream":        {flagged, func(f fixture) { deliver(f.stream, f.plain[0]) }, ""},
		"gone from a stream":      {exactlyOnce, func(f fixture) { deliver(f.stream, f.plain[0]) }, "atomicity"},
		"transaction in a stream": {flagged, func(f fixture) { deliver(f.stream, f.tx[:4]...) }, "atomicity"},
		"part of a transaction":   {anyOrder, func(f fixture) { deliver(f.sink, f.tx[:3]...) }, "atomicity"},
		"whole transaction":       {exactlyOnce, func(f fixture) { deliver(f.sink, f.tx[:4]...) }, ""},
		"rolled back":             {anyOrder, func(f fixture) { deliver(f.sink, f.tx[36]) }, "rolled back"},
		"never sent":              {anyOrder, func(f fixture) { deliver(f.sink, message{f.plain[0].source, 48}) }, "invented"},
		"truncated":               {anyOrder, func(f fixture) { f.sink.deliver(f.plain[5].body()[:20], false) }, "invented"},
		"of an earlier cycle":     {anyOrder, func(f fixture) { f.sink.deliver([]byte("1 plain 0 "), false) }, "invented"},
		"duplicate":               {exactlyOnce, func(f fixture) { deliver(f.sink, f.plain[0], f.plain[0]) }, "duplicate"},
		"unflagged duplicate":     {flagged, func(f fixture) { deliver(f.sink, f.plain[0], f.plain[0]) }, "duplicate"},
		"duplicate of a link":     {firstInOrder, func(f fixture) { deliver(f.sink, f.plain[0], f.plain[1], f.plain[0]) }, ""},
		"late":                    {firstInOrder, func(f fixture) { deliver(f.sink, f.plain[1], f.plain[0]) }, "order"},
		"late and unconfirmed":    {exactlyOnce, func(f fixture) { deliver(f.sink, f.plain[4], f.plain[0]) }, ""},
		"late and confirmed": {exactlyOnce, func(f fixture) {
			deliver(f.sink, f.plain[4], f.plain[0])
			confirm(f.plain[0])
		}, "order"},
		"redelivered": {flagged, func(f fixture) {
			deliver(f.sink, f.plain[0], f.plain[1])
			f.sink.deliver(f.plain[0].body(), true)
		}, ""},
		"offset read again": {exactlyOnce, func(f fixture) {
			f.sink.read("s", 0, f.plain[0].body())
			f.sink.read("s", 0, f.plain[0].body())
		}, ""},
		"offset reused": {exactlyOnce, func(f fixture) {
			f.sink.read("s", 0, f.plain[0].body())
			f.sink.read("s", 0, f.plain[1].body())
		}, "offset reused"},
		"uncommitted tail of a recovered node": {exactlyOnce, func(f fixture) {
			f.stream.splitAt = f.sink.ledger.mark()
			f.sink.read("s", 0, f.plain[0].body())
			f.stream.read("s", 0, f.tx[0].body())
			f.sink.read("s", 0, f.plain[0].body())
		}, ""},
		"confirmed offset of a recovered node": {exactlyOnce, func(f fixture) {
			confirm(f.plain[0])
			f.stream.splitAt = f.sink.ledger.mark()
			f.sink.read("s", 0, f.plain[0].body())
			f.stream.read("s", 0, f.tx[0].body())
		}, "offset reused"},
		"overwritten value": {latestValue, func(f fixture) {
			confirm(f.plain[0], f.plain[keyCount])
			deliver(f.sink, f.plain[keyCount])
		}, ""},
		"stale value": {latestValue, func(f fixture) {
			confirm(f.plain[0], f.plain[keyCount])
			deliver(f.sink, f.plain[keyCount], f.plain[0])
		}, "loss"},
		"confirmed after the point": {flagged, func(f fixture) { rewind(f, func() { confirm(f.plain[0]) }) }, ""},
		"not restored": {exactlyOnce, func(f fixture) {
			confirm(f.plain[0])
			deliver(f.sink, f.plain[0])
			rewind(f, func() {})
		}, "loss"},
		"restored from two moments": {exactlyOnce, func(f fixture) {
			var later []message
			rewind(f, func() {
				confirm(f.plain[0])
				later = f.tx[0].source.batch()
				confirm(later...)
			})
			deliver(f.sink, later...)
		}, "loss"},
		"restored in part": {exactlyOnce, func(f fixture) {
			rewind(f, func() { deliver(f.sink, f.tx[:4]...) })
			deliver(f.sink, f.tx[:3]...)
		}, "atomicity"},
		"delivered after the point": {flagged, func(f fixture) {
			rewind(f, func() { deliver(f.sink, f.plain[:2]...) })
			deliver(f.sink, f.plain[:2]...)
		}, ""},
		"delivered before the point": {flagged, func(f fixture) {
			deliver(f.sink, f.plain[0])
			rewind(f, func() {})
			deliver(f.sink, f.plain[0])
		}, "duplicate"},
	} {
		l := newLedger(2)
		plain, tx := l.newSource("plain", false), l.newSource("tx", true)
		f := fixture{sink: l.newSink("sink", c.contract, plain, tx), other: l.newSink("other", anyOrder, plain)}
		f.stream = l.newSink("stream", exactlyOnce, plain, tx)
		for range 12 {
			plain.connect()
			f.plain = append(f.plain, plain.batch()...)
			f.tx = append(f.tx, tx.batch()...)
		}
		c.history(f)
		err := errors.Join(l.err(), f.sink.missing(nil))
		if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: got %v, want %q", name, err, c.want)
		}
	}
}
