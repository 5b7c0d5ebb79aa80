package mgmt

import (
	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/internal/ops"
	"github.com/firemq/firemq/mgmt/api"
)

// Retries that wait in a queue, and messages that an exchange holds.

func releaseRetries(r *request) error {
	if _, err := r.queueOf(); err != nil {
		return err
	}
	return r.act(func(c *broker.Conn) error {
		n, e := c.ReleaseRetries(r.vars["queue"])
		if e != nil {
			return refusal(e)
		}
		return r.ok(api.Released{Released: n})
	})
}

func browseHeld(r *request, input input[ops.BrowseQuery]) error {
	x, err := r.exchangeOf()
	if err != nil {
		return err
	}
	in, err := input.decode()
	if err != nil {
		return err
	}
	a, g, err := r.browse(in, false)
	if err != nil {
		return err
	}
	a.Queue = x.Name
	if in.State == nil && in.Cursor == "" {
		a.From = broker.Before(broker.StageDelayed)
	}
	return r.browseWith((*broker.Conn).BrowseHeld, in, a, g)
}

func purgeHeld(r *request) error {
	x, err := r.exchangeOf()
	if err != nil {
		return err
	}
	return r.purgeWith((*broker.Conn).PurgeHeld, x.Name)
}

// showHeld sets the fields of an x-delayed-message exchange.
func (r *request) showHeld(x *api.Exchange, v *broker.ExchangeView) {
	h := r.s.opt.Broker.Held(v.VHost, v.Name)
	if !v.Delays() && h.Messages == 0 {
		return
	}
	x.DelayedRouting = "on-publish"
	if v.RoutesWhenDue() {
		x.DelayedRouting = "when-due"
	}
	x.MessagesDelayed, x.MessageBytesDelayed = new(h.Messages), new(h.Bytes)
	x.NextDelayedAt, x.LastDelayedAt = h.NextDue, h.LastDue
}
