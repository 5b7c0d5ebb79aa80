package mqtt

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/frames/amqp"
	wire "github.com/firemq/firemq/internal/frames/mqtt"
	"github.com/firemq/firemq/internal/testuser"
	"github.com/firemq/firemq/internal/vfs"
	"github.com/firemq/firemq/session"
	"github.com/firemq/firemq/session/internal/sessiontest"
)

// fixture is a broker with a journal in memory. It must run in a synctest bubble.
type fixture struct {
	*testing.T
	hub   *Hub
	vhost *vhost
	admin *broker.Conn
	peers []*peer
}

// peer is a client connection whose reader is the test's goroutine.
type peer struct {
	sessiontest.Outbox
	session session.Session
}

func withFixture(t *testing.T, test func(*fixture)) {
	withFixtureOf(t, broker.Options{FS: vfs.NewMem()}, test)
}

// withFixtureOf is withFixture for options that have a file system.
func withFixtureOf(t *testing.T, o broker.Options, test func(*fixture)) {
	o.Start, o.JournalDir = broker.Snapshot{VHosts: []string{"/"}}, "/journal"
	o.Codecs = map[message.Encoding]message.Codec{message.AMQP: amqp.PropertyCodec{}}
	o.Trash = broker.TrashOptions{Enabled: func() bool { return true }}
	synctest.Test(t, func(t *testing.T) {
		b, _, err := broker.Open(o)
		if err != nil || testuser.AddGuest(b) != nil {
			t.Fatal(err)
		}
		defer b.Close()
		f := &fixture{T: t}
		f.admin, _ = b.Administer("/")
		defer f.admin.Close()
		f.openHub(b)
		defer func() {
			for _, p := range f.peers {
				p.session.OnClose(io.EOF)
			}
			f.hub.Close()
		}()
		test(f)
	})
}

func (f *fixture) openHub(b *broker.Broker) {
	var err error
	f.hub, err = Open(b, HubOptions{})
	if err != nil {
		f.Fatal(err)
	}
	f.vhost = f.hub.vhost("/", f.admin.State())
}

func (f *fixture) dial() *peer {
	p := new(peer)
	p.session = f.hub.New(p, new(session.Options))
	f.peers = append(f.peers, p)
	return p
}

// settle runs turns until nothing is left to do, and returns their number. afterTurn may be nil.
func (f *fixture) settle(afterTurn func()) (turns int) {
	for busy := true; busy; {
		synctest.Wait()
		busy = false
		for _, p := range f.peers {
			if p.Tasks() > 0 {
				busy = true
				p.Step()
				turns++
				if afterTurn != nil {
					afterTurn()
				}
			}
		}
	}
	return turns
}

// send passes packets in one read, and then overwrites them as the next read would.
func (p *peer) send(packets ...[]byte) {
	input := slices.Concat(packets...)
	p.session.OnData(input)
	clear(input)
}

func (p *peer) received() (packets [][]byte) {
	for b := p.Take(); len(b) > 0; {
		_, size, _ := wire.Measure(b)
		packets = append(packets, b[:size])
		b = b[size:]
	}
	return packets
}

func (f *fixture) expect(p *peer, types ...byte) [][]byte {
	f.Helper()
	packets := p.received()
	var got []byte
	for _, packet := range packets {
		got = append(got, packet[0]&0xF0)
	}
	if !bytes.Equal(got, types) {
		f.Fatalf("got packets of types %x, want %x", got, types)
	}
	return packets
}

func (f *fixture) connect(id string, clean bool) *peer {
	f.Helper()
	p := f.dial()
	p.send(connectPacket(id, clean))
	f.settle(nil)
	f.expect(p, wire.TypeConnack)
	return p
}

func (f *fixture) retain(topic, payload string, expirySeconds uint32) {
	p := &wire.Publish{Topic: topic, Payload: []byte(payload), Retain: true}
	if expirySeconds > 0 {
		p.Properties = wire.AppendNumber(nil, wire.MessageExpiry, expirySeconds)
	}
	if err := f.vhost.retain(p, ""); err != nil {
		f.Fatal(err)
	}
}

func text(s string) []byte { return append(binary.BigEndian.AppendUint16(nil, uint16(len(s))), s...) }

func encode(first byte, parts ...[]byte) []byte {
	body := slices.Concat(parts...)
	return append(binary.AppendUvarint([]byte{first}, uint64(len(body))), body...)
}

func connectPacket(id string, clean bool) []byte {
	flags := byte(0)
	if clean {
		flags = 2
	}
	return encode(wire.TypeConnect, text("MQTT"), []byte{4, flags, 0, 0}, text(id))
}

func publishPacket(topic, payload string) []byte {
	return encode(wire.TypePublish|1, text(topic), []byte(payload)) // retained
}

func filterPacket(first byte, filters ...string) []byte {
	body := []byte{0, 1}
	for _, filter := range filters {
		body = append(body, text(filter)...)
		if first == wire.TypeSubscribe {
			body = append(body, 0)
		}
	}
	return encode(first, body)
}

func numbered(prefix string, n int) (names []string) {
	for i := range n {
		names = append(names, fmt.Sprint(prefix, i))
	}
	return names
}

const (
	manyFilters = 2000
	maxPerTurn  = 128 // filters that fit into a turn's budget
)

// subscribed returns a persistent session with manyFilters subscriptions.
func (f *fixture) subscribed(prefix string) *peer {
	p := f.connect("c", false)
	p.send(filterPacket(wire.TypeSubscribe, numbered(prefix, manyFilters)...))
	f.settle(nil)
	f.expect(p, wire.TypeSuback)
	return p
}

func TestManyFiltersTakeManyTurns(t *testing.T) {
	withFixture(t, func(f *fixture) {
		p := f.connect("c", false)
		var before int64
		bounded := func() {
			now := f.vhost.subscriptions.Load()
			if max(now-before, before-now) > maxPerTurn {
				f.Fatalf("one turn went from %d to %d subscriptions", before, now)
			}
			before = now
		}
		filters := numbered("f/", manyFilters)
		last := filters[manyFilters-1]
		p.send(filterPacket(wire.TypeSubscribe, filters...), encode(wire.TypePublish, text(last), []byte("x")))
		bounded()
		f.settle(bounded)
		suback := f.expect(p, wire.TypeSuback, wire.TypePublish)[0]
		if !bytes.HasSuffix(suback, make([]byte, manyFilters)) || before != manyFilters {
			f.Fatalf("%d subscriptions, SUBACK %x", before, suback)
		}
		p.send(filterPacket(wire.TypeUnsubscribe, filters...), encode(wire.TypePublish, text(last), []byte("x")))
		bounded()
		f.settle(bounded)
		f.expect(p, wire.TypeUnsuback)
		if before != 0 {
			f.Errorf("%d subscriptions remain", before)
		}
	})
}

func TestInvalidLastFilterChangesNothing(t *testing.T) {
	withFixture(t, func(f *fixture) {
		p := f.connect("c", false)
		p.send(filterPacket(wire.TypeSubscribe, append(numbered("f/", 50_000), "#/f")...))
		if p.Closed {
			f.Fatal("one turn validated all filters")
		}
		f.settle(nil)
		f.expect(p)
		if !p.Closed || f.vhost.subscriptions.Load() != 0 {
			f.Errorf("closed: %t, subscriptions: %d", p.Closed, f.vhost.subscriptions.Load())
		}
	})
}

func TestUnsubscribeEndsRetainedMessages(t *testing.T) {
	withFixture(t, func(f *fixture) {
		f.retain("a", "x", 0)
		p := f.connect("c", true)
		p.send(filterPacket(wire.TypeSubscribe, "a"), filterPacket(wire.TypeUnsubscribe, "a"), filterPacket(wire.TypeSubscribe, "b"))
		f.settle(nil)
		p.send(publishPacket("b", "x"))
		f.settle(nil)
		f.expect(p, wire.TypeSuback, wire.TypeUnsuback, wire.TypeSuback, wire.TypePublish)
	})
}

func TestTakeoverTakesManyTurns(t *testing.T) {
	withFixture(t, func(f *fixture) {
		old, p := f.subscribed("f/"), f.dial()
		p.send(connectPacket("c", false), encode(wire.TypePublish, text("f/999"), []byte("x")))
		turns := f.settle(nil)
		connack := f.expect(p, wire.TypeConnack, wire.TypePublish)[0]
		if connack[2] != 1 || !old.Closed || turns < manyFilters/maxPerTurn {
			f.Errorf("CONNACK %x after %d turns, old connection closed: %t", connack, turns, old.Closed)
		}
	})
}

func TestLargeSessionEndsInTheBackground(t *testing.T) {
	for _, prefix := range []string{"f/", "$share/g/"} {
		withFixture(t, func(f *fixture) {
			f.subscribed(prefix).session.OnClose(io.EOF)
			f.vhost.mu.Lock()
			err := f.vhost.discard(f.vhost.session("c"))
			left := f.vhost.subscriptions.Load()
			f.vhost.mu.Unlock()
			if err != nil || left != manyFilters {
				f.Fatalf("discard left %d subscriptions to the background: %v", left, err)
			}
			f.connect("c", true)
			records, queues := len(f.vhost.state.Records()), len(f.hub.broker.Queues("/"))
			if records != 0 || queues != 0 || f.hub.subscriptionMemory.Load() != 0 {
				f.Errorf("%d records, %d queues and %d bytes remain", records, queues, f.hub.subscriptionMemory.Load())
			}
		})
	}
}

func TestCleanStartWaitsForALargeSession(t *testing.T) {
	withFixture(t, func(f *fixture) {
		f.subscribed("f/")
		f.connect("c", true)
		records := len(f.vhost.state.Records())
		if records != 0 {
			f.Errorf("%d records remain at the CONNACK", records)
		}
	})
}

// A closed hub starts no goroutine, so it leaves what a crash in the background would.
func TestInterruptedDiscardDoesNotResume(t *testing.T) {
	withFixture(t, func(f *fixture) {
		f.subscribed("f/").session.OnClose(io.EOF)
		f.hub.Close()
		if f.vhost.discard(f.vhost.session("c")) == nil {
			f.Fatal("the discard was not interrupted")
		}
		<-f.vhost.state.Settled()
		f.openHub(f.hub.broker)
		synctest.Wait()
		records := len(f.vhost.state.Records())
		if records != 0 || f.hub.Stats().Sessions != 0 {
			f.Errorf("%d records and %+v remain", records, f.hub.Stats())
		}
	})
}

func TestWalkWithoutMatchesTakesManyTurns(t *testing.T) {
	withFixture(t, func(f *fixture) {
		const topics, filters, budget = 10_000, 20, 1 << 14
		for _, topic := range numbered("d/", topics) {
			f.retain(topic, "x", 0)
		}
		p := f.connect("c", true)
		p.send(filterPacket(wire.TypeSubscribe, numbered("d/+/c", filters)...))
		turns := f.settle(nil)
		f.expect(p, wire.TypeSuback)
		if turns < topics*filters/budget {
			f.Errorf("%d visits took %d turns", topics*filters, turns)
		}
	})
}

// Payloads count up, so a subscriber must never see a topic's payload decrease.
func TestRetainedMessagesBesidePublishes(t *testing.T) {
	withFixture(t, func(f *fixture) {
		r := rand.New(rand.NewPCG(7, 8))
		topics, newest := numbered("d/", 3000), map[string]string{}
		for _, topic := range topics {
			newest[topic] = "0000"
			f.retain(topic, newest[topic], 0)
		}
		publisher, p := f.connect("p", true), f.connect("c", true)
		p.send(filterPacket(wire.TypeSubscribe, "#"))
		published := 0
		f.settle(func() {
			for i := 0; i < 50 && published < 500; i++ {
				published++
				topic := topics[r.IntN(len(topics))]
				newest[topic] = fmt.Sprintf("%04d", published)
				publisher.send(publishPacket(topic, newest[topic]))
			}
		})
		seen := map[string]string{}
		for _, packet := range p.received()[1:] {
			var m wire.Publish
			err := m.Decode(wire.V311, packet)
			if err != nil || string(m.Payload) <= seen[m.Topic] {
				f.Fatalf("topic %q: %q after %q: %v", m.Topic, m.Payload, seen[m.Topic], err)
			}
			seen[m.Topic] = string(m.Payload)
		}
		for topic, want := range newest {
			if seen[topic] != want {
				f.Fatalf("topic %q ends with %q, want %q", topic, seen[topic], want)
			}
		}
	})
}

func TestOnlyPendingExpiriesHaveDeadlines(t *testing.T) {
	withFixture(t, func(f *fixture) {
		for _, topic := range numbered("expires/", 3*retainedBatch) {
			f.retain(topic, "x", 5)
		}
		f.retain("expires/0", "replaced", 0)
		f.retain("expires/1", "", 0)
		f.retain("later", "x", 60)
		f.connect("offline", false).session.OnClose(io.EOF)
		f.connect("online", false).session.OnClose(io.EOF)
		f.connect("online", false)
		for _, step := range []struct {
			after                                 time.Duration
			messages, expiries, sessions, offline int
		}{{0, 3 * retainedBatch, 3*retainedBatch - 1, 2, 1}, {6 * time.Second, 2, 1, 2, 1}, {25 * time.Hour, 1, 0, 1, 0}} {
			time.Sleep(step.after) // synctest's clock
			synctest.Wait()
			stats := f.hub.Stats()
			f.hub.sweeping.Lock()
			got := []int{stats.RetainedMessages, f.vhost.retained.deadlines.tree.Len(), stats.Sessions, f.vhost.deadlines.tree.Len()}
			f.hub.sweeping.Unlock()
			want := []int{step.messages, step.expiries, step.sessions, step.offline}
			if !slices.Equal(got, want) {
				f.Errorf("after %v: %v, want %v", step.after, got, want)
			}
		}
	})
}

func TestRetainedLists(t *testing.T) {
	withFixture(t, func(f *fixture) {
		r := rand.New(rand.NewPCG(9, 10))
		for range 1000 {
			f.retain(nearbyName(r), "x", 0)
		}
		for range 100 {
			filter := nearbyFilter(r)
			matches := specifiedMatch(filter)
			want := slices.DeleteFunc(f.vhost.retained.topics.Keys(), func(topic string) bool { return !matches(topic) })
			list, _ := f.hub.FindRetained(f.admin, filter)
			f.retain(nearbyName(r), "x", 0) // the list is a snapshot
			var iterated, indexed []string
			for m := range list.All() {
				iterated = append(iterated, m.Topic())
			}
			for i := range list.Len() {
				indexed = append(indexed, list.At(i).Topic())
			}
			if !slices.Equal(iterated, want) || !slices.Equal(indexed, want) {
				f.Fatalf("filter %q: %q and %q, want %q", filter, iterated, indexed, want)
			}
		}
		for filter, most := range map[string]int{"#": f.vhost.retained.topics.Len() / 3, "a/#": 1} {
			list, _ := f.hub.FindRetained(f.admin, filter)
			if len(list.picked) > most {
				f.Errorf("filter %q: %d of %d messages were visited", filter, len(list.picked), list.Len())
			}
		}
	})
}

// The fixture's disk has no page cache, so each stored message is read in the background.
func TestStoredMessagesAreResentInOrder(t *testing.T) {
	withFixture(t, func(f *fixture) {
		subscriber, publisher := f.connect("subscriber", false), f.connect("publisher", true)
		subscriber.send(encode(wire.TypeSubscribe, []byte{0, 1}, text("t"), []byte{2}))
		f.settle(nil)
		const exactlyOnce = 2 << 1
		for id := range byte(3) {
			publisher.send(encode(wire.TypePublish|exactlyOnce, text("t"), []byte{0, id + 1, 'a' + id}))
		}
		f.settle(nil)
		f.expect(subscriber, wire.TypeSuback, wire.TypePublish, wire.TypePublish, wire.TypePublish)
		subscriber.session.OnClose(io.EOF)
		f.peers = f.peers[1:]

		again := f.dial()
		again.send(connectPacket("subscriber", false))
		f.settle(nil)
		for i, packet := range f.expect(again, wire.TypeConnack, wire.TypePublish, wire.TypePublish, wire.TypePublish)[1:] {
			if packet[len(packet)-1] != 'a'+byte(i) {
				f.Errorf("message %d is %q", i, packet)
			}
		}
	})
}
