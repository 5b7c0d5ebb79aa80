package server

import (
	"bytes"
	"context"
	"net"
	"testing"
	"time"

	"github.com/firemq/firemq/frames/amqp"
	"github.com/firemq/firemq/internal/rawamqp"
	"github.com/firemq/firemq/internal/tier"
)

// Requests, new connections and the shutdown overtake a burst. Progress is measured in messages.
func TestBurstDoesNotDelayOthersOrTheShutdown(t *testing.T) {
	tier.System(t)
	const queues, publishers, messages = 1500, 20, 1000
	s, _ := run(t, Options{AMQP: free})
	addr := s.AMQPAddr().String()
	conns := make([]net.Conn, 1+publishers)
	for i := range conns {
		conns[i] = rawamqp.Login(t, addr)
		defer conns[i].Close()
	}
	limit := []byte("\x0cx-max-lengthb\x0a") // the field table {x-max-length: 10}
	bind := (&amqp.QueueDeclare{Arguments: limit}).AppendFrame(nil, 1)
	bind = (&amqp.QueueBind{Exchange: []byte("amq.fanout")}).AppendFrame(bind, 1)
	for range queues {
		noError(t, rawamqp.Call(conns[0], bind, amqp.IDQueueBindOk))
	}
	q := s.Broker().Queues("/")[0]
	publish := (&amqp.BasicPublish{Exchange: []byte("amq.fanout")}).AppendFrame(nil, 1)
	burst := bytes.Repeat(amqp.AppendContentHeader(publish, 1, 0, []byte{0, 0}), messages)
	for _, c := range conns[1:] {
		_, err := c.Write(burst)
		noError(t, err)
	}
	noError(t, rawamqp.Call(conns[0], (&amqp.BasicQos{}).AppendFrame(nil, 1), amqp.IDBasicQosOk))
	rawamqp.Login(t, addr).Close()
	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	noError(t, s.Shutdown(ctx))
	if n := q.Counts().Stats.Publish; n > publishers*messages/2 {
		t.Errorf("%d of %d messages were routed first", n, publishers*messages)
	}
}
