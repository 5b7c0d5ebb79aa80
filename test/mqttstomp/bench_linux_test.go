package mqttstomp

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/eclipse/paho.golang/packets"
	paho3 "github.com/eclipse/paho.mqtt.golang"
)

const (
	inFlight = 200
	turn     = 2 * time.Second
	crowd    = 10_000
)

var payload = strings.Repeat("x", 256)

// cpu returns the time that all threads of the broker have run, in µs.
func (b *target) cpu() (total float64) {
	threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/schedstat", b.pid))
	for _, name := range threads {
		var ns float64
		text, _ := os.ReadFile(name)
		fmt.Sscan(string(text), &ns)
		total += ns / 1000
	}
	return total
}

func (b *target) residentKiB() (n float64) {
	text, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", b.pid))
	_, rest, _ := strings.Cut(string(text), "VmRSS:")
	fmt.Sscan(rest, &n)
	return n
}

// compare lets two brokers take five turns each and reports the medians of CPU per delivered message.
// prepare connects the clients and returns a turn, which returns the number of deliveries.
func compare(t *testing.B, peer *target, prepare func(*target) func() int) {
	brokers := []*target{fireMQ(t, "--log-level", "error"), peer}
	runs, costs := []func() int{prepare(brokers[0]), prepare(peer)}, [2][]float64{}
	for range 5 {
		for i, b := range brokers {
			before, delivered := b.cpu(), runs[i]()
			costs[i] = append(costs[i], (b.cpu()-before)/float64(delivered))
		}
	}
	for i, b := range brokers {
		slices.Sort(costs[i])
		t.ReportMetric(costs[i][2], b.name+"-µs/msg")
		t.Logf("%s: %.2f", b.name, costs[i])
	}
	t.ReportMetric(costs[1][2]/costs[0][2], "peer/FireMQ")
	t.ReportMetric(0, "ns/op")
}

// windowed publishes for one turn, with at most inFlight messages undelivered.
func windowed(publish func(), delivered <-chan struct{}) func() int {
	return func() (n int) {
		for start := time.Now(); n < inFlight || time.Since(start) < turn; n++ {
			if n >= inFlight {
				<-delivered
			}
			publish()
		}
		for range inFlight {
			<-delivered
		}
		return n
	}
}

func BenchmarkMQTT(t *testing.B) {
	for qos := range byte(2) {
		t.Run(fmt.Sprint("Paho/QoS", qos), func(t *testing.B) {
			compare(t, mosquitto(t), func(b *target) func() int {
				connect := func() paho3.Client {
					c := paho3.NewClient(paho3.NewClientOptions().AddBroker("tcp://" + b.mqtt))
					wait(t, c.Connect())
					t.Cleanup(func() { c.Disconnect(5000) })
					return c
				}
				pub, delivered := connect(), make(chan struct{}, inFlight)
				wait(t, connect().Subscribe("bench/a", qos, func(paho3.Client, paho3.Message) { delivered <- struct{}{} }))
				return windowed(func() { pub.Publish("bench/a", qos, false, payload) }, delivered)
			})
		})
		t.Run(fmt.Sprint("batching/QoS", qos), func(t *testing.B) {
			compare(t, mosquitto(t), func(b *target) func() int { return batching(t, b, qos) })
		})
	}
}

// batching is a client that writes 100 packets at once, like a gateway. Paho writes each separately.
func batching(t *testing.B, b *target, qos byte) func() int {
	pub, sub := b.device(t, "pub"), b.device(t, "sub").subscribe("bench/a", qos)
	pub.in, sub.in = bufio.NewReader(pub.Conn), bufio.NewReaderSize(sub.Conn, 64<<10)
	var batch []io.WriterTo
	for id := range uint16(100) {
		batch = append(batch, &publish{Topic: "bench/a", Payload: []byte(payload), QoS: qos, PacketID: id + 1})
	}
	want := fmt.Sprint("bench/a=", payload, " q", qos)
	return func() (n int) {
		for start := time.Now(); time.Since(start) < turn; n += len(batch) {
			var acks []io.WriterTo
			pub.send(batch...)
			for range batch {
				if sub.expect(want); qos > 0 {
					pub.expect("PUBACK 0")
					acks = append(acks, &packets.Puback{PacketID: sub.last.PacketID()})
				}
			}
			sub.send(acks...)
		}
		return n
	}
}

func BenchmarkSTOMP(t *testing.B) {
	compare(t, rabbitMQ(t), func(b *target) func() int {
		sub, pub := b.session(t, "").call("SUBSCRIBE|id:s|destination:/queue/bench", ""), b.session(t, "")
		delivered, frame := make(chan struct{}, inFlight), []byte("SEND\ndestination:/queue/bench\ncontent-length:256\n\n"+payload+"\x00")
		go func() {
			for skipFrame(sub.in) {
				delivered <- struct{}{}
			}
		}()
		return windowed(func() { pub.Write(frame) }, delivered)
	})
}

func skipFrame(in *bufio.Reader) bool {
	_, err := in.ReadSlice(0)
	return err == nil
}

// BenchmarkFanout also reports the memory of the idle subscribers.
func BenchmarkFanout(t *testing.B) {
	for _, start := range []func(testing.TB) *target{func(t testing.TB) *target { return fireMQ(t) }, mosquitto} {
		b := start(t)
		t.Run(b.name, func(t *testing.B) {
			pub, before := b.device(t, "pub").subscribe("warm", 1), b.residentKiB()
			subs := make([]*device, crowd)
			for i := range subs {
				subs[i] = b.device(t, fmt.Sprint("device", i)).subscribe("all", 1)
			}
			t.ReportMetric((b.residentKiB()-before)/crowd, "KiB/client")
			const rounds = 30
			cpu, began := b.cpu(), time.Now()
			for range rounds {
				pub.send(message("all", payload, 0))
				for _, sub := range subs {
					equal(t, sub.read(), "all="+payload+" q0")
				}
			}
			t.ReportMetric((b.cpu()-cpu)/rounds/crowd, "µs/delivery")
			t.ReportMetric(float64(time.Since(began).Milliseconds())/rounds, "ms/fanout")
			t.ReportMetric(0, "ns/op")
		})
	}
}
