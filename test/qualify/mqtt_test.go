//go:build linux

package qualify

import (
	"context"
	"fmt"
	"sync"

	"github.com/eclipse/paho.golang/paho"
)

// mqttSession is how a client connects over MQTT 5.
type mqttSession struct {
	id         string
	persistent bool
	pinger     paho.Pinger         // optional
	receive    func(*paho.Publish) // optional
}

// use calls f with a context that also ends with the connection.
func (s mqttSession) use(f func(ctx context.Context, c *paho.Client, resumed bool) error) client {
	return func(ctx context.Context, n *node) error {
		ctx, cancel := context.WithCancelCause(ctx)
		socket, err := dial(ctx, n.Addr("mqtt"))
		if err != nil {
			cancel(err)
			return err
		}
		// The library can still deliver after a disconnect, when the next connection has begun.
		var delivering sync.Mutex
		defer func() {
			delivering.Lock()
			defer delivering.Unlock()
			cancel(nil)
		}()
		c := paho.NewClient(paho.ClientConfig{
			Conn:               socket,
			PingHandler:        s.pinger,
			OnClientError:      cancel,
			OnServerDisconnect: func(*paho.Disconnect) { cancel(errDisconnected) },
		})
		c.AddOnPublishReceived(func(r paho.PublishReceived) (bool, error) {
			delivering.Lock()
			defer delivering.Unlock()
			if ctx.Err() != nil {
				socket.Close() // before the library acknowledges the message
				return false, nil
			}
			s.receive(r.Packet)
			return true, nil
		})
		connect := &paho.Connect{
			ClientID: s.id, CleanStart: !s.persistent, KeepAlive: 600,
			UsernameFlag: true, Username: n.user(), PasswordFlag: true, Password: []byte(n.user()),
		}
		if n.vhost != "" {
			connect.Username = n.vhost + ":" + n.user()
		}
		if s.persistent {
			connect.Properties = &paho.ConnectProperties{SessionExpiryInterval: new(uint32(3600))}
		}
		connack, err := c.Connect(ctx, connect)
		if err != nil {
			return err
		}
		return f(ctx, c, connack.SessionPresent)
	}
}

// publishMQTT publishes with QoS 1 and 2 in turn. A retained message goes to the topic of its key.
func publishMQTT(s *source, retain bool) client {
	return mqttSession{id: s.name}.use(func(ctx context.Context, c *paho.Client, _ bool) error {
		for batch := range s.batches(ctx) {
			for _, m := range batch {
				topic := "load/" + s.name
				if retain {
					topic = fmt.Sprint("state/", m.key())
				}
				response, err := c.Publish(ctx, &paho.Publish{Topic: topic, QoS: byte(1 + m.number%2), Retain: retain, Payload: m.body()})
				if err != nil {
					return err
				}
				if response.ReasonCode >= 0x80 {
					return fmt.Errorf("publish refused with %#x", response.ReasonCode)
				}
				confirm(m)
			}
		}
		return context.Cause(ctx)
	})
}

func subscribeMQTT(ctx context.Context, c *paho.Client, filter string) error {
	_, err := c.Subscribe(ctx, &paho.Subscribe{Subscriptions: []paho.SubscribeOptions{{Topic: filter, QoS: 1}}})
	return err
}

// consumeMQTT subscribes only once, and then calls subscribed. After that the session must persist.
func consumeMQTT(s *sink, subscribed func()) client {
	session := mqttSession{id: "subscriber", persistent: true, receive: func(p *paho.Publish) { s.deliver(p.Payload, p.Duplicate()) }}
	exists := false
	return session.use(func(ctx context.Context, c *paho.Client, resumed bool) error {
		if exists && !resumed {
			s.ledger.violate("loss: the session of %s is gone", s.name)
		}
		if !exists {
			if err := subscribeMQTT(ctx, c, "load/#"); err != nil {
				return err
			}
			exists = true
			subscribed()
		}
		<-ctx.Done()
		return context.Cause(ctx)
	})
}

func readRetained(s *sink) client {
	session := mqttSession{id: "auditor", receive: func(p *paho.Publish) { s.deliver(p.Payload, false) }}
	return session.use(func(ctx context.Context, c *paho.Client, _ bool) error {
		if err := subscribeMQTT(ctx, c, "state/#"); err != nil {
			return err
		}
		<-ctx.Done()
		return context.Cause(ctx)
	})
}
