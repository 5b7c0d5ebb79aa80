package browse

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/broker/queue"
	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/seeded"
)

// testSource is a real queue whose journal has a message at every position.
type testSource struct {
	queue   queue.Queue
	unacked []queue.Entry // the index is the delivery tag and time
	onLoad  func(pos uint64) error
	loads   int
	logged  []uint64
}

func newMessage(body string) *message.Message {
	m := message.New(message.Attributes{Expiration: -1}, []byte("orders"), []byte("eu.new"), nil, len(body))
	copy(m.Body(), body)
	return m
}

// pagedSource has n ready messages on disk, whose positions and bodies are their sequence numbers.
func pagedSource(n int) *testSource {
	s := new(testSource)
	s.queue.Init(queue.Plain)
	for i := range uint64(n) {
		s.queue.Restore(queue.Entry{Seq: i + 1, Pos: i + 1, Journaled: true})
	}
	s.queue.Restored()
	return s
}

func (s *testSource) get() queue.Entry {
	e, _ := s.queue.Get(1, new(queue.Effects))
	return e
}

func (s *testSource) Inspect(f func(*queue.Queue)) { f(&s.queue) }

func (s *testSource) EachUnacked(f func(any, uint64, uint64, int64)) {
	for i, e := range s.unacked {
		f(s, uint64(i), e.Seq, int64(i))
	}
}

func (s *testSource) FindUnacked(_ any, tag uint64, f func(*queue.Entry, *Holder)) {
	f(&s.unacked[tag], &Holder{Tag: tag})
}

func (s *testSource) Load(pos uint64) (*message.Message, error) {
	s.loads++
	if s.onLoad != nil {
		if err := s.onLoad(pos); err != nil {
			return nil, err
		}
	}
	return newMessage(fmt.Sprint(pos)), nil
}

func (s *testSource) Properties(*message.Message) (table.Properties, error) {
	return table.Properties{Has: table.HasPriority, Priority: 4, Headers: table.Table{{Name: "attempt", Value: table.IntValue(3)}}}, nil
}

func (s *testSource) LogUnreadable(seq, _ uint64, _ error) { s.logged = append(s.logged, seq) }

func (s *testSource) page(req Browse) (seqs []uint64, page Page) {
	page = (&Browser{Source: s}).Page(&req, func(m *Browsed) bool {
		seqs = append(seqs, m.Seq)
		return true
	})
	return seqs, page
}

func TestPagesCoverEachMessageOnce(t *testing.T) {
	seeded.Each(t, 12, 120, func(t *testing.T, seed uint64) {
		random := rand.New(rand.NewPCG(seed, 0))
		n := random.IntN(4 * Batch)
		stage := []Stage{StageReady, StageUnacked, StageRetained}[seed%3]
		s := pagedSource(n)
		for _, i := range random.Perm(n) {
			e := queue.Entry{Seq: uint64(i + 1), Pos: uint64(i + 1), Journaled: true}
			s.unacked = append(s.unacked, e)
			if stage == StageRetained {
				s.queue.Retain(queue.Dead{Entry: e})
			}
		}
		last := uint64(0)
		for page := (Page{Next: Before(stage), More: true}); page.More; {
			var seqs []uint64
			from := must.Get(ParseCursor(page.Next.String()))(t)
			seqs, page = s.page(Browse{From: from, Limit: 1 + random.IntN(2*Batch), Scan: random.IntN(2 * Batch)})
			for _, seq := range seqs {
				if seq != last+1 {
					t.Fatalf("%s message %d follows %d", stage, seq, last)
				}
				last = seq
			}
			s.get() // a consumer shifts the indexes between two pages
		}
		if last != uint64(n) {
			t.Errorf("saw %d of %d %s messages", last, n, stage)
		}
	})
}

func TestFailedReads(t *testing.T) {
	for _, c := range []struct {
		name                 string
		stage                Stage
		meanwhile            func(*testSource)
		shown, logged, loads int
	}{
		{"damaged", StageReady, func(*testSource) {}, 1, 1, 1},
		{"consumed", StageReady, func(s *testSource) { s.get() }, 0, 0, 1},
		{"compacted", StageUnacked, func(s *testSource) { s.unacked[0].Pos = 9 }, 1, 0, 2},
	} {
		s := pagedSource(1)
		s.unacked = []queue.Entry{{Seq: 1, Pos: 1, Journaled: true}}
		s.onLoad = func(pos uint64) error {
			if pos != 1 {
				return nil
			}
			c.meanwhile(s)
			return errors.New("no such record")
		}
		_, page := s.page(Browse{From: Before(c.stage), Limit: 5})
		if page.Shown != c.shown || len(s.logged) != c.logged || s.loads != c.loads {
			t.Errorf("%s: %d shown, %d logged, %d loads", c.name, page.Shown, len(s.logged), s.loads)
		}
	}
}

// The leak check of TestMain finds a reference that the browser keeps.
func TestMessagesInMemory(t *testing.T) {
	s := pagedSource(0)
	for _, seq := range []uint64{5, 2, 4, 1, 3} {
		m := newMessage("body")
		defer m.Release()
		s.unacked = append(s.unacked, queue.Entry{Seq: seq, Msg: m})
	}
	seqs, page := s.page(Browse{From: Before(StageUnacked), Skip: 1, Limit: 2})
	if !slices.Equal(seqs, []uint64{2, 3}) || !page.More || s.loads != 0 {
		t.Errorf("got %v and %+v after %d loads", seqs, page, s.loads)
	}
	var oldest []uint64
	(&Browser{Source: s}).Oldest(2, func(m *Browsed) { oldest = append(oldest, m.Seq) })
	if !slices.Equal(oldest, []uint64{5, 2}) {
		t.Errorf("the oldest deliveries are %v", oldest)
	}
}

func TestFilters(t *testing.T) {
	for name, c := range map[string]struct {
		filter Filter
		want   int
	}{
		"empty":                   {Filter{}, 12},
		"part of the body":        {Filter{Body: &Text{plain: "2"}}, 2},
		"part of the key":         {Filter{Key: &Text{plain: "eu"}}, 0},
		"pattern in the key":      {Filter{Key: &Text{re: regexp.MustCompile("^eu")}}, 12},
		"other exchange":          {Filter{Exchange: new("logs"), Body: &Text{plain: "2"}}, 0},
		"numeric header":          {Filter{Headers: []NamedText{{"attempt", &Text{plain: "3"}}}}, 12},
		"absent header":           {Filter{Headers: []NamedText{{Name: "other"}}}, 0},
		"property":                {Filter{Properties: []NamedText{{"priority", &Text{plain: "4"}}}}, 12},
		"absent property":         {Filter{Properties: []NamedText{{Name: "content_type"}}}, 0},
		"unknown time is old":     {Filter{Before: 1}, 12},
		"unknown time is not new": {Filter{After: 1}, 0},
		"no record key":           {Filter{RecordKey: new(Text)}, 0},
	} {
		_, page := pagedSource(12).page(Browse{From: Before(StageReady), Match: &c.filter, Limit: 20})
		if page.Shown != c.want || page.Scanned != 12 {
			t.Errorf("%s: %d of %d messages match, want %d", name, page.Shown, page.Scanned, c.want)
		}
	}
}

func TestInvalidInput(t *testing.T) {
	for _, s := range []string{"", "ready.1.2", "gone.0.0.0", "ready.256.0.0", "ready.0.-1.0"} {
		if _, err := ParseCursor(s); err == nil {
			t.Errorf("accepted the cursor %q", s)
		}
	}
	for _, s := range []string{"(", strings.Repeat("a", maxPattern+1)} {
		if _, e := NewText(s, true); e == nil {
			t.Errorf("accepted the pattern %.10q", s)
		}
	}
}
