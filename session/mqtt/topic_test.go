package mqtt

import (
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"unicode/utf8"

	wire "github.com/firemq/firemq/internal/frames/mqtt"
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
	var set subscriptionSet
	var topics []string
	for range 300 {
		topic, filter := randomTopic(r), randomTopic(r, "+", "+", "+")
		store.restore(topic, &retainedMessage{storedMessage: &storedMessage{Topic: topic}})
		topics = append(topics, topic)
		filter = []string{filter, filter, filter + "/#", "#"}[r.IntN(4)]
		if set.get(filter) == nil {
			set.add(&subscription{filter: filter, pattern: filter})
		}
	}
	root := set.queues
	for filter, sub := range set.byFilter.Copy().Scan {
		specified := specifiedMatch(filter)
		found, _ := findAll(&store, filter)
		for _, topic := range topics {
			want := specified(topic) && (topic[0] != '$' || filter[0] == '$')
			kept := slices.ContainsFunc(found, func(m *retainedMessage) bool { return m.Topic == topic })
			live := false
			set.match("", topic, func(match *subscription) { live = live != (match == sub) })
			if live != want || kept != want {
				t.Fatalf("filter %q, topic %q: live %t, retained %t, want %t", filter, topic, live, kept, want)
			}
		}
		set.remove(sub)
	}
	for _, topic := range topics {
		store.swap(topic, nil)
	}
	if root.first != nil {
		t.Error("nodes remain without subscriptions")
	}
	if store.topics.Len() != 0 || store.bytes != 0 {
		t.Errorf("%d messages and %d bytes remain", store.topics.Len(), store.bytes)
	}
}

// A message that was stored under either mapping has the right topic under both.
func FuzzTopicMapping(f *testing.F) {
	for _, topic := range []string{"a", "a.b/*/c*", strings.Repeat("a", 253) + "/*b", "*.", "/", strings.Repeat("ü", 128), strings.Repeat("a./", 21845)} {
		f.Add(topic)
	}
	f.Fuzz(func(t *testing.T, topic string) {
		if topic == "" || !wire.ValidString(topic) || strings.ContainsAny(topic, "+#") {
			return
		}
		for _, stored := range []mapping{lossless, rabbitMQ} {
			m := (&Hub{mapping: stored}).newPublish(nil, &wire.Publish{Topic: topic}, "").Msg
			defer m.Release()
			if key := m.Key(); len(key) > 255 || !utf8.Valid(key) || !strings.HasPrefix(stored.key(topic), string(key)) {
				t.Errorf("mapping %q: key %q", stored, key)
			}
			for _, read := range []mapping{lossless, rabbitMQ} {
				if got := read.appendTopic(nil, wholeKey(m)); string(got) != read.delivered(topic) {
					t.Errorf("stored with %q and read with %q: %q", stored, read, got)
				}
			}
		}
	})
}
