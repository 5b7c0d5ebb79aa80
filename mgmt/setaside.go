package mgmt

import (
	"context"
	"errors"
	"time"

	"github.com/valyala/fasthttp"

	"github.com/firemq/firemq/internal/linkdef"
	"github.com/firemq/firemq/internal/ops"
)

// setAsideTimeout is how long a request waits for a link that is in the middle of an attempt.
const setAsideTimeout = 10 * time.Second

// setAside rejects the message that blocks a shovel or a federation link.
func setAside(r *request, input input[ops.SetAside]) error {
	link, found := r.s.opt.Shovels.BlockedBy(r.vars["id"])
	admin := r.user.HasTag(tagAdministrator)
	if !found || !admin && (link.VHost == "" || !r.s.opens(r.user, link.VHost)) {
		return notFound(ops.MessageNotFound, linkdef.ErrNotRefused.Error())
	}
	if !admin && link.SourceQueue != "" && !r.mayRead(link.SourceVHost, link.SourceQueue) {
		return notAuthorised("Setting a message aside needs the read permission on the link's source queue")
	}
	in, err := input.decode()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.Background(), setAsideTimeout)
	defer cancel()
	requeued, err := r.s.opt.Shovels.SetAside(ctx, r.vars["id"], in.Discard)
	_, needsConsent := errors.AsType[*linkdef.ConsentError](err)
	switch {
	case needsConsent:
		return failed(ops.WouldLoseMessages, fasthttp.StatusConflict, "conflict", "cannot set the message aside: "+err.Error()+
			`; make the queue dead-letter to a queue with room, or confirm with "discard": true (--discard in firemq ctl)`)
	case errors.Is(err, linkdef.ErrBusy):
		return r.unavailable(err.Error())
	case err != nil:
		return notFound(ops.MessageNotFound, err.Error())
	case requeued:
		return r.ok(ops.SetAsideResult{Result: "the source had already requeued the message, so the link dropped only its copy; " +
			"set it aside again when it blocks the link"})
	}
	return r.ok(ops.SetAsideResult{Result: "message set aside"})
}

// mayRead reports whether the user may consume a queue, and therefore reject its messages.
func (r *request) mayRead(vhost, queue string) bool {
	c, e := r.connectTo(vhost)
	if e != nil {
		return false
	}
	defer c.Close()
	return c.CheckQueueRead(queue) == nil
}
