package stream

import (
	"maps"
	"slices"
	"strings"

	"github.com/firemq/firemq/broker"
	wire "github.com/firemq/firemq/internal/frames/stream"
	"github.com/firemq/firemq/session/internal/driver"
)

const (
	chunkVersion = 0x50 // magic number and version of a delivered chunk
)

// update is a ConsumerUpdate that awaits its response.
type update struct {
	consumer *broker.Consumer
	active   bool
}

// readStart returns nil for the offset type "none".
func readStart(r *request) *broker.StreamStart {
	switch r.U16() {
	case 0:
	case 1:
		return &broker.StreamStart{Origin: broker.FromFirst}
	case 2:
		return &broker.StreamStart{Origin: broker.FromLast}
	case 3:
		return &broker.StreamStart{Origin: broker.FromNext}
	case 4:
		return &broker.StreamStart{Origin: broker.FromOffset, Value: r.U64()}
	case 5:
		return &broker.StreamStart{Origin: broker.FromTime, Value: r.U64()}
	default:
		r.Fail()
	}
	return nil
}

func (s *Session) subscribe(r *request) {
	id, stream, start, credit := r.U8(), r.Text(), readStart(r), r.U16()
	var properties map[string]string
	if r.More() {
		properties = r.Map()
	}
	if start == nil || !r.Valid() {
		r.Fail()
		return
	}
	if s.subscriptions[id] != nil {
		s.send(s.result(wire.SubscriptionExists))
		return
	}
	sub := &broker.Subscription{ID: id, Stream: stream, Start: *start}
	var c *broker.Consumer
	e := s.applyProperties(sub, properties)
	if e == nil {
		c, e = s.ch.Subscribe(sub)
	}
	if s.send(s.result(s.streamCode(stream, e))); e == nil {
		s.subscriptions[id] = c
		c.GrantChunks(credit)
		c.Start()
	}
}

func (s *Session) applyProperties(sub *broker.Subscription, properties map[string]string) *broker.Error {
	sub.Properties, sub.Name = toTable(properties), properties["name"]
	sub.SingleActive = properties["single-active-consumer"] == "true"
	sub.MatchUnfiltered = properties["match-unfiltered"] == "true"
	for name, value := range properties {
		if strings.HasPrefix(name, "filter.") {
			sub.Filters = append(sub.Filters, value)
		}
	}
	if sub.SingleActive && sub.Name == "" {
		return invalid("a single active consumer needs a name")
	}
	if super := properties["super-stream"]; super != "" && sub.SingleActive {
		partitions, _ := s.conn.Partitions(super)
		sub.Partition = max(slices.Index(partitions, sub.Stream), 0)
	}
	return nil
}

func (s *Session) unsubscribe(r *request) {
	switch c := s.subscriptions[r.U8()]; {
	case !r.Valid():
	case c == nil:
		s.send(s.result(wire.NoSubscription))
	default:
		s.cancel(c)
		s.respond(s.result(wire.OK))
	}
}

func (s *Session) cancel(c *broker.Consumer) {
	delete(s.subscriptions, uint8(c.Handle))
	s.ch.Cancel(c.Tag)
	s.o.Lock()
	delete(s.chunks, c)
	s.o.Unlock()
	s.takeUpdate(func(_ uint32, u update) bool { return u.consumer == c })
}

func (s *Session) credit(r *request) {
	switch id, credit := r.U8(), r.U16(); {
	case !r.Valid():
	case s.subscriptions[id] == nil:
		s.countError(wire.NoSubscription)
		s.send(wire.Begin(s.response, wire.Credit|wire.Response, 1).Code(wire.NoSubscription).U8(id))
	default:
		s.o.Lock()
		s.chunks.credited(s.subscriptions[id], int(credit))
		s.o.Unlock()
		s.subscriptions[id].GrantChunks(credit)
	}
}

// storeOffset has no response, so a refusal appears only in the log.
func (s *Session) storeOffset(r *request) {
	if name, stream, offset := r.Text(), r.Text(), r.U64(); r.Valid() {
		s.code(s.conn.StoreOffset(stream, name, offset))
	}
}

func (s *Session) queryOffset(r *request) {
	name, stream := r.Text(), r.Text()
	if !r.Valid() {
		return
	}
	offset, found, e := s.conn.StoredOffset(stream, name)
	code := s.streamCode(stream, e)
	if e == nil && !found {
		code = wire.NoOffset
	}
	s.respond(s.result(code).U64(offset))
}

func (s sink) DeliverChunk(c *broker.Consumer, k *broker.StreamChunk, lastChunk uint64) {
	var head [72]byte
	f := wire.Begin(head[:], wire.Deliver, s.deliverVersion).U8(uint8(c.Handle))
	if s.deliverVersion > 1 {
		f = f.U64(lastChunk)
	}
	const userChunk, epoch, noTrailerOrFilter = 0, 1, 0
	f = f.U8(chunkVersion).U8(userChunk).U16(k.Entries).U32(k.Records).U64(uint64(k.Timestamp)).U64(epoch).
		U64(k.First).U32(k.CRC).U32(uint32(len(k.Data))).U64(noTrailerOrFilter)
	s.chunks.sent(c, k.First, len(f)+len(k.Data), int(s.info.FrameMax))
	if s.put(f.End(len(k.Data))); k.Buf == nil || len(k.Data) < driver.ByReference {
		s.put(k.Data)
		return
	}
	k.Buf.Retain()
	s.o.Ref(k.Buf, k.Data)
}

func (s sink) SetActive(c *broker.Consumer, active bool) {
	if len(s.updates) == 0 { // a client that never responds would block its group
		s.setDeadline(updateTimeout)
	}
	s.lastUpdate++
	s.updates[s.lastUpdate] = update{c, active}
	flag := uint8(0)
	if active {
		flag = 1
	}
	s.put(wire.Begin(nil, wire.ConsumerUpdate, 1).U32(s.lastUpdate).U8(uint8(c.Handle)).U8(flag).End(0))
}

// takeUpdate removes the matching updates and returns one of them.
func (s *Session) takeUpdate(match func(uint32, update) bool) (taken update) {
	s.o.Lock()
	defer s.o.Unlock()
	maps.DeleteFunc(s.updates, func(id uint32, u update) bool {
		found := match(id, u)
		if found {
			taken = u
		}
		return found
	})
	if len(s.updates) == 0 {
		s.peer.SetDeadline(nil)
	}
	return taken
}

func (s *Session) consumerUpdated(r *request) {
	if _, start := r.U16(), readStart(r); r.Valid() {
		if u := s.takeUpdate(func(id uint32, _ update) bool { return id == r.correlation }); u.consumer != nil {
			u.consumer.ActiveSet(u.active, start)
		}
	}
}
