package client

import (
	"context"
	"errors"
	"fmt"
	"math"
	"net"
	"time"

	wire "github.com/firemq/firemq/internal/frames/amqp10"
	"github.com/firemq/firemq/internal/linkdef"
)

const (
	// sessionWindow sets no limit.
	sessionWindow uint32 = math.MaxInt32
	// A session window counts frames. A receiver asks for small ones, so that a window of the size of
	// the budget also has room for the default prefetch count of small messages.
	senderFrameMax, receiverFrameMax = 128 << 10, 8 << 10
	// minWindowBytes is the smallest window of a receiver. It fits in the socket buffers.
	minWindowBytes = 64 << 10
	// durableTerminus makes a peer that creates a queue for an address create a durable one.
	durableTerminus uint32 = 1
	// stallTimeout is how long a sender may wait for credit before it counts as blocked.
	stallTimeout = time.Second
	// NoAckTimeout is an acknowledgement timeout of ten years in ms. RabbitMQ has no value for none.
	NoAckTimeout = 315_360_000_000
)

var (
	stateAccepted = wire.Value(wire.Append(nil, wire.Composite(wire.DescAccepted)))
	stateRejected = wire.Value(wire.Append(nil, wire.Composite(wire.DescRejected)))
	stateReleased = wire.Value(wire.Append(nil, wire.Composite(wire.DescReleased)))
	closeFrame    = wire.AppendFrame(nil, wire.FrameAMQP, 0, wire.Composite(wire.DescClose), nil)
)

// Terminus describes the link of an AMQP 1.0 connection.
type Terminus struct {
	Address  string
	Receiver bool // it receives nothing before StartReceiving
	Confirm  bool // a sender waits for outcomes
}

// AMQP10 is an AMQP 1.0 connection with one session and one link. All counters wrap around.
type AMQP10 struct {
	socket
	tracker
	receiver bool   // immutable
	frameMax uint32 // of input; immutable

	// Owned by the reader, which is the opening goroutine until the link is attached.
	peerFrameMax uint32
	peerIdle     time.Duration
	incoming     *Message // nil between deliveries

	// Guarded by mu.
	nextIncoming, nextOutgoing uint32 // transfer IDs
	windowEnd                  uint32 // the first transfer ID that the peer does not accept
	incomingEnd, renewAt       uint32 // the end of a receiver's window, and where the reader extends it
	deliveryCount, creditEnd   uint32
	incomingSize               int    // of the incomplete delivery
	limit                      int64  // credit that a receiver may still grant; negative: any amount
	completed                  uint32 // the ID of the first delivery that is not completely encoded

	// Owned by the owner.
	prefetch *Prefetch // of a receiver
	granted  int       // credit that is unused, or used by unsettled deliveries
	unsent   int       // messages at the end of tracker.sent that are not completely encoded
	partial  int       // encoded bytes of the first of them
	stalled  time.Time
	stall    *time.Timer // wakes the owner when Blocked changes
}

// OpenAMQP10 logs in over nc, which it owns from now on, and attaches a link. id.Name is also the
// container ID and the link's name. wake must not block.
func OpenAMQP10(ctx context.Context, nc net.Conn, uri *linkdef.URI, id Identity, t Terminus, wake func()) (*AMQP10, error) {
	frameMax := senderFrameMax
	if t.Receiver {
		frameMax = receiverFrameMax
	}
	c := &AMQP10{receiver: t.Receiver, frameMax: uint32(max(uri.Number("max_frame_size", frameMax), wire.MinMaxFrameSize))}
	err := c.init(nc, uri, wake)
	if err != nil {
		return nil, err
	}
	c.confirm = t.Confirm
	c.wakeOnWrite = !c.receiver && !t.Confirm
	err = c.login(ctx, uri, func() error { return c.handshake(uri, id, t) })
	if err != nil {
		return nil, err
	}
	c.running.Go(func() { c.abort(c.read()) })
	return c, nil
}

func (c *AMQP10) handshake(uri *linkdef.URI, id Identity, t Terminus) error {
	err := c.authenticate(uri)
	if err != nil {
		return err
	}
	idle := time.Duration(uri.Number("idle_time_out", 15_000)) * time.Millisecond
	c.send([]byte(wire.HeaderAMQP))
	c.sendFrame(wire.FrameAMQP, wire.Composite(wire.DescOpen, id.Name, uri.Hostname(), c.frameMax, nil, uint32(idle.Milliseconds()),
		nil, nil, nil, nil, wire.Map{wire.Symbol("product"), id.Product, wire.Symbol("connection_name"), id.Name}))
	err = c.expectHeader(wire.HeaderAMQP)
	if err == nil {
		_, err = c.readUntil(wire.DescOpen)
	}
	if err != nil {
		return err
	}
	// The standard advises to announce half of the real timeout.
	interval := idle
	if c.peerIdle > 0 {
		interval = max(min(interval, c.peerIdle/2), closeReplyTimeout)
	}
	c.keepAlive([]byte(wire.EmptyFrame), interval, 2*idle)

	c.sendFrame(wire.FrameAMQP, wire.Composite(wire.DescBegin, nil, uint32(0), c.minWindow(), wire.OutgoingWindow))
	_, err = c.readUntil(wire.DescBegin)
	if err != nil {
		return err
	}
	return c.attach(id.Name, t)
}

func (c *AMQP10) authenticate(uri *linkdef.URI) error {
	mechanism := uri.Mechanism()
	if mechanism == "" {
		return nil
	}
	c.send([]byte(wire.HeaderSASL))
	err := c.expectHeader(wire.HeaderSASL)
	if err != nil {
		return err
	}
	offer, err := c.readUntil(wire.DescSASLMechanisms)
	if err != nil {
		return err
	}
	if !offer.Next().Contains(mechanism) {
		return fmt.Errorf("the peer does not offer the SASL mechanism %s; check the URI's user and its sasl parameter", mechanism)
	}
	response := []byte{}
	if mechanism == "PLAIN" {
		response = plainResponse(uri)
	}
	c.sendFrame(wire.FrameSASL, wire.Composite(wire.DescSASLInit, wire.Symbol(mechanism), response))
	result, err := c.readUntil(wire.DescSASLOutcome)
	if err == nil && result.Uint(1) != 0 {
		err = errors.New("login refused; check the URI's user and password")
	}
	return err
}

func (c *AMQP10) attach(name string, t Terminus) error {
	terminus := func(kind wire.Descriptor, fields ...any) wire.Value {
		return wire.Append(nil, wire.Composite(kind, fields...))
	}
	a := wire.Attach{Name: name, Receiver: c.receiver, Source: terminus(wire.DescSource), Target: terminus(wire.DescTarget)}
	if a.Receiver {
		a.Source = terminus(wire.DescSource, t.Address, durableTerminus)
		a.Properties = wire.Append(nil, wire.Map{
			wire.Symbol("rabbitmq:consumer-timeout"), uint64(NoAckTimeout),
			wire.Symbol("firemq:count-disconnects"), false,
		})
	} else {
		a.Target = terminus(wire.DescTarget, t.Address, durableTerminus)
	}
	if !a.Receiver && !t.Confirm {
		a.SenderMode = wire.SenderSettled
	}
	c.sendFrame(wire.FrameAMQP, a.Performative())
	fields, err := c.readUntil(wire.DescAttach)
	if err != nil {
		return err
	}
	var peer wire.Attach
	peer.Decode(&fields)
	if a.Receiver && peer.Source == nil || !a.Receiver && peer.Target == nil {
		_, err = c.readUntil(wire.DescDetach) // which has the reason, and is always an error
		return err
	}
	if a.Receiver {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.deliveryCount = peer.DeliveryCount
		c.creditEnd = c.deliveryCount
	}
	return nil
}

// StartReceiving keeps the link's credit at the prefetch count, until it has granted limit messages
// in total. A negative limit is none.
func (c *AMQP10) StartReceiving(prefetch *Prefetch, limit int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.prefetch, c.limit = prefetch, limit
	c.grant()
}

// StopGranting ends the renewal of credit. It returns the credit that is unused or belongs to unsettled
// deliveries, and whether a delivery is incomplete.
func (c *AMQP10) StopGranting() (granted int, arriving bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.limit = 0
	return c.granted, c.incomingSize > 0
}

// grant renews the credit. mu is held.
func (c *AMQP10) grant() {
	n := int64(max(0, c.prefetch.Count-c.granted))
	if c.limit >= 0 {
		n = min(n, c.limit)
		c.limit -= n
	}
	c.granted += int(n)
	c.creditEnd += uint32(n)
	c.sendFlow()
}

func (c *AMQP10) sendFrame(frameType byte, performative wire.Described) {
	c.send(wire.AppendFrame(nil, frameType, 0, performative, nil))
}

// sendFlow writes the state of the session and the link. mu is held.
func (c *AMQP10) sendFlow() {
	flow := wire.Flow{
		NextIncomingID: c.nextIncoming, IncomingWindow: c.extendWindow(), NextOutgoingID: c.nextOutgoing,
		HasHandle: true, DeliveryCount: c.deliveryCount, Credit: uint32(max(0, int32(c.creditEnd-c.deliveryCount))),
	}
	out := c.output()
	*out = flow.AppendFrame(*out, 0)
	c.flush()
}

func (c *AMQP10) minWindow() uint32 {
	if !c.receiver {
		return sessionWindow
	}
	return max(1, minWindowBytes/c.frameMax)
}

// extendWindow returns how many more frames the peer may send. Credit counts messages, whose size can
// grow at any time, so the window keeps the input within the budget. RabbitMQ would give up on a
// connection that is not read, and can leave its deliveries with the dead session. mu is held.
func (c *AMQP10) extendWindow() uint32 {
	room := maxHeld - c.held
	if c.creditEnd != c.deliveryCount { // otherwise no delivery can follow the incomplete one
		room -= c.incomingSize
	}
	window := max(c.minWindow(), uint32(max(0, room))/c.frameMax)
	if left := int32(c.incomingEnd - c.nextIncoming); left > int32(window) {
		window = uint32(left) // those frames may be under way
	}
	c.incomingEnd = c.nextIncoming + window
	c.renewAt = c.nextIncoming + (window+1)/2
	return window
}

// Ack accepts the oldest unsettled deliveries, which are given in order, and frees them.
func (c *AMQP10) Ack(deliveries []*Message) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.settle(deliveries, stateAccepted)
}

// Reject returns the oldest unsettled delivery to the peer, and frees it. Without requeue, the peer
// dead-letters or discards it.
func (c *AMQP10) Reject(m *Message, requeue bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	state := stateRejected
	if requeue {
		state = stateReleased
	}
	if requeue && c.limit >= 0 {
		c.limit++
	}
	c.settle([]*Message{m}, state)
}

// settle sends an outcome. mu is held.
func (c *AMQP10) settle(deliveries []*Message, state wire.Value) {
	d := wire.Disposition{
		Receiver: true, Settled: true, State: state,
		First: uint32(deliveries[0].tag), Last: uint32(deliveries[len(deliveries)-1].tag),
	}
	out := c.output()
	*out = d.AppendFrame(*out, 0)
	c.granted -= len(deliveries)
	c.release(deliveries)
	c.grant()
}

// Publish queues a message until Flush. The connection uses m until m.Done is set.
func (c *AMQP10) Publish(m *Message) {
	c.track(m)
	c.unsent++
}

// Flush writes as many of the published messages as the peer's credit and window allow.
func (c *AMQP10) Flush() {
	c.mu.Lock()
	defer c.mu.Unlock()
	before := c.nextOutgoing
	for c.unsent > 0 && c.err == nil && c.mayTransfer() {
		c.transfer()
	}
	c.flush()
	if c.unsent == 0 || c.nextOutgoing != before {
		c.stalled = time.Time{}
	}
	if c.unsent > 0 && c.stalled.IsZero() {
		c.stalled = time.Now()
		if c.stall == nil {
			c.stall = time.AfterFunc(stallTimeout, c.wake)
		}
		c.stall.Reset(stallTimeout)
	}
}

func (c *AMQP10) mayTransfer() bool {
	hasCredit := c.partial > 0 || int32(c.creditEnd-c.deliveryCount) > 0
	return hasCredit && int32(c.windowEnd-c.nextOutgoing) > 0
}

// transfer encodes the next frame of the first unsent message. mu is held.
func (c *AMQP10) transfer() {
	m := c.sent.All()[c.sent.Len()-c.unsent]
	if c.partial == 0 {
		c.deliveryCount++
	}
	rest := m.Body[c.partial:]
	payload := rest[:min(len(rest), int(c.peerFrameMax-wire.MaxControlSize))]
	t := wire.Transfer{DeliveryID: c.completed, Settled: !c.confirm, More: len(payload) < len(rest)}
	out := c.output()
	*out = t.AppendFrame(*out, 0, len(payload))
	c.appendBody(m, payload)
	c.nextOutgoing++
	c.partial += len(payload)
	if !t.More {
		c.markEnd(m)
		c.partial = 0
		c.unsent--
		c.completed++
	}
}

// Collect sets Done and Err of the published messages whose result is known.
func (c *AMQP10) Collect() { c.collect(&c.socket) }

// Blocked returns the reason why the peer accepts no messages, or "".
func (c *AMQP10) Blocked() string {
	if c.stalled.IsZero() || time.Since(c.stalled) < stallTimeout {
		return ""
	}
	return "the destination grants no credit; check its alarms"
}

// Close ends the connection. The peer requeues the unsettled deliveries.
func (c *AMQP10) Close() {
	if c.stall != nil {
		c.stall.Stop()
	}
	c.shutdown(func() {
		// RabbitMQ processes the last dispositions only if their session is ended first. The reader
		// closes the connection when the peer has answered.
		c.sendFrame(wire.FrameAMQP, wire.Composite(wire.DescEnd))
		<-c.done
	})
}
