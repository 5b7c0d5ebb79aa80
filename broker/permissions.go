package broker

import (
	"github.com/firemq/firemq/broker/auth"
	"github.com/firemq/firemq/route"
)

// The permission checks of a connection. All belong to its reader.

// rights are the user's permissions as they are now, nil when they were taken away.
func (c *Conn) rights() *auth.Access {
	if epoch := c.b.users.Epoch(); epoch != c.epoch && !c.UsesToken() {
		c.access, _ = c.b.users.Access(c.user.Name(), c.vhost.name)
		c.access, c.epoch = c.access.ForClient(c.info.ClientID), epoch
	}
	return c.access
}

// allowTopic checks the permission of a routing key on a topic exchange.
func (c *Conn) allowTopic(r auth.Right, x *Exchange, key []byte) *Error {
	if c.all {
		return nil
	}
	if a := c.rights(); x.kind != route.Topic || a != nil && a.TopicAllowed(r, []byte(x.Name), key) {
		return nil
	}
	return refusePermission("%s access to topic '%s' in %s refused for user '%s'",
		r, key, exchangeName(x.Name, c.vhost.name), c.user.Name())
}

// allow checks one permission; resource names what it is about in the refusal.
func (c *Conn) allow(r auth.Right, name string, resource func(name, vhost string) string) *Error {
	if a := c.rights(); c.all || a != nil && a.Allowed(r, name) {
		return nil
	}
	return refusePermission("%s access to %s refused for user '%s'", r, resource(name, c.vhost.name), c.user.Name())
}

func (c *Conn) allowQueue(r auth.Right, name string) *Error { return c.allow(r, name, queueName) }

func (c *Conn) allowExchange(r auth.Right, name string) *Error {
	if name == "" {
		name = defaultExchange
	}
	return c.allow(r, name, exchangeName)
}

// defaultExchange is the name of the exchange "" in permissions and texts.
const defaultExchange = "amq.default"

// mayWrite is allowExchange for a publish, which allocates nothing when it may.
func (c *Conn) mayWrite(exchange []byte) bool {
	a := c.rights()
	switch {
	case a == nil:
		return false
	case len(exchange) == 0:
		return a.Allowed(auth.Write, defaultExchange)
	}
	return a.AllowedBytes(auth.Write, exchange)
}

// CheckPublish returns the error that any publish to the exchange would get now.
func (c *Conn) CheckPublish(exchange string) *Error {
	c.costly()
	if e := c.allowExchange(rightWrite, exchange); e != nil || exchange == "" {
		return e
	}
	switch x, ok := c.b.Exchange(c.vhost.name, exchange); {
	case !ok:
		return refuse(NotFound, "no %s", exchangeName(exchange, c.vhost.name))
	case x.Internal:
		return refuse(AccessRefused, "cannot publish to internal %s", exchangeName(exchange, c.vhost.name))
	}
	return nil
}

// CheckQueueControl reports whether the user may both read and delete a queue.
func (c *Conn) CheckQueueControl(name string) *Error {
	if e := c.allowQueue(rightConfigure, name); e != nil {
		return e
	}
	return c.allowQueue(rightRead, name)
}

// CheckQueueWrite checks the write permission on a queue, which stream publishers need.
func (c *Conn) CheckQueueWrite(name string) *Error { return c.allowQueue(rightWrite, name) }

// CheckVHost checks that the user still has permissions in the vhost. Error: NotAllowed.
func (c *Conn) CheckVHost() *Error {
	if c.rights() == nil && !c.all {
		return c.vhostRefused()
	}
	return nil
}

func (c *Conn) vhostRefused() *Error {
	return refuse(NotAllowed, "access to vhost '%s' refused for user '%s'", c.vhost.name, c.user.Name())
}
