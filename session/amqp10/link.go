package amqp10

import (
	"strings"

	wire "github.com/firemq/firemq/internal/frames/amqp10"
	transport "github.com/firemq/firemq/session"
)

// link is an *incomingLink, an *outgoingLink, or the bare *endpoint of a link that the broker has
// detached. The handle of such a link stays in use until the client detaches too.
type link interface {
	common() *endpoint
	release() // frees buffers; the broker makes no more calls for the link
}

// endpoint is what all links have.
type endpoint struct {
	s          *session
	handle     uint32
	name       string
	address    string
	management bool
	temporary  string // a queue that is deleted with the link
}

func (p *endpoint) common() *endpoint { return p }
func (p *endpoint) release()          {}

func (p *endpoint) deleteTemporaryQueue() {
	if p.temporary != "" {
		p.s.c.conn.DeleteTemporaryQueue(p.temporary)
		p.temporary = ""
	}
}

func (s *session) link(handle uint32) link {
	if handle >= uint32(len(s.links)) {
		return nil
	}
	return s.links[handle]
}

func (s *session) setLink(handle uint32, l link) {
	s.c.d.Lock()
	for uint32(len(s.links)) <= handle {
		s.links = append(s.links, nil)
	}
	s.links[handle] = l
	s.c.d.Unlock()
}

func (s *session) failUnattached(handle uint32) {
	s.fail(faultf(unattachedHandle, "handle %d is not attached", handle))
}

func (s *session) onAttach(f *wire.Fields) *fault {
	var a wire.Attach
	switch a.Decode(f); {
	case f.Invalid:
		return malformed("attach")
	case a.Handle > maxHandle:
		return faultf(framingError, "link handle value (%d) exceeds maximum link handle value (%d)", a.Handle, maxHandle)
	case s.link(a.Handle) != nil:
		return faultf(handleInUse, "handle %d is already attached", a.Handle)
	case s.c.links >= maxLinks:
		return faultf(resourceLimitExceeded, "the connection has reached its limit of %d links", maxLinks)
	}
	s.c.links++
	p := &endpoint{s: s, handle: a.Handle, name: transport.Clip(a.Name)}
	s.setLink(a.Handle, p)

	reply := a
	reply.Receiver, reply.Resumes, reply.DeliveryCount = !a.Receiver, false, 0
	reply.Capabilities, reply.Properties = nil, nil
	if a.Receiver { // a null terminus tells the client that the link is refused
		reply.Source = nil
	} else {
		reply.Target = nil
	}
	e := p.attach(&a, &reply)
	frame := wire.AppendFrame(nil, wire.FrameAMQP, s.channel, reply.Performative(), nil)
	if len(frame) > s.c.maxFrameOut {
		return faultf(frameSizeTooSmall, "the attach response needs a max-frame-size of %d", len(frame))
	}
	s.c.d.Write(frame)
	switch l := s.links[a.Handle].(type) {
	case *incomingLink:
		l.grant(l.wantedCredit())
	case *outgoingLink:
		if l.consumer != nil {
			l.consumer.Start()
		}
	default:
		s.detach(l, e)
	}
	return nil
}

// attach replaces the endpoint by a working link and completes the reply, or returns an error.
func (p *endpoint) attach(a, reply *wire.Attach) *fault {
	var t wire.Terminus
	switch target, _ := a.Target.Described(); {
	case target == wire.DescCoordinator:
		return noTransactions
	case a.Resumes:
		return noResumption
	case a.Receiver && !t.Decode(a.Source, wire.DescSource):
		return faultf(invalidField, "a receiving link needs a valid source")
	case !a.Receiver && !t.Decode(a.Target, wire.DescTarget):
		return faultf(invalidField, "a sending link needs a valid target")
	case len(t.Address) > maxAddress:
		return faultf(invalidField, "the address is longer than %d bytes", maxAddress)
	case t.Dynamic && t.Address != "":
		return faultf(invalidField, "a dynamic terminus must not have an address")
	}
	p.address = strings.Clone(t.Address)
	if p.management = p.address == managementAddress; p.management {
		if paired, _ := a.Properties.Entries().Get("paired").Bool(); !paired {
			return faultf(invalidField, "a link to %s needs the link property 'paired' set to true", managementAddress)
		}
		reply.Properties = a.Properties
	}
	if a.Receiver {
		return p.attachOutgoing(a, &t, reply)
	}
	return p.attachIncoming(a, &t, reply)
}

// terminusFields returns the fields that the broker's source and target have in common.
func (p *endpoint) terminusFields(t *wire.Terminus) []any {
	if !t.Dynamic {
		return []any{p.address, t.Durable, nil, nil, false, nil}
	}
	node := wire.Map{
		wire.Symbol("lifetime-policy"), wire.Composite(wire.DescDeleteOnClose),
		wire.Symbol("supported-dist-modes"), wire.Array{wire.Symbol("move")},
	}
	return []any{p.address, uint32(0), wire.Symbol("link-detach"), uint32(0), true, node}
}

func (s *session) onDetach(f *wire.Fields) *fault {
	handle, closed := f.Required().Uint(0), f.Bool()
	if f.Invalid {
		return malformed("detach")
	}
	switch l := s.link(handle).(type) {
	case nil: // tolerated, as in RabbitMQ
		return nil
	case *incomingLink, *outgoingLink:
		s.closeLink(l)
		s.c.send(s.channel, wire.Composite(wire.DescDetach, handle, closed))
	}
	s.setLink(handle, nil)
	s.c.links--
	return nil
}

// detach ends a link with an error, unless it has ended already.
func (s *session) detach(l link, e *fault) {
	p := l.common()
	if s.link(p.handle) != l {
		return
	}
	s.c.logFault("link error", e, "channel", s.channel, "link", p.name, "address", p.address)
	s.closeLink(l)
	s.c.send(s.channel, wire.Composite(wire.DescDetach, p.handle, true, e.value()))
}

func (s *session) closeLink(l link) {
	mustSettle(s.ch.Flush())
	p := l.common()
	if out, ok := l.(*outgoingLink); ok && out.consumer != nil {
		out.consumer.Close()
		s.c.d.Lock()
		s.unsettled.dropLink(p.handle)
		unsent := out.unsent
		s.c.d.Unlock()
		for _, tag := range unsent {
			mustSettle(s.ch.Release(tag, false))
		}
	}
	l.release()
	s.setLink(p.handle, p)
	p.deleteTemporaryQueue()
}
