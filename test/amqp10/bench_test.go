package amqp10

import (
	"fmt"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/Azure/go-amqp"

	"github.com/firemq/firemq/test/internal/brokertest"
)

const (
	benchBody   = 256 // bytes
	inFlight    = 200 // messages
	benchRounds = 5
	benchRound  = 1500 * time.Millisecond
)

// BenchmarkBesideRabbitMQ reports each broker's CPU time per message, as the median of rounds in
// which the brokers take turns.
func BenchmarkBesideRabbitMQ(b *testing.B) {
	brokers := []target{startFireMQ(b, b.TempDir()), startRabbitMQ(b)}
	for _, client := range []string{"unchanged", "batching"} {
		for _, name := range []string{"presettled", "durable"} {
			b.Run(client+"/"+name, func(b *testing.B) {
				var cpu, rate [2][benchRounds]float64
				for round := range benchRounds {
					for i, broker := range brokers {
						broker.play(b, func(s *scene) { cpu[i][round], rate[i][round] = s.load(name == "durable", client == "batching") })
					}
				}
				median := func(v [benchRounds]float64) float64 { return slices.Sorted(slices.Values(v[:]))[benchRounds/2] }
				for i, name := range []string{"firemq", "rabbitmq"} {
					b.ReportMetric(median(cpu[i]), name+"-µs/msg")
					b.ReportMetric(median(rate[i]), name+"-msg/s")
				}
				b.ReportMetric(median(cpu[1])/median(cpu[0]), "ratio")
				b.ReportMetric(0, "ns/op")
			})
		}
	}
}

// batchingConn combines the writes of one millisecond. go-amqp makes one write per frame, so the
// difference shows how much of a broker's time goes to wake-ups and socket calls.
type batchingConn struct {
	net.Conn
	mu      sync.Mutex
	pending []byte
	err     error
}

func (c *batchingConn) Write(b []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.pending) == 0 {
		time.AfterFunc(time.Millisecond, c.flush)
	}
	c.pending = append(c.pending, b...)
	return len(b), c.err
}

func (c *batchingConn) flush() {
	c.mu.Lock()
	defer c.mu.Unlock()
	_, c.err = c.Conn.Write(c.pending)
	c.pending = c.pending[:0]
}

// cpuTime returns the broker's user and system time.
func (s *scene) cpuTime() time.Duration {
	_, stat, _ := strings.Cut(string(must(os.ReadFile(fmt.Sprintf("/proc/%d/stat", s.pid)))), ") ")
	fields := strings.Fields(stat)
	return time.Duration(must(strconv.Atoi(fields[11]))+must(strconv.Atoi(fields[12]))) * 10 * time.Millisecond
}

// load runs one publisher and one consumer on separate connections. With durable, each message is
// durable and is accepted by the broker and by the consumer.
func (s *scene) load(durable, batching bool) (microseconds, perSecond float64) {
	queue, mode := s.queue(nil), amqp.SenderSettleModeSettled
	if durable {
		mode = amqp.SenderSettleModeUnsettled
	}
	session := func() *amqp.Session {
		socket := must(net.Dial("tcp", brokertest.Address(s, s.url)))
		if batching {
			socket = &batchingConn{Conn: socket}
		}
		conn := must(amqp.NewConn(s.ctx, socket, &amqp.ConnOptions{SASLType: amqp.SASLTypeAnonymous()}))
		s.Cleanup(func() { conn.Close() })
		return must(conn.NewSession(s.ctx, nil))
	}
	receiver := must(session().NewReceiver(s.ctx, "/queues/"+queue, &amqp.ReceiverOptions{Credit: inFlight, RequestedSenderSettleMode: &mode}))
	sender := must(session().NewSender(s.ctx, "/queues/"+queue, &amqp.SenderOptions{SettlementMode: &mode}))
	m := &amqp.Message{Header: &amqp.MessageHeader{Durable: durable, Priority: 4}, Data: [][]byte{make([]byte, benchBody)}}
	sent, count := make(chan amqp.SendReceipt, inFlight), 0
	start, before := time.Now(), s.cpuTime()
	go func() {
		defer close(sent)
		for time.Since(start) < benchRound {
			var receipt amqp.SendReceipt
			if durable {
				receipt = must(sender.SendWithReceipt(s.ctx, m, nil))
			} else {
				check(sender.Send(s.ctx, m, nil))
			}
			sent <- receipt
		}
	}()
	for receipt := range sent {
		received := must(receiver.Receive(s.ctx, nil))
		if count++; durable {
			check(receiver.AcceptMessage(s.ctx, received))
			if _, ok := must(receipt.Wait(s.ctx)).(*amqp.StateAccepted); !ok {
				s.Fatal("a message was not accepted")
			}
		}
	}
	check(receiver.Close(s.ctx))
	return float64((s.cpuTime() - before).Microseconds()) / float64(count), float64(count) / time.Since(start).Seconds()
}
