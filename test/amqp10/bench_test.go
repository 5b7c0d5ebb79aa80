package amqp10

import (
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/Azure/go-amqp"
)

const (
	benchBody   = 256 // bytes
	benchRounds = 5
	benchRound  = 1500 * time.Millisecond
)

// BenchmarkBesideRabbitMQ reports each broker's CPU time per message, as the median of rounds in
// which the brokers take turns.
func BenchmarkBesideRabbitMQ(b *testing.B) {
	brokers := []target{startFireMQ(b, b.TempDir()), startRabbitMQ(b)}
	for _, inFlight := range []int{200, 5000} {
		for _, name := range []string{"presettled", "durable"} {
			b.Run(fmt.Sprintf("%s/in-flight=%d", name, inFlight), func(b *testing.B) {
				var cpu, rate [2][benchRounds]float64
				for round := range benchRounds {
					for i, broker := range brokers {
						broker.play(b, func(s *scene) { cpu[i][round], rate[i][round] = s.load(name == "durable", inFlight) })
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

// cpuTime returns the broker's user and system time.
func (s *scene) cpuTime() time.Duration {
	_, stat, _ := strings.Cut(string(must(os.ReadFile(fmt.Sprintf("/proc/%d/stat", s.pid)))), ") ")
	fields := strings.Fields(stat)
	return time.Duration(must(strconv.Atoi(fields[11]))+must(strconv.Atoi(fields[12]))) * 10 * time.Millisecond
}

// load runs one publisher and one consumer on separate connections. With durable, each message is
// durable and is accepted by the broker and by the consumer.
func (s *scene) load(durable bool, inFlight int) (microseconds, perSecond float64) {
	queue, mode := s.queue(nil), amqp.SenderSettleModeSettled
	if durable {
		mode = amqp.SenderSettleModeUnsettled
	}
	receiver := s.receiver(queue, &amqp.ReceiverOptions{Credit: int32(inFlight), RequestedSenderSettleMode: &mode})
	sender := must(s.connect(s.url, nil).NewSender(s.ctx, "/queues/"+queue, &amqp.SenderOptions{SettlementMode: &mode}))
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
