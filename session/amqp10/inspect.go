package amqp10

import (
	"maps"
	"math"
	"slices"
	"time"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/session/internal/driver"
)

// inspectTimeout bounds the wait for the reader, which runs no tasks once the connection has closed.
const inspectTimeout = 2 * time.Second

// peer is the connection's broker.Peer.
type peer struct {
	*driver.Driver
	c *connection
}

// Sessions implements broker.SessionLister.
func (p peer) Sessions() []broker.SessionView {
	done := make(chan []broker.SessionView, 1)
	p.Do(func() {
		var views []broker.SessionView
		for _, channel := range slices.Sorted(maps.Keys(p.c.sessions)) {
			views = append(views, p.c.sessions[channel].view())
		}
		done <- views
	})
	select {
	case views := <-done:
		return views
	case <-time.After(inspectTimeout):
		return nil
	}
}

var senderModes = [...]string{"unsettled", "settled", "mixed"}

func (s *session) view() broker.SessionView {
	s.c.d.Lock()
	defer s.c.d.Unlock()
	v := broker.SessionView{
		Channel: s.channel, HandleMax: maxHandle, Unsettled: s.unsettled.live,
		NextIncomingID: s.nextIncoming.Load(), IncomingWindow: incomingWindow - s.unrenewed,
		NextOutgoingID: s.nextOutgoing, RemoteIncomingWindow: s.remoteWindow,
	}
	for _, l := range s.links {
		switch l := l.(type) {
		case *incomingLink:
			v.Incoming = append(v.Incoming, broker.LinkView{
				Handle: l.handle, Name: l.name, Address: l.address, SettleMode: senderModes[l.senderMode],
				MaxMessageSize: uint64(l.maxSize), DeliveryCount: l.count, Credit: uint32(max(l.credit(), 0)),
			})
		case *outgoingLink:
			out := broker.LinkView{
				Handle: l.handle, Name: l.name, Address: l.address, Queue: l.queue, SettleMode: "unsettled",
				DeliveryCount: l.count, Credit: l.limit - l.count,
			}
			if l.settled {
				out.SettleMode = "settled"
			}
			if l.maxSize != math.MaxUint64 {
				out.MaxMessageSize = l.maxSize
			}
			v.Outgoing = append(v.Outgoing, out)
		}
	}
	return v
}
