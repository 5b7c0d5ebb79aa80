package amqp10

import (
	"errors"
	"fmt"
	"math"
)

// The protocol headers of the AMQP and SASL layers.
const (
	HeaderAMQP = "AMQP\x00\x01\x00\x00"
	HeaderSASL = "AMQP\x03\x01\x00\x00"
)

// Frame types.
const (
	FrameAMQP = 0
	FrameSASL = 1
)

// Sizes in bytes.
const (
	FrameHeaderSize = 8
	MinMaxFrameSize = 512
	// MaxControlSize bounds a flow frame, a disposition frame without its state, and a transfer
	// frame without its payload, as this package writes them.
	MaxControlSize = 64
)

// EmptyFrame is a heartbeat.
const EmptyFrame = "\x00\x00\x00\x08\x02\x00\x00\x00"

// Frame is one frame. Body aliases the input and is empty for a heartbeat.
type Frame struct {
	Type    byte
	Channel uint16
	Body    []byte
}

// NextFrame reads the frame that starts b. If size exceeds len(b), the frame is incomplete and
// needs at least that many bytes. After an error, the position of the next frame is unknown.
func NextFrame(b []byte, maxSize uint32) (f Frame, size int, err error) {
	if len(b) < FrameHeaderSize {
		return f, FrameHeaderSize, nil
	}
	n, offset := be.Uint32(b), 4*uint32(b[4])
	switch {
	case n > maxSize:
		return f, 0, fmt.Errorf("frame size (%d bytes) exceeds the maximum frame size (%d bytes)", n, maxSize)
	case offset < FrameHeaderSize || offset > n:
		return f, 0, fmt.Errorf("data offset %d is invalid in a frame of %d bytes", b[4], n)
	case int(n) > len(b):
		return f, int(n), nil
	}
	return Frame{Type: b[5], Channel: be.Uint16(b[6:]), Body: b[offset:n]}, int(n), nil
}

var errPerformative = errors.New("the frame body does not start with a described list")

// Performative validates the start of the body and returns it with the payload that follows.
func (f *Frame) Performative() (d Descriptor, fields Fields, payload []byte, err error) {
	v, payload, err := Check(f.Body)
	if err != nil {
		return Unknown, fields, nil, err
	}
	d, v = v.Described()
	if fields = v.Fields(); fields.Invalid || d == Unknown {
		return Unknown, fields, nil, errPerformative
	}
	return d, fields, payload, nil
}

// AppendFrame writes a frame with any performative.
func AppendFrame(dst []byte, frameType byte, channel uint16, performative Described, payload []byte) []byte {
	at := len(dst)
	dst = append(dst, 0, 0, 0, 0, 2, frameType, byte(channel>>8), byte(channel))
	dst = append(Append(dst, performative), payload...)
	be.PutUint32(dst[at:], uint32(len(dst)-at))
	return dst
}

func openFrame(dst []byte, channel uint16, d Descriptor) (b []byte, at int) {
	return append(dst, 0, 0, 0, 0, 2, FrameAMQP, byte(channel>>8), byte(channel),
		codeDescribed, codeSmallUlong, byte(d), codeList, 0, 0), len(dst)
}

// closeFrame ends a frame from openFrame, to which the caller will add payload bytes.
func closeFrame(dst []byte, at, fields, payload int) []byte {
	dst = closeCompound(dst, at+FrameHeaderSize+3, fields)
	be.PutUint32(dst[at:], uint32(len(dst)-at+payload))
	return dst
}

// Transfer is the transfer performative.
type Transfer struct {
	Handle, DeliveryID, Format     uint32
	HasDeliveryID                  bool
	Settled, More, Resume, Aborted bool
	State                          Value
}

// Decode reads the fields; see Fields.Invalid.
func (t *Transfer) Decode(f *Fields) {
	t.Handle = f.Required().Uint(0)
	t.DeliveryID, t.HasDeliveryID = f.OptionalUint()
	f.Skip(1) // delivery-tag
	t.Format, t.Settled, t.More = f.Uint(0), f.Bool(), f.Bool()
	f.Skip(1) // rcv-settle-mode
	t.State, t.Resume, t.Aborted = f.Next(), f.Bool(), f.Bool()
}

// AppendFrame writes the frame without its payload. The delivery ID doubles as the delivery tag.
func (t *Transfer) AppendFrame(dst []byte, channel uint16, payload int) []byte {
	dst, at := openFrame(dst, channel, DescTransfer)
	dst = appendUint(appendUint(dst, t.Handle), t.DeliveryID)
	dst = appendUint(be.AppendUint32(append(dst, codeBinary, 4), t.DeliveryID), t.Format)
	return closeFrame(appendBool(appendBool(dst, t.Settled), t.More), at, 6, payload)
}

// Flow is the flow performative. Absent counters are 0, which is where the broker starts them.
type Flow struct {
	NextIncomingID, IncomingWindow, NextOutgoingID uint32
	Handle, DeliveryCount, Credit, Available       uint32
	HasHandle, HasCredit, Drain, Echo              bool
	Properties                                     Value // only sent; may be empty
}

// OutgoingWindow is the outgoing window that the broker advertises; it sets no limit.
const OutgoingWindow uint32 = math.MaxInt32

// Decode reads the fields; see Fields.Invalid.
func (p *Flow) Decode(f *Fields) {
	p.NextIncomingID, p.IncomingWindow, p.NextOutgoingID = f.Uint(0), f.Required().Uint(0), f.Required().Uint(0)
	f.Skip(1) // outgoing-window
	p.Handle, p.HasHandle = f.OptionalUint()
	p.DeliveryCount = f.Uint(0)
	p.Credit, p.HasCredit = f.OptionalUint()
	p.Available, p.Drain, p.Echo = f.Uint(0), f.Bool(), f.Bool()
}

// AppendFrame writes the frame.
func (p *Flow) AppendFrame(dst []byte, channel uint16) []byte {
	dst, at := openFrame(dst, channel, DescFlow)
	dst = appendUint(appendUint(dst, p.NextIncomingID), p.IncomingWindow)
	dst = appendUint(appendUint(dst, p.NextOutgoingID), OutgoingWindow)
	if !p.HasHandle {
		return closeFrame(dst, at, 4, 0)
	}
	dst = appendUint(appendUint(dst, p.Handle), p.DeliveryCount)
	dst = appendUint(appendUint(dst, p.Credit), p.Available)
	dst = appendBool(appendBool(dst, p.Drain), p.Echo)
	if len(p.Properties) == 0 {
		return closeFrame(dst, at, 10, 0)
	}
	return closeFrame(append(dst, p.Properties...), at, 11, 0)
}

// Disposition is the disposition performative.
type Disposition struct {
	Receiver    bool // the role of the frame's sender
	First, Last uint32
	Settled     bool
	State       Value
}

// Decode reads the fields; see Fields.Invalid.
func (p *Disposition) Decode(f *Fields) {
	p.Receiver, p.First = f.Required().Bool(), f.Required().Uint(0)
	p.Last, p.Settled, p.State = f.Uint(p.First), f.Bool(), f.Next()
}

// AppendFrame writes the frame. State must not be empty.
func (p *Disposition) AppendFrame(dst []byte, channel uint16) []byte {
	dst, at := openFrame(dst, channel, DescDisposition)
	dst = appendUint(appendUint(appendBool(dst, p.Receiver), p.First), p.Last)
	return closeFrame(append(appendBool(dst, p.Settled), p.State...), at, 5, 0)
}

// Settlement modes.
const (
	SenderUnsettled = 0
	SenderSettled   = 1
	SenderMixed     = 2

	ReceiverFirst  = 0
	ReceiverSecond = 1
)

// Attach is the attach performative.
type Attach struct {
	Name                     string
	Handle                   uint32
	Receiver                 bool // the role of the frame's sender
	SenderMode, ReceiverMode uint8
	Source, Target           Value
	Resumes                  bool // it has unsettled deliveries of an earlier link
	DeliveryCount            uint32
	MaxMessageSize           uint64 // 0: no limit
	Capabilities, Properties Value  // the capabilities are those offered
}

// Decode reads the fields; see Fields.Invalid.
func (a *Attach) Decode(f *Fields) {
	a.Name, a.Handle, a.Receiver = f.Required().Text(), f.Required().Uint(0), f.Required().Bool()
	sender, receiver := f.Uint(SenderMixed), f.Uint(ReceiverFirst)
	f.Invalid = f.Invalid || sender > SenderMixed || receiver > ReceiverSecond
	a.SenderMode, a.ReceiverMode, a.Source, a.Target = uint8(sender), uint8(receiver), f.Next(), f.Next()
	unsettled, incomplete := f.Next(), f.Bool()
	a.Resumes, a.DeliveryCount = incomplete || len(unsettled.Entries()) > 0, f.Uint(0)
	a.MaxMessageSize, _ = f.Next().Uint()
	a.Capabilities = f.Next()
	f.Skip(1) // desired-capabilities
	a.Properties = f.Next()
}

// Performative returns the value for AppendFrame.
func (a *Attach) Performative() Described {
	return Composite(DescAttach, a.Name, a.Handle, a.Receiver, a.SenderMode, a.ReceiverMode, a.Source, a.Target,
		nil, a.Resumes, a.DeliveryCount, a.MaxMessageSize, a.Capabilities, nil, a.Properties)
}

// Terminus is a source or a target.
type Terminus struct {
	Address      string
	Durable      uint32
	Dynamic      bool
	Distribution string  // of a source
	Filters      Entries // of a source
	Capabilities Value
}

// Decode reads a terminus of the given kind, DescSource or DescTarget, and reports whether v is one.
func (t *Terminus) Decode(v Value, kind Descriptor) bool {
	d, v := v.Described()
	f := v.Fields()
	t.Address, t.Durable = f.Text(), f.Uint(0)
	f.Skip(2) // expiry-policy, timeout
	t.Dynamic = f.Bool()
	f.Skip(1) // dynamic-node-properties
	if kind == DescSource {
		t.Distribution, t.Filters = f.Text(), f.Next().Entries()
		f.Skip(2) // default-outcome, outcomes
	}
	t.Capabilities = f.Next()
	return d == kind && !f.Invalid
}
