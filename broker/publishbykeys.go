package broker

// PublishByKeys is Publish for routing keys that may exceed message.MaxName. Only p.Keys are
// authorized and routed. The message's own key is merely shown to consumers.
func (ch *Channel) PublishByKeys(p *Publish) *Error {
	m := p.Msg
	e := ch.Settle()
	if e == nil {
		e = ch.conn.CheckKeys(string(m.Exchange()), p.Keys...)
	}
	if e == nil && p.Fault != "" {
		e = refuse(PreconditionFailed, "%s", p.Fault)
	}
	if e != nil {
		m.Release()
		return e
	}
	queues, _ := ch.router().RouteKeys(nil, m.Exchange(), p.Keys, &content{b: ch.conn.b, m: m})
	ch.conn.chargePublish(len(queues) + ch.routes.TakeSteps())
	pub := publish{msg: m, seq: p.Seq, mandatory: p.Mandatory, queues: queues}
	if ch.tx != nil {
		return ch.tx.addPublish(ch, pub)
	}
	return ch.add(&pub)
}

// CheckKeys returns the error that a publish with these routing keys would get now.
func (c *Conn) CheckKeys(exchange string, keys ...[]byte) *Error {
	if e := c.allowExchange(rightWrite, exchange); e != nil || exchange == "" {
		return e
	}
	c.b.topo.RLock()
	x := c.vhost.exchanges[exchange]
	c.b.topo.RUnlock()
	switch {
	case x == nil:
		return refuse(NotFound, "no %s", exchangeName(exchange, c.vhost.name))
	case x.Internal:
		return refuse(AccessRefused, "cannot publish to internal %s", exchangeName(exchange, c.vhost.name))
	}
	for _, key := range keys {
		if e := c.allowTopic(rightWrite, x, key); e != nil {
			return e
		}
	}
	return nil
}
