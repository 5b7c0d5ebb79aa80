package mgmt

import (
	"cmp"
	"fmt"
	"strconv"

	"github.com/valyala/fasthttp"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/internal/ops"
	"github.com/firemq/firemq/internal/private"
)

// closeConnections closes the connections, unless the caller or the broker's settings ask for a guard
// that refuses the loss. The connections that have no part in that loss are closed even then, because
// closing a user's connections is how an operator ends a login.
func (r *request) closeConnections(input input[ops.CloseReason], conns ...broker.ConnRef) error {
	in, err := input.decode()
	if err != nil {
		return err
	}
	allowDrops, err := r.allowsDrops(in)
	if err != nil {
		return err
	}
	guarded := r.review.AddClosing(r.s.opt.Broker, conns, allowDrops)
	var cause, fix string
	switch {
	case r.isPreview():
	case guarded > 0:
		cause = fmt.Sprintf("closing would drop %d of the requeued messages", guarded)
		fix = "Raise the limits of their queues, or add --allow-drops (?allow-drops=true)"
		if allowDrops == nil { // RabbitMQ's tools have no such option
			fix += ". The broker's setting compat.guard_closing asks for this check"
		}
	case r.review.Exceeded() && len(conns) > 1:
		cause = fmt.Sprintf("closing would lose %d of the messages, but the limit is %d", r.review.Lost-private.Of(r.review).Expired(), *r.review.MaxLost)
		if r.review.Uncounted {
			cause = "the loss cannot be counted"
		}
		fix = "Preview the close again, and then raise or omit the limit"
	}
	if cause != "" {
		closable := private.Of(r.review).Closable(r.s.opt.Broker, conns, allowDrops)
		closeAll(closable, in.Reason)
		if len(closable) > 0 { // other requests are audited only on success
			r.auditDetails = append(r.auditDetails, "completed", false, "connections", len(closable))
			r.audit()
		}
		reason := fmt.Sprintf("%s, so %s. %s", cause, describeStaying(len(closable), len(conns)), fix)
		return failed(ops.WouldLoseMessages, fasthttp.StatusConflict, "conflict", reason).because(reason)
	}
	if e := r.review.Approve(); e != nil {
		return refusal(e)
	}
	closeAll(conns, in.Reason)
	return r.done(false)
}

// allowsDrops returns the caller's choice, or nil if the broker's settings decide.
func (r *request) allowsDrops(in *ops.CloseReason) (*bool, error) {
	if in.AllowDrops.Present {
		allow, err := strconv.ParseBool(in.AllowDrops.Text())
		if err != nil {
			return nil, badRequest("allow-drops must be true or false")
		}
		return &allow, nil
	}
	if r.review.MaxLost != nil { // the caller has said which loss it accepts
		return new(true), nil
	}
	return nil, nil
}

func closeAll(conns []broker.ConnRef, reason string) {
	for _, c := range conns {
		c.Close(&broker.Error{Kind: broker.ConnectionForced, Text: cmp.Or(reason, "Closed via management plugin")})
	}
}

func describeStaying(closed, total int) string {
	if closed == 0 {
		return "the client stays connected"
	}
	return fmt.Sprintf("only %d of the %d connections were closed", closed, total)
}
