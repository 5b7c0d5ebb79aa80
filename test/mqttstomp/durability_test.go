package mqttstomp

import (
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/eclipse/paho.golang/packets"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/test/internal/brokertest"
)

var kills = flag.Int("kills", 10, "kills in TestExactlyOncePipelined")

// pair is a publisher and a subscriber that keep the client's side of QoS 2 across crashes. They
// exchange one message at a time and reuse one packet identifier.
type pair struct {
	t        *testing.T
	b        *target
	pub, sub *device
	held     map[uint16]bool // received and not yet released
	got      []string
	steps    int // until the next kill
}

// step kills the broker if this is the chosen step, and reports whether the connections still stand.
func (p *pair) step() bool {
	if p.steps--; p.steps != 0 {
		return true
	}
	p.b.process.Crash(p.t)
	p.pub, p.sub = p.b.resume(p.t, "pub"), p.b.resume(p.t, "sub")
	return false
}

// call repeats a request until its response is processed. A kill can precede the request, follow
// it at once, or make the client miss the response.
func (p *pair) call(request io.WriterTo, response string) {
	for !(p.step() && p.pub.send(request) != nil && p.step() && p.pub.expect(response) != nil && p.step()) {
		if m, ok := request.(*publish); ok {
			m.Duplicate = true
		}
	}
}

func (p *pair) transfer(body string) {
	p.call(message("once", body, 2), "PUBREC 0")
	p.call(&packets.Pubrel{PacketID: 7}, "PUBCOMP")
	for !slices.Contains(p.got, body) || len(p.held) > 0 {
		p.receive()
	}
}

// receive handles one packet as the subscriber.
func (p *pair) receive() {
	text := p.sub.read()
	packet := p.sub.last
	if !p.step() {
		return
	}
	id := packet.PacketID()
	var response io.WriterTo = &packets.Pubcomp{PacketID: id}
	if text == "PUBREL" {
		delete(p.held, id)
	} else {
		if contains(p.t, text, "q2"); !p.held[id] {
			p.got = append(p.got, string(packet.Content.(*publish).Payload))
		}
		p.held[id], response = true, &packets.Pubrec{PacketID: id}
	}
	if p.step() {
		p.sub.send(response)
		p.step()
	}
}

func newPair(t *testing.T) *pair {
	b := fireMQ(t)
	return &pair{t: t, b: b, held: map[uint16]bool{}, pub: b.device(t, "pub", persistent), sub: b.device(t, "sub", persistent).subscribe("once", 2)}
}

// Both clients have many messages in flight, at different steps, when the broker is killed.
func TestExactlyOncePipelined(t *testing.T) {
	t.Parallel()
	p, random := newPair(t), rand.New(rand.NewPCG(3, 4))
	var want []string
	var pending []io.WriterTo // requests without a response, in order
	accepted := 0
	for round := 0; round < *kills || len(pending) > 0; round++ {
		for ; round < *kills && len(pending) < 200; want = append(want, fmt.Sprint(len(want))) {
			pending = append(pending, &publish{Topic: "once", QoS: 2, PacketID: uint16(1 + len(want)%1000), Payload: fmt.Append(nil, len(want))})
		}
		p.pub.send(pending...)
		for n := random.IntN(400); n > 0 && len(pending) > 0; n, pending = n-1, pending[1:] {
			if m, ok := pending[0].(*publish); ok {
				pending = append(pending, &packets.Pubrel{PacketID: m.PacketID})
				p.pub.expect("PUBREC 0").send(pending[len(pending)-1])
				accepted++
			} else {
				p.pub.expect("PUBCOMP")
			}
		}
		for n := random.IntN(500); n > 0 && len(p.got) < accepted; n-- {
			p.receive()
		}
		p.steps = 1
		p.step()
	}
	p.transfer("last")
	equal(t, fmt.Sprint(p.got), fmt.Sprint(append(want, "last")))
}

func TestExactlyOnce(t *testing.T) {
	t.Parallel()
	const handshake = 12 // steps
	p, want := newPair(t), []string{}
	for i := range 2*handshake + 1 {
		p.steps = i % 2 * (i/2 + 1) // every other message has no kill, and clears the retries
		want = append(want, fmt.Sprint(i))
		p.transfer(want[i])
	}
	equal(t, fmt.Sprint(p.got), fmt.Sprint(want))
}

// storeState leaves every kind of durable MQTT and STOMP state in a broker.
func storeState(t *testing.T, b *target) {
	forever := expiry(1<<32 - 1)
	b.device(t, "offline", forever).subscribe("s/+", 1).leave()
	b.device(t, "member", forever).subscribe("$share/g/s/a", 1).leave()
	b.device(t, "").subscribe("$share/orphan/x", 1)
	b.session(t, "").call("SUBSCRIBE|id:1|destination:/topic/s.a|durable:true|auto-delete:false", "").call("DISCONNECT", "")
	flying := b.device(t, "flying", forever).subscribe("f", 2)
	pub := b.device(t, "dying", forever, will("s/will", 0), func(c *packets.Connect) { c.WillQOS = 1 })
	pub.deliver(retained("r/old", "x"), retained("r/old", ""), retained("r/a.b", "kept")).publish("s/a", "queued")
	pub.send(message("f", "1", 2), &packets.Pubrel{PacketID: 7}, message("f", "2", 2)).expect("PUBREC 0", "PUBCOMP", "PUBREC 0")
	id := flying.expect("f=1 q2").last.PacketID()
	flying.expect("f=2 q2").send(&packets.Pubrec{PacketID: id}).expect("PUBREL")
}

func verifyState(t *testing.T, b *target) {
	offline := b.resume(t, "offline")
	contains(t, offline.read()+offline.read(), "s/a=queued q1", "s/will=gone q1")
	contains(t, b.resume(t, "member").read(), "s/a=queued q1")
	b.session(t, "").send("SUBSCRIBE|id:1|destination:/topic/s.a|durable:true|auto-delete:false", "").expect("MESSAGE|queued")
	flying := b.resume(t, "flying")
	contains(t, flying.read()+flying.read(), "f=2 q2 dup", "PUBREL")
	b.resume(t, "dying").send(message("f", "2", 2)).expect("PUBREC 0").publish("f", "3").send(message("x", "", 1)).expect("PUBACK 10")
	flying.expect("f=3 q1").subscribe("r/#", 0).expect("r/a.b=kept q0 retained").idle()
}

func TestStateSurvives(t *testing.T) {
	t.Parallel()
	for name, disturb := range map[string]func(*testing.T, *target){
		"kill": func(t *testing.T, b *target) { b.process.Crash(t) },
		"restart": func(t *testing.T, b *target) {
			b.process.Stop(t)
			b.process.Start(t)
		},
		"replaced definitions": func(t *testing.T, b *target) {
			export := b.api(t, "GET", "/api/definitions", "")
			b.process.Stop(t)
			must.Succeed(t, os.WriteFile(filepath.Join(b.process.Options.Data, "definitions.json"), []byte(export), 0o600))
			b.process.Start(t)
		},
		"backup": func(t *testing.T, b *target) {
			archive, data := filepath.Join(t.TempDir(), "backup"), t.TempDir()
			for _, args := range [][]string{{"ctl", "--url", b.process.HTTPURL, "backup", archive}, {"restore", archive, "--data", data}} {
				if result := brokertest.Run(t, "", nil, args...); result.Code != 0 {
					t.Fatal(result)
				}
			}
			b.process.Options.Data = data
			b.process.Crash(t)
		},
	} {
		t.Run(name, func(t *testing.T) {
			b := fireMQ(t)
			storeState(t, b)
			disturb(t, b)
			verifyState(t, b)
		})
	}
}

func TestStateSurvivesFailover(t *testing.T) {
	t.Parallel()
	nodes := startCluster(t)
	storeState(t, follower(t, nodes))
	nodes.Leader(t).Kill()
	verifyState(t, follower(t, nodes))
}
