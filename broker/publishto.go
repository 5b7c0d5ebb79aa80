package broker

// PublishTo is Publish without routing: only the named queue receives the message, which keeps its
// exchange and routing key. Consumers may trust those, so the user needs the impersonator tag in
// addition to write permission on the default exchange. The channel must not be transactional.
func (ch *Channel) PublishTo(queue []byte, p *Publish) *Error {
	if e := ch.mayPublishTo(p); e != nil {
		p.Msg.Release()
		return e
	}
	r, _ := ch.router().Route(nil, queue) // the default exchange always exists
	ch.conn.chargePublish(len(r.Queues) + ch.routes.TakeSteps())
	return ch.add(&publish{msg: p.Msg, seq: p.Seq, mandatory: p.Mandatory, queues: r.Queues})
}

func (ch *Channel) mayPublishTo(p *Publish) *Error {
	switch c := ch.conn; {
	case !c.mayWrite(nil) || !c.user.user.HasTag("impersonator"):
		return refuse(AccessRefused, "to keep a message's routing, user '%s' needs the impersonator tag and write access to amq.default", c.user.Name())
	case p.Fault != "":
		return refuse(PreconditionFailed, "%s", p.Fault)
	case len(ch.ops) > 0:
		return ch.Settle()
	}
	return nil
}
