package mgmt

import (
	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/internal/ops"
	"github.com/firemq/firemq/mgmt/api"
)

// groupDeadLetters counts one page of a queue's ready messages by cause.
func groupDeadLetters(r *request, input input[ops.BrowseQuery]) error {
	q, err := r.queueOf()
	if err != nil {
		return err
	}
	in, err := input.decode()
	if err != nil {
		return err
	}
	a, _, err := r.browse(in, false)
	if err != nil {
		return err
	}
	if a.From.Stage != broker.StageReady {
		return badRequest("only ready messages are grouped: omit the state, and use the cursor of the previous response")
	}
	a.Limit = a.Scan
	return r.act(func(c *broker.Conn) error {
		causes, notReady, e := c.DeadLetterCauses(a)
		if e != nil {
			return refusal(e)
		}
		page := api.DeadLetters{
			Groups: []api.DeadLetterGroup{}, Others: causes.Others, NotReady: inventoryOf(notReady),
			Scanned: causes.Scanned, More: causes.More, Cursor: causes.Next.String(),
		}
		for _, g := range causes.Groups {
			_, exists := r.s.opt.Broker.Queue(q.VHost(), g.Queue)
			page.Groups = append(page.Groups, api.DeadLetterGroup{
				SourceQueue: g.Queue, Reason: g.Reason, Messages: g.Messages, OldestAt: g.Oldest, NewestAt: g.Newest,
				SourceMissing: !exists && !r.hidesTopic(q.VHost(), g.Queue),
			})
		}
		return r.ok(page)
	})
}
