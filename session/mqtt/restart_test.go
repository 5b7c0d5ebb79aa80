package mqtt

import (
	"io"
	"testing"

	wire "github.com/firemq/firemq/internal/frames/mqtt"
)

// restartHub ends the connection, and loads the sessions from their records.
func (f *fixture) restartHub(p *peer) {
	p.session.OnClose(io.EOF)
	f.hub.Close()
	<-f.vhost.state.Settled()
	f.openHub(f.hub.broker)
}

// acknowledgeAll adds the topics of the client's messages to seen, until no more arrive.
func (f *fixture) acknowledgeAll(p *peer, seen map[string]bool) {
	for more := true; more; {
		f.settle(nil)
		more = false
		for _, packet := range p.received() {
			var m wire.Publish
			if packet[0]&0xF0 == wire.TypePublish && m.Decode(wire.V311, packet) == nil {
				more = true
				seen[m.Topic] = true
				p.send(encode(wire.TypePuback, []byte{byte(m.ID >> 8), byte(m.ID)}))
			}
		}
	}
}

func TestRetainedMessagesOfAPersistentSessionSurviveARestart(t *testing.T) {
	withFixture(t, func(f *fixture) {
		const topics = 1000 // more than the Receive Maximum
		for _, topic := range numbered("d/", topics) {
			if err := f.vhost.retain(&wire.Publish{Topic: topic, QoS: 1, Payload: []byte("x"), Retain: true}, ""); err != nil {
				f.Fatal(err)
			}
		}
		p := f.connect("c", false)
		p.send(encode(wire.TypeSubscribe, []byte{0, 1}, text("d/#"), []byte{1}))
		f.settle(nil)
		for restart, want := range []int{topics, 0} {
			f.restartHub(p)
			p = f.dial()
			p.send(connectPacket("c", false))
			seen := map[string]bool{}
			f.acknowledgeAll(p, seen)
			if len(seen) != want {
				f.Errorf("restart %d: got %d topics, want %d", restart+1, len(seen), want)
			}
		}
	})
}
