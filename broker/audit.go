package broker

import (
	"fmt"
	"net"
)

// Audit logs an administrative action. details are slog key-value pairs that describe its object.
func (b *Broker) Audit(user string, peer net.Addr, action string, details ...any) {
	if b.opt.Audit != nil {
		b.opt.Audit.Info("audit", append([]any{"user", user, "peer", fmt.Sprint(peer), "action", action}, details...)...)
	}
}

// audit logs a client's destructive action. The HTTP API audits its own requests.
func (c *Conn) audit(action, kind, name string) {
	if !c.info.Internal {
		c.b.Audit(c.user.Name(), c.info.Remote, action, "vhost", c.vhost.name, kind, name)
	}
}
