package broker

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/moves"
)

// Each action pushes the five oldest of 15 messages out of the queue "a". All bodies have two bytes.
const (
	pushedOut = "01 02 03 04 05"
	kept10    = "06 07 08 09 10 11 12 13 14 15"
)

// overflowCase has queues such as "b length=10 has=10 to=c,d". The first is "a".
type overflowCase struct {
	*testNode
	t     *testing.T
	names []string
	limit table.Field // of "a", as a policy's key
}

// newOverflowCase leaves "a" empty. Its limit comes from a policy, which the caller sets.
func newOverflowCase(t *testing.T, queues string) *overflowCase {
	c := &overflowCase{testNode: newTestNode(t).useTrash(TrashOptions{}), t: t}
	keys := map[string]string{"length": "max-length", "bytes": "max-length-bytes", "type": "queue-type", "priority": "max-priority"}
	targets := map[string]string{}
	for line := range strings.SplitSeq(queues, "; ") {
		name, words, _ := strings.Cut(line, " ")
		var args table.Table
		has := 0
		for setting := range strings.FieldsSeq(words) {
			key, text, _ := strings.Cut(setting, "=")
			n, err := strconv.Atoi(text)
			switch {
			case key == "to":
				targets[name] = text
				args = append(args, c.deadLetterToAll("after."+name))
			case key == "has":
				has = n
			case key == "overflow":
				args = append(args, word("x-overflow", text))
			case err != nil:
				args = append(args, word("x-"+keys[key], text))
			case name == "a" && key != "priority":
				c.limit = number(keys[key], int64(n))
			default:
				args = append(args, number("x-"+keys[key], int64(n)))
			}
		}
		c.classic(name, args...)
		c.put(name, strings.Repeat("xx ", has))
		c.names = append(c.names, name)
	}
	for _, name := range slices.Sorted(maps.Keys(targets)) {
		for target := range strings.SplitSeq(targets[name], ",") {
			if slices.Contains(c.names, target) {
				c.ok(c.BindQueue(target, "after."+name, "", nil))
			}
		}
	}
	return c
}

// fill gives "a" its limit and its first ten messages, and returns the other five.
func (c *overflowCase) fill() (further []string) {
	c.ok(c.policyUpdate("^a$", c.limit).Run(nil))
	all := strings.Fields(pushedOut + " " + kept10)
	c.putAll("a", all[:10])
	return all[10:]
}

func (c *overflowCase) previewAndRun(action func(*Review) *Error) int {
	predicted := c.dryRun(action).Lost
	c.ok(action(nil))
	return predicted
}

// overflowingActions run, and return the loss that they have predicted.
var overflowingActions = map[string]func(*overflowCase) int{
	"move": func(c *overflowCase) int {
		c.classic("from")
		c.putAll("from", c.fill())
		return c.previewAndRun(func(*Review) *Error {
			_, e := c.Transfer(&Transfer{Browse: Browse{Queue: "from", From: Before(StageReady)}, Deed: Move, To: "a", AllowDrops: true})
			return e
		})
	},
	"policy": func(c *overflowCase) int {
		c.put("a", pushedOut+" "+kept10)
		return c.previewAndRun(c.policyUpdate("^a$", c.limit).Run)
	},
	"close": func(c *overflowCase) int {
		further := c.fill()
		hung := connect(c.t, c.b)
		for range further {
			_, e := hung.ch.Get("a", false, func(*Delivery, int) {})
			c.ok(e)
			hung.end()
		}
		c.putAll("a", further)
		r := new(Review)
		guarded := r.AddClosing(c.b, []ConnRef{{hung.Conn}}, new(false))
		if guarded != r.Lost {
			c.t.Errorf("the guard stops at %d of %d lost messages", guarded, r.Lost)
		}
		hung.Close()
		return r.Lost
	},
	"migration": func(c *overflowCase) int {
		further := c.fill()
		f := c.b.PreviewArrival(new(Review), moves.Arrival{VHost: "/", Queue: "a", Messages: 5, Bytes: 10}, nil)
		c.putAll("a", further)
		if f.Lost == nil {
			c.t.Fatalf("got no loss in %+v", f)
		}
		return *f.Lost
	},
}

// importAll imports one message at a time, and returns the error of each that the guard refuses.
func (c *overflowCase) importAll(bodies []string) (refusals []string) {
	importer := newImporter(c.t, c.b)
	for _, body := range bodies {
		importer.publishKey("a", body, true)
		refusals = importer.awaitRefusals()
		c.lostMessages(c.names)
	}
	return refusals
}

func TestEveryActionPredictsTheSameLoss(t *testing.T) {
	const full = "length=10 has=10"
	for _, c := range []struct {
		name, queues string
		lost         int // predicted, and in the trash afterwards
		refused      int // by an import; one message can cause several losses
	}{
		{"no exchange", "a length=10", 5, 5},
		{"no target", "a length=10 to=missing", 5, 5},
		{"target with room", "a length=10 to=b; b", 0, 0},
		{"full relay", "a length=10 to=b; b " + full + " to=c; c", 0, 0},
		{"chain", "a length=10 to=b; b length=10 has=9 to=c; c length=2", 2, 2},
		{"chain of byte limits", "a bytes=20 to=b; b bytes=21 has=9 to=c; c bytes=5", 2, 2},
		{"quorum queues", "a length=10 type=quorum to=b; b type=quorum " + full + " to=c; c length=2", 3, 3},
		{"priority queue", "a length=10 priority=3 to=b; b length=2", 3, 3},
		{"two full targets", "a length=10 to=b,c; b " + full + "; c length=2", 8, 5},
		{"reject-publish", "a length=10 to=b; b length=2 overflow=reject-publish", 3, 3},
		{"reject-publish by bytes", "a length=10 to=b; b bytes=5 overflow=reject-publish to=c; c", 3, 3},
		{"reject-publish beside a target", "a length=10 to=b,c; b length=2 overflow=reject-publish; c", 0, 0},
		{"reject-publish-dlx", "a length=10 to=b; b length=2 overflow=reject-publish-dlx to=c; c", 3, 3},
		{"reject-publish-dlx into a limit", "a length=10 to=b; b bytes=5 overflow=reject-publish-dlx to=c; c length=1", 5, 3},
		{"merging paths", "a length=10 to=b,c; b " + full + " to=d; c " + full + " to=d; d", 0, 0},
		{"merging into a limit", "a length=10 to=b,c; b " + full + " to=d; c " + full + " to=d; d length=6", 4, 2},
		{"merging into a byte limit", "a length=10 to=b,c; b " + full + " to=c; c bytes=12", 4, 2},
		{"merging into reject-publish", "a length=10 to=b,c; b " + full + " to=d; c " + full + " to=d; d length=6 overflow=reject-publish", 4, 2},
		{"own target", "a length=10 to=a", 5, 5},
		{"cycle", "a length=10 to=b; b " + full + " to=a", 5, 5},
		{"cycle with room", "a length=10 to=b; b length=3 to=a", 2, 2},
		{"later cycle", "a length=10 to=b; b length=2 to=c; c length=1 to=b", 2, 2},
		{"cycle of byte limits", "a bytes=20 to=b; b bytes=6 to=a", 2, 2},
	} {
		for name, run := range overflowingActions {
			t.Run(fmt.Sprint(c.name, "/", name), func(t *testing.T) {
				n := newOverflowCase(t, c.queues)
				predicted := run(n)
				trashed := n.lostMessages(n.names)
				if predicted != c.lost || trashed != c.lost {
					t.Errorf("predicted %d and trashed %d, want %d", predicted, trashed, c.lost)
				}
			})
		}
		t.Run(c.name+"/import", func(t *testing.T) {
			n := newOverflowCase(t, c.queues)
			refused := len(n.importAll(n.fill()))
			if trashed := n.lostMessages(n.names); trashed > 0 || refused != c.refused {
				t.Errorf("refused %d and trashed %d, want %d and 0", refused, trashed, c.refused)
			}
		})
	}
}

// The letters that return to "a" mix with the messages that a move or a migration is still adding.
// The worst order then depends on the action.
func TestEveryActionBoundsTheLossOfAnUnknownOrder(t *testing.T) {
	for name, run := range overflowingActions {
		n := newOverflowCase(t, "a bytes=20 to=b; b bytes=20 has=10 to=a")
		predicted := run(n)
		if trashed := n.lostMessages(n.names); trashed != 5 || predicted < trashed {
			t.Errorf("%s: predicted %d and trashed %d, want at least 5 and 5", name, predicted, trashed)
		}
	}
}
