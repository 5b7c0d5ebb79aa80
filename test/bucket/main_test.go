// Package bucket_test tests continuous backup and tiered storage with brokers and S3 servers on loopback.
// Every process has static keys and an endpoint, so none asks a metadata service or AWS.
package bucket_test

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/bucket"
	"github.com/firemq/firemq/internal/bucket/buckettest"
	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/mgmt/api"
	"github.com/firemq/firemq/test/internal/brokertest"
)

func TestMain(m *testing.M) {
	buckettest.ClearEnv()
	brokertest.KeepTempDirOnDisk()
	os.Exit(brokertest.Main(m.Run))
}

func listen(t testing.TB) (*buckettest.Server, bucket.Config) {
	server := must.Get(buckettest.Listen(brokertest.AnyPort))(t)
	t.Cleanup(server.Close)
	return server, server.Config("mq")
}

func open(t testing.TB, c bucket.Config) *bucket.Client {
	client := must.Get(bucket.Open(c))(t)
	t.Cleanup(client.Close)
	return client
}

// backedUp returns the options of a new broker that writes a point at each interval.
func backedUp(t testing.TB, c bucket.Config, interval string) brokertest.Options {
	flags := []string{"--bucket", c.URL, "--bucket-interval", interval}
	return brokertest.Options{Data: t.TempDir(), Env: buckettest.Env(c), Flags: flags}
}

func firemq(t testing.TB, c bucket.Config, args ...string) {
	t.Helper()
	if result := brokertest.Run(t, "", buckettest.Env(c), args...); result.Code != 0 {
		t.Fatalf("firemq %s: %+v", strings.Join(args, " "), result)
	}
}

// restore returns a new data directory.
func restore(t testing.TB, c bucket.Config, flags ...string) string {
	t.Helper()
	data := filepath.Join(t.TempDir(), "data")
	firemq(t, c, append([]string{"restore", c.URL, "--data", data}, flags...)...)
	return data
}

// drill starts a broker without a bucket on a restored directory.
func drill(t testing.TB, c bucket.Config, flags ...string) *brokertest.Broker {
	t.Helper()
	return brokertest.Start(t, brokertest.Options{Data: restore(t, c, flags...), Listeners: []string{"kafka"}})
}

func status(t testing.TB, b *brokertest.Broker) (s api.BucketStatus) {
	t.Helper()
	b.API.Get(t, "/api/bucket", &s)
	return s
}

// findings returns the names of the objects that have a finding with this code.
func findings(t testing.TB, b *brokertest.Broker, code string) (names []string) {
	t.Helper()
	var report api.Report
	b.API.Get(t, "/api/health/report", &report)
	for _, f := range report.Findings {
		if f.Code == code {
			names = append(names, f.Name)
		}
	}
	return names
}

// syncPoint writes a point, and checks that b is the only writer.
func syncPoint(t testing.TB, b *brokertest.Broker) api.BucketStatus {
	t.Helper()
	b.API.Call(t, "POST", "/api/bucket/sync", nil)
	s := status(t, b)
	if s.State != api.BucketWriter || s.Error != "" {
		t.Fatalf("the status after a sync is %+v", s)
	}
	return s
}

func channel(t testing.TB, b *brokertest.Broker) *amqp.Channel {
	conn := must.Get(amqp.Dial(b.AMQPURL))(t)
	t.Cleanup(func() { conn.Close() })
	return must.Get(conn.Channel())(t)
}

// batch is the number of messages in a transaction.
const batch = 10

func numbered(n int) []byte { return bytes.Repeat(fmt.Appendf(nil, "%08d", n), 250) }

// publisher commits numbered messages to both the queue "jobs" and the stream "events".
type publisher struct {
	channel   *amqp.Channel
	committed atomic.Int64
}

// newPublisher continues after the last message in the stream.
func newPublisher(t testing.TB, b *brokertest.Broker) *publisher {
	p := &publisher{channel: channel(t, b)}
	stream := amqp.Table{"x-queue-type": "stream", "x-stream-max-segment-size-bytes": 500_000}
	must.Get(p.channel.QueueDeclare("jobs", true, false, false, false, nil))(t)
	events := must.Get(p.channel.QueueDeclare("events", true, false, false, false, stream))(t)
	p.committed.Store(int64(events.Messages))
	must.Succeed(t, p.channel.Tx())
	return p
}

func (p *publisher) count() int { return int(p.committed.Load()) }

func (p *publisher) publish(count int) error {
	for range count / batch {
		for _, queue := range []string{"jobs", "events"} {
			for i := range batch {
				message := amqp.Publishing{DeliveryMode: amqp.Persistent, Body: numbered(p.count() + i)}
				if err := p.channel.Publish("", queue, false, false, message); err != nil {
					return err
				}
			}
		}
		if err := p.channel.TxCommit(); err != nil {
			return err
		}
		p.committed.Add(batch)
	}
	return nil
}

// killUnderLoad publishes while b writes several points, and then kills b. It returns the number of
// messages that the bucket must have.
func (p *publisher) killUnderLoad(t testing.TB, b *brokertest.Broker) (saved int) {
	failed := make(chan error, 1)
	go func() { failed <- p.publish(1 << 30) }()
	enough := p.count() + 500
	must.Eventually(t, "a segment of the stream has closed", func() bool { return p.count() >= enough })
	saved = p.count()
	points := syncPoint(t, b).Points
	must.Eventually(t, "the timer has written points", func() bool { return status(t, b).Points >= points+2 })
	b.Kill()
	must.Receive(t, failed)
	return saved
}

// wantMessages checks that b has between least and most messages, in order and in whole transactions.
// The queue must lack the acknowledged ones.
func wantMessages(t testing.TB, b *brokertest.Broker, acknowledged, least, most int) {
	t.Helper()
	ch := channel(t, b)
	length := func(queue string) int {
		return must.Get(ch.QueueDeclarePassive(queue, true, false, false, false, nil))(t).Messages
	}
	count := length("events")
	if count < least || count > most || count%batch != 0 || length("jobs") != count-acknowledged {
		t.Fatalf("the stream has %d messages and the queue %d, want %d to %d and %d fewer", count, length("jobs"), least, most, acknowledged)
	}
	must.Succeed(t, ch.Qos(1000, 0, false))
	read := func(queue string, first int, arguments amqp.Table) {
		deliveries := must.Get(ch.Consume(queue, "", false, false, false, false, arguments))(t)
		for n := first; n < count; n++ {
			delivery := must.Receive(t, deliveries)
			if !bytes.Equal(delivery.Body, numbered(n)) {
				t.Fatalf("message %d of %s is %.16q", n, queue, delivery.Body)
			}
			must.Succeed(t, delivery.Ack(false))
		}
	}
	read("jobs", acknowledged, nil)
	read("events", 0, amqp.Table{"x-stream-offset": "first"})
}
