package mqtt

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
)

func put(store *retainedStore, topic string) {
	store.swap(topic, &retainedMessage{storedMessage: &storedMessage{Topic: topic}})
}

// findAll returns the matches of a subscription's filter, and the cost of finding them.
func findAll(store *retainedStore, filter string) (found []*retainedMessage, units int) {
	for cursor := newTopicCursor(filter, false); !cursor.done; {
		m, n := store.find(&cursor)
		units += n
		if m != nil {
			found = append(found, m)
			cursor.pass()
		}
	}
	return found, units
}

// specifiedMatch is the standard's definition of a filter, without its rule for "$".
func specifiedMatch(filter string) func(topic string) bool {
	expression := strings.NewReplacer(`\+`, "[^/]*", "/#", "(/.*)?", "#", ".*").Replace(regexp.QuoteMeta(filter))
	return regexp.MustCompile("^" + expression + "$").MatchString
}

// nearbyName returns a topic or filter whose levels sort around the separator.
func nearbyName(r *rand.Rand, extra ...string) string {
	words := append([]string{"a", "a!", "a.", "a0", "ab", "b", "", "$", "$s", "%"}, extra...)
	levels := make([]string, 1+r.IntN(4))
	for i := range levels {
		levels[i] = words[r.IntN(len(words))]
	}
	if name := strings.Join(levels, "/"); name != "" {
		return name
	}
	return "a"
}

func nearbyFilter(r *rand.Rand) string {
	filter := nearbyName(r, "+", "+", "+", "+", "+", "+")
	return []string{filter, filter, filter, filter + "/#", filter + "/#", "#"}[r.IntN(6)]
}

func TestCursorBesideChanges(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	store := retainedStore{total: new(atomic.Int64)}
	stored := map[string]bool{}
	change := func() string {
		topic := nearbyName(r)
		if r.IntN(3) == 0 {
			store.swap(topic, nil)
			delete(stored, topic)
		} else {
			put(&store, topic)
			stored[topic] = true
		}
		return topic
	}
	for range 3000 {
		change()
	}
	for range 150 {
		filter := nearbyFilter(r)
		throughout := maps.Clone(stored)
		var found []string
		for cursor := newTopicCursor(filter, false); !cursor.done; {
			if m, _ := store.find(&cursor); m != nil {
				found = append(found, m.Topic)
				cursor.pass()
			}
			if topic := change(); !stored[topic] {
				delete(throughout, topic)
			}
		}
		specified := specifiedMatch(filter)
		matches := func(topic string) bool {
			return specified(topic) && (topic[0] != '$' || filter[0] == '$')
		}
		for i, topic := range found {
			if !matches(topic) || i > 0 && found[i-1] >= topic {
				t.Fatalf("filter %q: %q does not match or is repeated", filter, topic)
			}
			delete(throughout, topic)
		}
		for topic := range throughout {
			if matches(topic) {
				t.Fatalf("filter %q: %q was missed", filter, topic)
			}
		}
	}
}

func TestLimitsCountEachLevelOnce(t *testing.T) {
	r := rand.New(rand.NewPCG(5, 6))
	store := retainedStore{total: new(atomic.Int64)}
	for range 1500 {
		if topics := store.topics.Keys(); r.IntN(150) < len(topics) {
			store.swap(topics[r.IntN(len(topics))], nil)
		} else {
			put(&store, nearbyName(r))
		}
		levels, want := map[string]bool{}, 0
		for _, topic := range store.topics.Keys() {
			want += len(topic)
			for i, c := range topic + "/" {
				if c == '/' {
					levels[topic[:i]] = true
				}
			}
		}
		want += levelBytes * len(levels)
		if store.bytes != int64(want) {
			t.Fatalf("%d bytes, want %d for %q", store.bytes, want, store.topics.Keys())
		}
	}
}

func TestCursorSkipsWhatCannotMatch(t *testing.T) {
	store := retainedStore{total: new(atomic.Int64)}
	for i := range 20_000 {
		put(&store, fmt.Sprintf("%s/%d/%d", []string{"$r", "d"}[i%2], i%10, i))
	}
	for filter, matches := range map[string]int{"d/1/11": 1, "d/+/11": 1, "+/+/11": 1, "+": 0, "+/+": 0, "+/x/#": 0, "e/#": 0} {
		found, units := findAll(&store, filter)
		if len(found) != matches || units > 1000*visitUnits {
			t.Errorf("filter %q: %d matches for %d units", filter, len(found), units)
		}
	}
}

func TestCursorStepsAreBounded(t *testing.T) {
	const topics = 20_000
	store := retainedStore{total: new(atomic.Int64)}
	for i := range topics {
		put(&store, fmt.Sprint("d/", i))
	}
	total := 0
	for cursor := newTopicCursor("d/+/c", false); !cursor.done; {
		m, units := store.find(&cursor)
		if m != nil || units > stepUnits {
			t.Fatalf("a step found %v for %d units", m, units)
		}
		total += units
	}
	if total < topics*visitUnits {
		t.Errorf("%d visits cost only %d units", topics, total)
	}
}
