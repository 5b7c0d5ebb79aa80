package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/firemq/firemq/frames/amqp"
	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/linkdef"
)

// MainChannel carries messages and every Call.
const MainChannel = 1

// ErrCancelled reports that the peer ended the consumer, usually because its queue was deleted.
var ErrCancelled = errors.New("the consumer was cancelled")

// Refusal is the peer's reason for closing a channel or the connection.
type Refusal struct {
	Code uint16
	Text string
	// Channel is the channel that was closed, or 0 for the connection.
	Channel uint16
}

func (r *Refusal) Error() string { return r.Text }

// Code returns the reply code of a Refusal, and 0 for any other error.
func Code(err error) uint16 {
	r, ok := errors.AsType[*Refusal](err)
	if !ok {
		return 0
	}
	return r.Code
}

// AMQP091 is an AMQP 0-9-1 connection.
type AMQP091 struct {
	ClusterName string // the peer's; "" if it has none
	IsRabbitMQ  bool

	socket
	tracker
	frameMax   uint32 // immutable after the handshake
	channelMax uint16
	replies    chan reply

	content content // owned by the reader

	// Guarded by mu.
	blocked    string // the peer's reason
	cancelling bool

	owed uint64 // the last delivery tag that awaits SendAcks, or 0; owned by the owner
}

type reply struct {
	id   amqp.MethodID
	args []byte
}

// OpenAMQP091 logs in over nc, which it owns from now on, and opens MainChannel. wake must
// not block.
func OpenAMQP091(ctx context.Context, nc net.Conn, uri *linkdef.URI, id Identity, wake func()) (*AMQP091, error) {
	c := &AMQP091{replies: make(chan reply, 2)}
	err := c.init(nc, uri, wake)
	if err != nil {
		return nil, err
	}
	frameMax := uint32(max(uri.Number("frame_max", 128<<10), amqp.MinFrameMax))
	c.running.Go(func() { c.abort(c.read(frameMax + HeaderRoom)) })
	err = c.login(ctx, uri, func() error { return c.handshake(uri, id, frameMax) })
	if err != nil {
		return nil, err
	}
	return c, nil
}

// handshake needs no context, because login aborts the socket.
func (c *AMQP091) handshake(uri *linkdef.URI, id Identity, frameMax uint32) error {
	ctx := context.Background()
	c.send([]byte(amqp.ProtocolHeader))
	var start amqp.ConnectionStart
	err := c.await(ctx, &start)
	if err != nil {
		return err
	}
	server, _ := table.Decode(start.ServerProperties)
	clusterName, _ := server.Get("cluster_name")
	platform, _ := server.Get("platform") // FireMQ's product name is configurable
	c.ClusterName = clusterName.Str
	c.IsRabbitMQ = strings.HasPrefix(platform.Str, "Erlang")
	if !strings.Contains(" "+string(start.Mechanisms)+" ", " "+uri.Mechanism()+" ") {
		return fmt.Errorf("the peer offers the mechanisms %q; set auth_mechanism to one of them", start.Mechanisms)
	}

	c.Send(0, startOk(uri, id))
	var tune amqp.ConnectionTune
	err = c.await(ctx, &tune)
	if err != nil {
		return err
	}
	heartbeat := negotiate(uint16(min(uri.Number("heartbeat", 10), math.MaxUint16)), tune.Heartbeat)
	c.channelMax = negotiate(uint16(min(uri.Number("channel_max", 2047), math.MaxUint16)), tune.ChannelMax)
	c.frameMax = max(negotiate(frameMax, tune.FrameMax), amqp.MinFrameMax)
	c.Send(0, &amqp.ConnectionTuneOk{ChannelMax: c.channelMax, FrameMax: c.frameMax, Heartbeat: heartbeat})
	interval := time.Duration(heartbeat) * time.Second
	c.keepAlive(amqp.AppendHeartbeat(nil), interval/2, 3*interval)

	c.Send(0, &amqp.ConnectionOpen{VirtualHost: []byte(uri.VHost)})
	err = c.await(ctx, new(amqp.ConnectionOpenOk))
	if err != nil {
		return err
	}
	return c.openChannel(ctx, MainChannel)
}

// negotiate returns the lower limit. The peer's is 0 if it has none.
func negotiate[T uint16 | uint32](own, peer T) T { return min(own, cmp.Or(peer, own)) }

func startOk(uri *linkdef.URI, id Identity) *amqp.ConnectionStartOk {
	var capabilities table.Table
	for _, c := range []string{"authentication_failure_close", "basic.nack", "connection.blocked", "consumer_cancel_notify", "publisher_confirms"} {
		capabilities.Set(c, table.BoolValue(true))
	}
	m := &amqp.ConnectionStartOk{Mechanism: []byte(uri.Mechanism()), Locale: []byte("en_US")}
	m.ClientProperties = table.Append(nil, table.Table{
		{Name: "product", Value: table.StringValue(id.Product)},
		{Name: "connection_name", Value: table.StringValue(id.Name)},
		{Name: "capabilities", Value: table.TableValue(capabilities)},
	})
	switch uri.Mechanism() {
	case "PLAIN":
		m.Response = plainResponse(uri)
	case "AMQPLAIN":
		m.Response = table.Append(nil, table.Table{
			{Name: "LOGIN", Value: table.StringValue(uri.User)},
			{Name: "PASSWORD", Value: table.StringValue(uri.Password())},
		})
	}
	return m
}

func plainResponse(uri *linkdef.URI) []byte {
	return []byte("\x00" + uri.User + "\x00" + uri.Password())
}

func (c *AMQP091) openChannel(ctx context.Context, channel uint16) error {
	c.Send(channel, new(amqp.ChannelOpen))
	return c.await(ctx, new(amqp.ChannelOpenOk))
}

// OpenSecondChannel returns a further channel for Send, or MainChannel if the peer allows only one.
func (c *AMQP091) OpenSecondChannel(ctx context.Context) (uint16, error) {
	if c.channelMax == 1 {
		return MainChannel, nil
	}
	return MainChannel + 1, c.openChannel(ctx, MainChannel+1)
}

// Send writes a method that has no reply. If the peer refuses it, the connection fails.
func (c *AMQP091) Send(channel uint16, m amqp.Method) {
	c.mu.Lock()
	defer c.mu.Unlock()
	out := c.output()
	*out = m.AppendFrame(*out, channel)
	c.flush()
}

// Call sends a method and decodes its reply into response, which may be nil. Deliveries that arrive
// meanwhile are not limited by size, so a consumer should call it only while it is idle.
func (c *AMQP091) Call(ctx context.Context, request, response amqp.Method) error {
	err := c.Err()
	if err != nil && err != ErrCancelled {
		return err
	}
	c.Send(MainChannel, request)
	return c.await(ctx, response)
}

// Try is Call for a request that the peer may refuse. A refusal reopens the channel, which loses
// its consumer, prefetch count and confirm mode.
func (c *AMQP091) Try(ctx context.Context, request, response amqp.Method) error {
	err := c.Call(ctx, request, response)
	refusal, ok := err.(*Refusal)
	if !ok || refusal.Channel != MainChannel {
		return err
	}
	c.mu.Lock()
	if !c.closed {
		c.err = nil
	}
	c.mu.Unlock()
	return cmp.Or(c.openChannel(ctx, MainChannel), err)
}

func (c *AMQP091) await(ctx context.Context, response amqp.Method) error {
	c.setAwaiting(true)
	defer c.setAwaiting(false)
	select {
	case r := <-c.replies:
		switch {
		case r.id == amqp.IDChannelClose:
			return c.Err()
		case response == nil:
			return nil
		case r.id != response.ID():
			return fmt.Errorf("the peer sent %s instead of %s", r.id, response.ID())
		}
		return response.Decode(r.args)
	case <-c.done:
	case <-ctx.Done():
		c.abort(context.Cause(ctx)) // the late reply would be taken for the next one
	}
	return c.Err()
}

func (c *AMQP091) setAwaiting(on bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.awaiting = on
	c.room.Signal()
}

// SetPrefetch applies to the consumers that start afterwards. It does not wait for the reply.
func (c *AMQP091) SetPrefetch(count int) {
	c.Send(MainChannel, &amqp.BasicQos{PrefetchCount: uint16(count)})
}

// Cancel ends a consumer. Cancelling is true until the peer has replied.
func (c *AMQP091) Cancel(tag string) {
	c.setCancelling(true)
	c.Send(MainChannel, &amqp.BasicCancel{ConsumerTag: []byte(tag)})
}

// Cancelling reports whether deliveries can still arrive for a cancelled consumer.
func (c *AMQP091) Cancelling() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.cancelling
}

func (c *AMQP091) setCancelling(on bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.cancelling = on
}

// Ack acknowledges the oldest unacknowledged deliveries, which are given in order, and frees them.
func (c *AMQP091) Ack(deliveries []*Message) {
	c.AckLater(deliveries)
	c.SendAcks()
}

// AckLater is Ack, except that the peer learns of it at the next Ack, SendAcks or Close.
func (c *AMQP091) AckLater(deliveries []*Message) {
	c.owed = deliveries[len(deliveries)-1].tag
	c.Release(deliveries)
}

// OwesAcks reports whether SendAcks has anything to send.
func (c *AMQP091) OwesAcks() bool { return c.owed != 0 }

// SendAcks completes AckLater.
func (c *AMQP091) SendAcks() {
	ack := amqp.BasicAck{DeliveryTag: c.owed, Multiple: true}
	if ack.DeliveryTag == 0 {
		return
	}
	c.owed = 0
	c.mu.Lock()
	defer c.mu.Unlock()
	if refusal, ok := c.err.(*Refusal); ok && refusal.Channel == MainChannel {
		return // a frame on a closed channel is a protocol error
	}
	out := c.output()
	*out = ack.AppendFrame(*out, MainChannel)
	c.flush()
}

// Reject returns the oldest unacknowledged delivery to the peer, and frees it. Without requeue, the
// peer dead-letters or discards it.
func (c *AMQP091) Reject(m *Message, requeue bool) {
	c.Send(MainChannel, &amqp.BasicReject{DeliveryTag: m.tag, Requeue: requeue})
	c.Release([]*Message{m})
}

// StartPublishing must precede Publish. Without confirm, a message is done when it has been written.
func (c *AMQP091) StartPublishing(ctx context.Context, confirm bool) error {
	c.confirm, c.first = confirm, 1
	if confirm {
		return c.Call(ctx, new(amqp.ConfirmSelect), nil)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.wakeOnWrite = true
	return nil
}

// Publish buffers a message until Flush. The connection uses m until m.Done is set.
func (c *AMQP091) Publish(m *Message) {
	c.track(m)
	publish := amqp.BasicPublish{Exchange: m.Exchange, RoutingKey: m.Key, Mandatory: m.Mandatory}
	c.mu.Lock()
	defer c.mu.Unlock()
	out := c.output()
	*out = publish.AppendFrame(*out, MainChannel)
	*out = amqp.AppendContentHeader(*out, MainChannel, len(m.Body), m.Props)
	for part := range slices.Chunk(m.Body, int(c.frameMax-amqp.FrameOverhead)) {
		*out = amqp.AppendBodyHead(*out, MainChannel, len(part))
		c.appendBody(m, part)
		*out = amqp.AppendFrameEnd(*out)
	}
	c.markEnd(m)
}

// Flush starts to write the published messages.
func (c *AMQP091) Flush() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.flush()
}

// Collect sets Done and Err of the published messages whose result is known.
func (c *AMQP091) Collect() { c.collect(&c.socket) }

// Blocked returns the reason why the peer accepts no messages, or "".
func (c *AMQP091) Blocked() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.blocked
}

// Close ends the connection. The peer requeues the unacknowledged deliveries.
func (c *AMQP091) Close() {
	c.SendAcks()
	c.shutdown(func() {
		// RabbitMQ processes the last acknowledgements only if their channel is closed first.
		c.Call(context.Background(), &amqp.ChannelClose{ReplyCode: amqp.CodeReplySuccess}, nil)
		c.Send(0, &amqp.ConnectionClose{ReplyCode: amqp.CodeReplySuccess})
		<-c.done
	})
}
