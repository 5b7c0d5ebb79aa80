package mqtt

import (
	"math/rand/v2"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/firemq/firemq/internal/leak"
)

func TestMain(m *testing.M) { os.Exit(leak.Main(m.Run)) }

func randomTopic(r *rand.Rand, extra ...string) string {
	words := append([]string{"a", "b", "", "*", "a.b", "*.", "$s", "ü"}, extra...)
	levels := make([]string, 1+r.IntN(3))
	for i := range levels {
		levels[i] = words[r.IntN(len(words))]
	}
	if topic := strings.Join(levels, "/"); topic != "" {
		return topic
	}
	return "a"
}

// Deliveries and retained messages must both agree with the standard, written as a regular expression.
func TestFiltersMatchAsSpecified(t *testing.T) {
	r := rand.New(rand.NewPCG(3, 4))
	store := retainedStore{total: new(atomic.Int64)}
	var topics []string
	for range 300 {
		topic := randomTopic(r)
		if back := appendTopic(nil, string(appendKey(nil, topic))); string(back) != topic {
			t.Fatalf("%q came back as %q", topic, back)
		}
		store.restore(&storedMessage{Topic: topic}, "", 0)
		topics = append(topics, topic)
	}
	slices.Sort(topics)
	topics = slices.Compact(topics)
	for range 300 {
		filter := randomTopic(r, "+", "+", "+")
		filter = []string{filter, filter, filter + "/#", "#"}[r.IntN(4)]
		model := regexp.MustCompile("^" + strings.NewReplacer(`\+`, "[^/]*", "/#", "(/.*)?", "#", ".*").Replace(regexp.QuoteMeta(filter)) + "$")
		found := store.match(filter)
		for _, topic := range topics {
			want := model.MatchString(topic) && (topic[0] != '$' || filter[0] == '$')
			live := matches(string(appendKey(nil, filter)), appendKey(nil, topic))
			if kept := slices.ContainsFunc(found, func(m *retainedMessage) bool { return m.Topic == topic }); live != want || kept != want {
				t.Fatalf("filter %q, topic %q: live %t, retained %t, want %t", filter, topic, live, kept, want)
			}
		}
	}
	for _, topic := range topics {
		store.swap(&store.root, topic, nil)
	}
	if store.count != 0 || store.bytes != 0 {
		t.Errorf("%d messages and %d bytes remain", store.count, store.bytes)
	}
}
