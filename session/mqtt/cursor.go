package mqtt

import (
	"strings"

	"github.com/tidwall/btree"
)

// topicTree holds retained messages in the byte order of their delivered topics.
type topicTree = btree.Map[string, *retainedMessage]

// Costs in units of the turn budget.
const (
	visitUnits        = 4  // in a large tree, each topic is a cache miss
	topicBytesPerUnit = 64 // in addition
	seekVisits        = 16 // a seek costs about as much as this many visits
	stepUnits         = 512 * visitUnits
)

// topicCursor finds the topics that match a filter. Its position is a topic name, so the tree may
// change between steps. It passes each name once, and misses no topic that exists throughout.
type topicCursor struct {
	filter       string
	stem         string // every match starts with it
	hideReserved bool   // topics that start with "$" do not match
	position     string // the first name that it has not passed
	done         bool
}

// newTopicCursor returns a cursor whose leading wildcard matches "$" only if reserved is set.
func newTopicCursor(filter string, reserved bool) topicCursor {
	c := topicCursor{filter: filter, stem: filter}
	if i := strings.IndexAny(filter, "+#"); i >= 0 {
		c.stem = filter[:max(i-1, 0)] // without the separator, because "#" also matches its parent
		c.hideReserved = i == 0 && !reserved
	}
	c.position = c.stem
	return c
}

// step calls visit for the next matches, and returns its cost of about stepUnits at most. If visit
// returns false, the cursor stays at that topic.
func (c *topicCursor) step(topics *topicTree, visit func(*retainedMessage) bool) (units int) {
	misses := 0
	units = seekVisits * visitUnits
	c.done = true
	topics.Ascend(c.position, func(topic string, m *retainedMessage) bool {
		if !strings.HasPrefix(topic, c.stem) {
			return false
		}
		if units >= stepUnits {
			return c.stopAt(topic)
		}
		units += visitUnits + len(topic)/topicBytesPerUnit
		if c.matches(topic) {
			misses = 0
			return visit(m) || c.stopAt(topic)
		}
		misses++
		if misses%seekVisits != 0 { // a short gap is cheaper to read than to skip
			return true
		}
		next, exists := c.nextCandidate(topic)
		return exists && (next == topic || c.stopAt(next))
	})
	return units
}

// stopAt returns false, which ends an iteration.
func (c *topicCursor) stopAt(position string) bool {
	c.position = position
	c.done = false
	return false
}

// pass moves beyond the topic at which the cursor has stopped.
func (c *topicCursor) pass() { c.position += "\x00" }

func (c *topicCursor) matches(topic string) bool {
	if c.hideReserved && topic[0] == '$' {
		return false
	}
	for filter := c.filter; filter != "#"; {
		want, filterRest, filterGoesOn := strings.Cut(filter, "/")
		level, topicRest, topicGoesOn := strings.Cut(topic, "/")
		if want != "+" && want != level {
			return false
		}
		if !filterGoesOn || !topicGoesOn {
			return !topicGoesOn && (!filterGoesOn || filterRest == "#")
		}
		filter = filterRest
		topic = topicRest
	}
	return true
}

// nextCandidate returns a lower bound of the matches after a topic that does not match. The bound is
// the topic itself if nothing can be skipped.
func (c *topicCursor) nextCandidate(topic string) (next string, exists bool) {
	if c.hideReserved && topic[0] == '$' {
		return afterPrefix("$"), true
	}
	for filter, start := c.filter, 0; ; {
		want, filterRest, filterGoesOn := strings.Cut(filter, "/")
		parent, rest := topic[:start], topic[start:]
		level, _, topicGoesOn := strings.Cut(rest, "/")
		switch {
		case (want == "+" || want == level) && filterGoesOn && topicGoesOn:
			filter = filterRest
			start += len(level) + 1
		case want == "+" && topicGoesOn:
			return afterPrefix(topic[:start+len(level)+1]), true
		case want == "+":
			return topic, true
		case rest < want:
			return parent + want, true
		case filterGoesOn && rest < want+"/":
			return parent + want + "/", true
		case parent == "":
			return "", false
		default:
			return afterPrefix(parent), true
		}
	}
}

// afterPrefix returns the first name after all that start with prefix, whose last byte is ASCII.
func afterPrefix(prefix string) string {
	last := len(prefix) - 1
	return prefix[:last] + string(rune(prefix[last]+1))
}
