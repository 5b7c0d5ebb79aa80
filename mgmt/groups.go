package mgmt

import (
	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/internal/ops"
	"github.com/firemq/firemq/mgmt/api"
)

func listBlockedGroups(r *request, input input[ops.GroupsQuery]) error {
	if _, err := r.queueOf(); err != nil {
		return err
	}
	in, err := input.decode()
	if err != nil {
		return err
	}
	return r.act(func(c *broker.Conn) error {
		v, e := c.MessageGroups(r.vars["queue"], in.Count)
		if e != nil {
			return refusal(e)
		}
		shown := api.MessageGroups{Groups: v.Groups, Blocked: v.Blocked, BlockedMessages: v.BlockedMessages, List: []api.BlockedGroup{}}
		for _, g := range v.List {
			shown.List = append(shown.List, api.BlockedGroup{
				Key: g.Key, Ready: g.Ready, InProgress: g.InProgress, Retrying: g.Retrying, NextSequence: g.Next, OldestAt: g.Since,
			})
		}
		return r.ok(shown)
	})
}

// showWorkQueue sets the limits that result from a queue's arguments and policies.
func showWorkQueue(shown *api.Queue, v *broker.QueueView) {
	shown.DeliveryRate, shown.MaxUnacked = v.Limits.Rate, v.Limits.MaxUnacked
	if v.Limits.Rate > 0 {
		shown.DeliveryBurst = max(v.Limits.Burst, 1)
	}
	if v.GroupBy != "" {
		shown.GroupBy, shown.MessageGroups = v.GroupBy, new(v.Groups)
		shown.GroupConcurrency = max(v.Limits.GroupConcurrency, 1)
	}
}
