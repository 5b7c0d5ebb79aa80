package stats

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/frames/amqp"
	"github.com/firemq/firemq/frames/table"
)

// discard is a broker.Sink for channels that only get and publish.
type discard struct{ broker.Sink }

func openBroker(t *testing.T) *broker.Broker {
	b, _, err := broker.Open(broker.Options{
		Start:  broker.Snapshot{VHosts: []string{"a", "b"}},
		Codecs: map[message.Encoding]message.Codec{message.AMQP: amqp.PropertyCodec{}},
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { b.Close() })
	return b
}

type user struct {
	*broker.Conn
	ch *broker.Channel
}

func connect(t *testing.T, b *broker.Broker, vhost string) *user {
	c, e := b.Administer(vhost)
	if e != nil {
		t.Fatal(e)
	}
	t.Cleanup(c.Close)
	u := &user{Conn: c}
	u.ch, _ = c.Open(1, discard{})
	return u
}

func (u *user) publish(queue string) {
	attributes := message.Attributes{Encoding: message.AMQP, Expiration: -1}
	u.ch.Publish(&broker.Publish{Msg: message.New(attributes, nil, []byte(queue), []byte{0, 0}, 0)})
}

// act performs a random operation. Errors, as for a missing queue, are part of the test.
func (u *user) act(random *rand.Rand) {
	queue := fmt.Sprint("q", random.IntN(4))
	switch random.IntN(12) {
	case 0:
		u.DeclareQueue(&broker.QueueDeclare{Name: queue})
	case 1:
		stream := table.Table{{Name: "x-queue-type", Value: table.StringValue("stream")}}
		u.DeclareQueue(&broker.QueueDeclare{Name: queue, Durable: true, Args: stream})
	case 2:
		u.DeleteQueue(queue, false, false)
	case 3:
		u.PurgeQueue(queue)
	case 4, 5:
		u.ch.Get(queue, random.IntN(2) == 0, func(*broker.Delivery, int) {})
	case 6:
		u.ch.Ack(0, true)
	case 7:
		u.ch.Close()
		u.ch, _ = u.Open(1, discard{})
	default:
		u.publish(queue)
	}
	u.EndTurn()
}

// wantFullScan compares the newest samples with a scan of all objects.
func wantFullScan(t *testing.T, s *Sampler, b *broker.Broker) {
	t.Helper()
	equal := func(what string, series *Series, want []int64) {
		t.Helper()
		if series.empty() || !slices.Equal(series.newest()[:len(want)], want) {
			t.Fatalf("%s: sampled %+v, want %v", what, series, want)
		}
	}
	traffic := b.Traffic()
	queues, stored := 0, 0
	for _, vhost := range b.VHosts() {
		for _, q := range b.Queues(vhost) {
			c := q.Counts()
			equal(q.Name(), s.Queues[q], statsRow(Lengths{c.Ready, c.Unacked}.row(nil), &c.Stats))
			queues++
		}
		for _, x := range b.Exchanges(vhost) {
			equal("exchange "+x.Name, s.Exchanges[x.Stats], []int64{int64(x.Stats.In.Load()), int64(x.Stats.Out.Load())})
		}
		in := b.VHostTotals(vhost)
		stored += in.Stored
		equal(vhost, s.VHosts[vhost], statsRow(Lengths{in.Ready, in.Unacked}.row(nil), traffic.VHosts[vhost]))
	}
	all := b.Totals()
	row := statsRow(Lengths{all.Ready, all.Unacked}.row(nil), new(traffic.Total()))
	equal("total", &s.Total, append(ChurnRow(row, b.Counters()), int64(stored)))
	if len(s.Queues) != queues || len(s.Exchanges) != 14 || len(s.Channels) != 2 {
		t.Fatalf("series of %d queues, %d exchanges and %d channels", len(s.Queues), len(s.Exchanges), len(s.Channels))
	}
}

func TestSamplesOfChangesEqualAFullScan(t *testing.T) {
	b := openBroker(t)
	random := rand.New(rand.NewPCG(3, 4))
	users := []*user{connect(t, b, "a"), connect(t, b, "b")}
	samplers := []*Sampler{NewSampler(b), NewSampler(b)}
	for step := range int64(5000) {
		users[random.IntN(2)].act(random)
		s := samplers[random.IntN(2)]
		switch random.IntN(200) {
		case 0:
			s.Reset()
		case 1:
			users[1].Close()
			b.DeleteVHost("b")
			b.AddVHost("b")
			users[1] = connect(t, b, "b")
		}
		if random.IntN(3) == 0 {
			s.Sample(step * 5000)
			wantFullScan(t, s, b)
		}
	}
}

func TestIdleObjectsAreNotSampled(t *testing.T) {
	b := openBroker(t)
	u := connect(t, b, "a")
	for i := range 100 {
		u.DeclareQueue(&broker.QueueDeclare{Name: fmt.Sprint(i)})
	}
	activity := b.WatchActivity()
	defer activity.Close()
	want := func(queues, exchanges, channels int) {
		t.Helper()
		c := activity.Take()
		got := []int{len(c.Queues.Updated), len(c.Exchanges.Updated), len(c.Channels.Updated), len(c.Queues.Removed)}
		if !slices.Equal(got, []int{queues, exchanges, channels, 0}) {
			t.Errorf("updated queues, exchanges and channels, and removed queues: %v", got)
		}
	}
	want(100, 14, 1)
	b.Totals()
	want(0, 0, 0)
	u.publish("7")
	u.DeclareQueue(&broker.QueueDeclare{Name: "brief"})
	u.DeleteQueue("brief", false, false)
	u.EndTurn()
	want(1, 1, 1)
}
