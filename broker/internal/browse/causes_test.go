package browse

import (
	"strconv"
	"strings"
	"testing"

	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/broker/queue"
	"github.com/firemq/firemq/frames/table"
)

// deadSource gives each message the cause that causeOf returns for its sequence number.
type deadSource struct {
	*testSource
	causeOf func(seq int) Cause
}

func (s deadSource) Properties(m *message.Message) (table.Properties, error) {
	seq, _ := strconv.Atoi(string(m.Body()))
	entry := func(c Cause) any {
		return map[string]any{"queue": c.Queue, "reason": c.Reason, "exchange": "", "routing-keys": []any{"k"}}
	}
	headers, err := table.FromMap(map[string]any{"x-death": []any{entry(s.causeOf(seq)), entry(Cause{"earlier", "expired"})}})
	return table.Properties{Headers: headers}, err
}

func TestFilterSelectsExactlyOneGroup(t *testing.T) {
	causes := []Cause{{"a", "rejected"}, {"a", "expired"}, {"ab", "rejected"}, {"a", ""}, {"", "expired"}, {strings.Repeat("x", 256), "expired"}}
	s := deadSource{pagedSource(60), func(seq int) Cause { return causes[seq%len(causes)] }}
	b := &Browser{Source: s}
	got, err := b.Causes(&Browse{From: Before(StageReady)})
	if err != nil || len(got.Groups) != 4 || got.Others != 20 || got.More {
		t.Fatalf("got %+v, %v; want 4 groups and 20 others", got, err)
	}
	for _, g := range got.Groups {
		filter := &Filter{SourceQueue: &Text{plain: g.Queue}, Reason: &Text{plain: g.Reason}}
		page := b.Page(&Browse{From: Before(StageReady), Match: filter, Limit: 60}, func(*Browsed) bool { return true })
		if g.Messages != 10 || page.Shown != 10 {
			t.Errorf("%+v: the filter selects %d, want 10 for both", g, page.Shown)
		}
	}
}

func TestCausesAreBoundedAndSkipLaterMessages(t *testing.T) {
	s := deadSource{pagedSource(maxCauses + 5), func(seq int) Cause { return Cause{strconv.Itoa(seq), "rejected"} }}
	b := &Browser{Source: s, Numbering: NewNumbering()}
	first, _ := b.Causes(&Browse{From: Before(StageReady)})
	later := newMessage("0")
	defer later.Release()
	s.queue.Publish(later, false, 1, new(queue.Effects))
	second, _ := b.Causes(&Browse{From: first.Next})
	if len(first.Groups) != maxCauses || !first.More || len(second.Groups) != 5 || second.More {
		t.Errorf("got pages of %d and %d groups", len(first.Groups), len(second.Groups))
	}
	b.Numbering = NewNumbering()
	if _, err := b.Causes(&Browse{From: first.Next}); err == nil {
		t.Error("a cursor from before a restart was accepted")
	}
}
