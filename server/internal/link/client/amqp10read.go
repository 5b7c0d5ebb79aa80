package client

import (
	"errors"
	"fmt"
	"math"
	"time"

	wire "github.com/firemq/firemq/internal/frames/amqp10"
)

var (
	errPerformative = errors.New("the peer sent an invalid AMQP 1.0 frame")
	errCredit       = errors.New("the peer sent a message without credit")
)

func (c *AMQP10) expectHeader(header string) error {
	err := c.fill(len(header))
	if err != nil {
		return err
	}
	if string(c.unread[:len(header)]) != header {
		return errors.New("the peer does not accept this AMQP 1.0 handshake; check the URI's scheme, port and sasl parameter")
	}
	c.unread = c.unread[len(header):]
	return nil
}

// read handles frames until the connection ends.
func (c *AMQP10) read() error {
	_, err := c.readUntil(wire.Unknown)
	return err
}

// readUntil handles frames up to one of the given kind. Its fields are valid until the next read.
func (c *AMQP10) readUntil(kind wire.Descriptor) (wire.Fields, error) {
	for {
		f, size, err := wire.NextFrame(c.unread, c.frameMax)
		if err == nil && size > len(c.unread) {
			err = c.fill(size)
			size = 0
		}
		if err != nil {
			return wire.Fields{}, err
		}
		c.unread = c.unread[size:]
		if len(f.Body) == 0 {
			continue
		}
		d, fields, payload, err := f.Performative()
		if err == nil {
			err = c.handle(d, fields, payload)
		}
		if err != nil || d == kind {
			return fields, err
		}
	}
}

func (c *AMQP10) handle(d wire.Descriptor, f wire.Fields, payload []byte) (err error) {
	switch d {
	case wire.DescOpen:
		f.Skip(2) // container-id, hostname
		c.peerFrameMax = min(max(f.Uint(math.MaxUint32), wire.MinMaxFrameSize), c.frameMax)
		f.Skip(1) // channel-max
		c.peerIdle = time.Duration(f.Uint(0)) * time.Millisecond
	case wire.DescBegin:
		f.Skip(1) // remote-channel
		c.mu.Lock()
		c.nextIncoming = f.Uint(0)
		c.incomingEnd = c.nextIncoming
		c.windowEnd = min(f.Uint(0), sessionWindow)
		c.mu.Unlock()
	case wire.DescFlow:
		c.handleFlow(&f)
	case wire.DescTransfer:
		err = c.handleTransfer(&f, payload)
	case wire.DescDisposition:
		err = c.handleDisposition(&f)
	case wire.DescDetach:
		f.Skip(2) // handle, closed
		return c.closeFor(describe(f.Next(), "the peer detached the link"))
	case wire.DescEnd:
		return c.closeFor(describe(f.Next(), "the peer ended the session"))
	case wire.DescClose:
		return c.closeFor(describe(f.Next(), errClosed.Error()))
	}
	if f.Invalid {
		return errPerformative
	}
	return err
}

// closeFor ends the connection, which has no use without its link.
func (c *AMQP10) closeFor(reason error) error {
	c.answerClose(reason, closeFrame)
	return reason
}

// describe converts an error composite, which may be null.
func describe(v wire.Value, fallback string) error {
	if v == nil {
		return errors.New(fallback)
	}
	f := v.Fields()
	condition := f.Text()
	return fmt.Errorf("%s: %s", condition, f.Text())
}

func (c *AMQP10) handleFlow(f *wire.Fields) {
	var flow wire.Flow
	flow.Decode(f)
	c.changed = true
	c.mu.Lock()
	defer c.mu.Unlock()
	// Limits above half of the number space would compare as negative.
	c.windowEnd = flow.NextIncomingID + min(flow.IncomingWindow, sessionWindow)
	if !c.receiver && flow.HasCredit {
		c.creditEnd = flow.DeliveryCount + min(flow.Credit, sessionWindow)
	}
	drain := !c.receiver && flow.Drain && int32(c.creditEnd-c.deliveryCount) > 0
	if drain {
		c.deliveryCount = c.creditEnd
	}
	if flow.HasHandle && (flow.Echo || drain) {
		c.sendFlow()
	}
}

func (c *AMQP10) handleTransfer(f *wire.Fields, payload []byte) error {
	var t wire.Transfer
	t.Decode(f)
	first := c.incoming == nil
	if f.Invalid || !c.receiver || first && !t.HasDeliveryID {
		return errPerformative
	}
	c.mu.Lock()
	c.nextIncoming++
	if first {
		c.deliveryCount++
	}
	overrun := int32(c.creditEnd-c.deliveryCount) < 0
	c.incomingSize += len(payload)
	if t.Aborted {
		c.creditEnd++
	}
	if t.Aborted || int32(c.nextIncoming-c.renewAt) >= 0 {
		c.sendFlow()
	}
	if t.Aborted || !t.More {
		c.incomingSize = 0
	}
	c.mu.Unlock()
	if overrun {
		return errCredit
	}
	if first {
		c.awaitRoom()
		c.incoming = newMessage()
		c.incoming.tag = uint64(t.DeliveryID)
	}
	m := c.incoming
	m.BodySize += len(payload)
	if tooLarge, ok := m.Incomplete.(*TooLarge); ok {
		tooLarge.Size = m.BodySize
	} else {
		m.Incomplete = c.checkSize(m.BodySize, HeaderRoom)
	}
	if m.Incomplete == nil {
		m.Body = append(m.Body, payload...)
	} else {
		m.Body = nil
	}
	if t.Aborted || !t.More {
		c.incoming = nil
	}
	if !t.Aborted && !t.More {
		c.deliver(m)
	}
	return nil
}

func (c *AMQP10) handleDisposition(f *wire.Fields) error {
	var p wire.Disposition
	p.Decode(f)
	if f.Invalid || !p.Receiver {
		return nil
	}
	c.mu.Lock()
	unsent := int32(p.Last-c.completed) >= 0
	c.mu.Unlock()
	if unsent {
		return errors.New("the peer settled a message before it was complete")
	}
	o := outcome{last: p.Last, count: p.Last - p.First + 1}
	state := wire.Unknown
	if p.State != nil {
		state, _ = p.State.Described()
	}
	switch {
	case state == wire.DescAccepted:
	case state == wire.DescReleased:
		o.err = ErrUnroutable
	case state == wire.DescRejected:
		o.err = rejection(p.State)
	case state == wire.DescModified, p.Settled: // only acceptance lets the source forget a message
		o.err = ErrRejected
	default:
		return nil
	}
	c.report(&c.socket, o)
	return nil
}

func rejection(state wire.Value) error {
	f := state.Fields()
	reason := f.Next()
	if reason == nil {
		return ErrRejected
	}
	return fmt.Errorf("the destination rejects messages: %w", describe(reason, ""))
}
