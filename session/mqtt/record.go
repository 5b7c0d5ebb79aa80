package mqtt

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/firemq/firemq/broker"
	wire "github.com/firemq/firemq/internal/frames/mqtt"
)

// The kinds of records in a vhost's broker.State. They are part of data format 4.
const (
	kindSession      = "mqtt.session"
	kindSubscription = "mqtt.subscription"
	kindShare        = "mqtt.share"    // the queue of a shared subscription exists
	kindReceived     = "mqtt.received" // a client's QoS 2 message was routed and awaits PUBREL
	kindSent         = "mqtt.sent"     // a message has its packet identifier and awaits PUBREC or PUBACK
	kindReleased     = "mqtt.released" // PUBREL awaits PUBCOMP
	kindRetained     = "mqtt.retained"
)

// record is stored as one line of JSON followed by the payload of its message.
type record struct {
	Kind   string `json:"kind"`
	Client string `json:"client,omitempty"`

	User         string `json:"user,omitempty"`
	Expiry       uint32 `json:"expiry,omitempty"`       // seconds
	Disconnected int64  `json:"disconnected,omitempty"` // Unix ms
	Restricted   bool   `json:"restricted,omitempty"`

	Filter  string                `json:"filter,omitempty"`
	Options wire.SubscribeOptions `json:"options,omitempty"`
	Mapping mapping               `json:"mapping,omitempty"` // of the subscription's binding
	Queue   string                `json:"queue,omitempty"`   // of a share, or of a session unless it ends in qos1

	RetainedDue bool `json:"retained_due,omitempty"` // a subscription has not got all its retained messages

	ID      uint32         `json:"id,omitempty"` // packet or subscription identifier
	Message *storedMessage `json:"message,omitempty"`
}

// storedMessage is a will, a retained message or a message in flight. It is immutable.
type storedMessage struct {
	Topic      string          `json:"topic"`
	QoS        byte            `json:"qos,omitempty"`
	Retain     bool            `json:"retain,omitempty"`
	Properties wire.Properties `json:"properties,omitempty"`
	Expires    int64           `json:"expires,omitempty"` // Unix ms
	Payload    []byte          `json:"-"`
}

func copyMessage(p *wire.Publish) *storedMessage {
	return &storedMessage{
		Topic: strings.Clone(p.Topic), QoS: p.QoS, Retain: p.Retain,
		Properties: bytes.Clone(p.Properties), Payload: bytes.Clone(p.Payload),
	}
}

// publish returns a packet to whose properties the caller may append.
func (m *storedMessage) publish() *wire.Publish {
	return &wire.Publish{Topic: m.Topic, QoS: m.QoS, Retain: m.Retain, Properties: bytes.Clone(m.Properties), Payload: m.Payload}
}

func (r record) encode() []byte {
	line, err := json.Marshal(r)
	if err != nil {
		panic("BUG: mqtt: " + err.Error())
	}
	if line = append(line, '\n'); r.Message != nil {
		line = append(line, r.Message.Payload...)
	}
	return line
}

// readRecord returns a record without a kind if it is lost.
func readRecord(read func(broker.RecordID) ([]byte, error), id broker.RecordID) (r record, err error) {
	encoded, err := read(id)
	line, payload, _ := bytes.Cut(encoded, []byte{'\n'})
	if encoded != nil {
		err = json.Unmarshal(line, &r)
	}
	if err != nil {
		return r, fmt.Errorf("read MQTT state record %d: %w", id, err)
	}
	if r.Message != nil {
		r.Message.Payload = payload
	}
	return r, nil
}

// load restores the vhost's sessions and retained messages.
func (v *vhost) load() error {
	var remapped []staleBinding
	recovered := v.state.Recovered()
	for _, id := range v.state.Records() {
		r, err := readRecord(v.state.Read, id)
		// A newer record, such as the deduplication key of a dead letter, may be uncommitted.
		if err != nil && slices.Contains(recovered, id) {
			return err
		}
		switch r.Kind {
		case kindRetained:
			v.retained.restore(v.hub.mapping.delivered(r.Message.Topic), &retainedMessage{storedMessage: r.Message, origin: r.Client, record: id})
		case kindShare:
			v.shareOf(r.Queue).record = id
		case kindSession, kindSubscription, kindReceived, kindSent, kindReleased:
			v.restoreSession(&r, id)
		}
		if r.Kind == kindSubscription && r.Mapping != v.hub.mapping {
			s := v.session(r.Client)
			sub := s.subscriptions.get(r.Filter)
			if key := sub.bindingKey(r.Mapping); key != sub.bindingKey(v.hub.mapping) {
				remapped = append(remapped, staleBinding{s, sub, key})
			}
		}
	}
	for _, s := range v.sessions.Values() {
		s.deadline = s.dueAt()
		v.deadlines.add(s.deadline, s.id)
	}
	for _, queue := range v.shares.Keys() {
		v.leaveShare(queue, 0) // a crash may have left it without members
	}
	return v.administer(func(c *broker.Conn) {
		for _, s := range v.sessions.Scan {
			if s.subscriptions.usesOwnQueue() {
				v.watchQueue(c, s)
			}
		}
		for _, b := range remapped {
			if err := v.rebind(c, b); err != nil {
				v.hub.opt.Log.Warn("cannot apply mqtt.topic_mapping to a stored subscription until its client connects",
					"client_id", b.session.shortID, "vhost", v.name, "error", err)
			}
		}
	})
}

// staleBinding is that of a subscription that was stored under the other mapping.
type staleBinding struct {
	session *sessionState
	sub     *subscription
	key     string
}

// rebind updates the record last, so that the next start repeats an interrupted change.
func (v *vhost) rebind(c *broker.Conn, b staleBinding) error {
	h, queue := v.hub, b.session.queueOf(b.sub)
	if e := c.BindQueue(queue, h.opt.Exchange, b.sub.bindingKey(h.mapping), nil); e != nil {
		return e
	}
	// After a return to the lossless mapping, the old key of "a.b" is the key of "a/b".
	inUse := h.mapping == lossless && b.sub.sharedQueue == "" &&
		b.session.subscriptions.get(string(appendSwapped(nil, b.key, '.'))) != nil
	if !inUse {
		if e := c.UnbindQueue(queue, h.opt.Exchange, b.key, nil); e != nil {
			return e
		}
	}
	return v.saveSubscription(b.session, b.sub)
}

func (v *vhost) restoreSession(r *record, id broker.RecordID) {
	s := v.session(r.Client)
	if s == nil { // if its own record is damaged, it gets the longest expiry
		s = newSession(r.Client, true, v.hub.maxExpiry())
		s.disconnected = v.hub.broker.Now()
		v.add(s)
	}
	switch r.Kind {
	case kindSession:
		s.queue = cmp.Or(r.Queue, s.queue)
		s.restricted = r.Restricted
		if s.record, s.user, s.expiry, s.will = id, r.User, r.Expiry, r.Message; r.Disconnected != 0 {
			s.disconnected = r.Disconnected
		}
	case kindSubscription:
		sub, _ := v.hub.newSubscription(r.Filter, r.Options, r.ID)
		sub.record, sub.retainedStored = id, r.RetainedDue
		if r.RetainedDue {
			sub.retainedDue = &retainedRequest{sub: sub, passes: 1}
		}
		if sub.sharedQueue != "" {
			v.shareOf(sub.sharedQueue).members++
		}
		v.addSubscription(s, sub)
	case kindReceived:
		s.markReceived(uint16(r.ID), id)
	case kindSent:
		s.flights.restore(uint16(r.ID), flight{awaits: ackFor(r.Message.QoS), stored: true, record: id})
	case kindReleased:
		s.flights.restore(uint16(r.ID), flight{awaits: wire.TypePubcomp, stored: true, record: id})
	}
}
