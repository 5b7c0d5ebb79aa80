package browse

import (
	"strings"

	"github.com/firemq/firemq/broker/internal/base"
)

// maxCauses ends a page. Publishers can write x-death, so every message can have another cause.
const maxCauses = 1000

// Cause is where and why a message was last dead-lettered.
type Cause struct{ Queue, Reason string }

// Group is the dead letters that share a cause.
type Group struct {
	Cause
	Messages       int
	Oldest, Newest int64 // see Browsed.Since
}

// Causes is a page of ready messages, counted by cause.
type Causes struct {
	Page
	Groups []Group // in the order of their first messages
	Others int     // messages without an Origin, which a replay would leave
}

// Causes counts the messages after req.From. Like a transfer, all its pages cover only the messages
// that existed at the first. Error: PreconditionFailed (a stale cursor).
func (b *Browser) Causes(req *Browse) (Causes, *base.Error) {
	var c Causes
	selection, err := b.restrict(&Transfer{Browse: *req, Deed: Copy}) // a copy meets no message twice
	if err != nil {
		return c, err
	}
	index := make(map[Cause]int)
	c.Page = b.scan(req, func(m *Browsed) bool {
		if m.Msg == nil {
			c.Others++
			return true
		}
		origin, err := b.Origin(m)
		if err != nil {
			c.Others++
			return true
		}
		i, known := index[origin.Cause]
		if !known {
			cause := Cause{strings.Clone(origin.Queue), strings.Clone(origin.Reason)}
			i = len(c.Groups)
			index[cause] = i
			c.Groups = append(c.Groups, Group{Cause: cause, Oldest: m.Since})
		}
		g := &c.Groups[i]
		g.Messages++
		g.Oldest = min(g.Oldest, m.Since)
		g.Newest = max(g.Newest, m.Since)
		return len(c.Groups) < maxCauses
	})
	c.Next.selection = selection
	return c, nil
}
