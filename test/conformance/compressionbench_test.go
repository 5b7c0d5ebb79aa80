package conformance

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/time/rate"

	"github.com/firemq/firemq/internal/benchstats"
	"github.com/firemq/firemq/internal/must"
	fire "github.com/firemq/firemq/sdk/go"
	"github.com/firemq/firemq/test/internal/brokertest"
)

// orderEvent is about 1 KiB of JSON. Its IDs, amounts and times are random, and its words come from short lists.
func orderEvent(r *rand.Rand) []byte {
	pick := func(words string) string {
		list := strings.Fields(words)
		return list[r.IntN(len(list))]
	}
	uuid := func() string {
		return fmt.Sprintf("%08x-%04x-4%03x-%04x-%012x", r.Uint32(), r.IntN(1<<16), r.IntN(1<<12), r.IntN(1<<16), r.Int64N(1<<48))
	}
	b := fmt.Appendf(nil, `{"event_id":%q,"type":"order.%s","occurred_at":%q,"order_id":%q,`+
		`"customer":{"id":%d,"email":"user%d@example.com","tier":%q},"shipping":{"method":%q,"postal_code":"%05d","country":%q},"items":[`,
		uuid(), pick("created paid packed shipped cancelled"), time.UnixMilli(17e11+r.Int64N(1e9)).UTC().Format(time.RFC3339Nano), uuid(),
		r.IntN(1e7), r.IntN(1e6), pick("basic plus business"), pick("standard express pickup"), r.IntN(1e5), pick("DE FR US JP BR IN GB ES"))
	for len(b) < 960 {
		b = fmt.Appendf(b, `{"sku":"SKU-%06d","name":"%s %s","quantity":%d,"unit_price":%.2f,"currency":"EUR","warehouse":%q,"gift":%t},`,
			r.IntN(1e6), pick("red blue steel wooden compact large folding wireless"), pick("lamp chair kettle cable shelf keyboard bottle backpack"),
			1+r.IntN(9), 500*r.Float64(), pick("north south east west"), r.IntN(5) == 0)
	}
	return append(b[:len(b)-1], "]}"...)
}

func randomBody(r *rand.Rand) []byte {
	b := make([]byte, 1024)
	for i := range b {
		b[i] = byte(r.Uint32())
	}
	return b
}

// meteredLink counts a client's bytes, and limits their rate in each direction.
type meteredLink struct {
	net.Conn
	up, down *rate.Limiter
	bytes    atomic.Int64
}

const linkBurst = 64 << 10

func (l *meteredLink) pass(direction *rate.Limiter, n int) {
	l.bytes.Add(int64(n))
	direction.WaitN(context.Background(), n)
}

func (l *meteredLink) Read(p []byte) (int, error) {
	n, err := l.Conn.Read(p[:min(len(p), linkBurst)])
	l.pass(l.down, n)
	return n, err
}

func (l *meteredLink) Write(p []byte) (int, error) {
	for part := range slices.Chunk(p, linkBurst) {
		l.pass(l.up, len(part))
		if _, err := l.Conn.Write(part); err != nil {
			return 0, err
		}
	}
	return len(p), nil
}

// cpuMicros returns the user and system time of a process.
func cpuMicros(b *testing.B, pid int) (total float64) {
	return float64(brokertest.Usage(b, pid).CPU.Microseconds())
}

type compressionLoad struct {
	name             string
	body             func(*rand.Rand) []byte
	bytesPerSecond   rate.Limit
	messages, window int
	maxBytes         float64 // the target ratios; 0: none
	minRate          float64
}

var compressionFigures = [...]string{"bytes per message and direction", "messages/s", "broker µs", "client µs"}

// run publishes and consumes over one connection, and returns the compressionFigures.
func (l compressionLoad) run(b *testing.B, bodies [][]byte, compression string) [len(compressionFigures)]float64 {
	broker, ctx := brokertest.Shared(b), b.Context()
	link := &meteredLink{up: rate.NewLimiter(l.bytesPerSecond, linkBurst), down: rate.NewLimiter(l.bytesPerSecond, linkBurst)}
	link.Conn = must.Get(net.Dial("tcp", broker.Addr("fire")))(b)
	c := must.Get(dialWith(b, broker, fire.Config{
		Compression: compression, DialContext: func(context.Context, string, string) (net.Conn, error) { return link, nil },
	}))(b)
	defer c.Close()
	q := must.Get(c.DeclareQueue(ctx, "", fire.QueueOptions{Exclusive: true}))(b)
	sub := must.Get(c.Subscribe(ctx, q.Name, fire.SubscribeOptions{Prefetch: 1000}))(b)
	start, brokerCPU, clientCPU := time.Now(), cpuMicros(b, broker.Pid()), cpuMicros(b, os.Getpid())
	publisher := c.NewPublisher(fire.PublisherOptions{})
	for sent, received := 0, 0; received < l.messages; received++ {
		for ; sent < min(received+l.window, l.messages); sent++ {
			if err := publisher.Publish(ctx, fire.Message{Key: q.Name, Body: bodies[sent%len(bodies)], Transient: true}); err != nil {
				b.Fatal(err)
			}
		}
		d, err := sub.Next(ctx)
		if err != nil || string(d.Body) != string(bodies[received%len(bodies)]) || d.Ack() != nil {
			b.Fatalf("message %d is wrong: %v", received, err)
		}
	}
	n := float64(l.messages)
	return [...]float64{
		float64(link.bytes.Load()) / 2 / n, n / time.Since(start).Seconds(),
		(cpuMicros(b, broker.Pid()) - brokerCPU) / n, (cpuMicros(b, os.Getpid()) - clientCPU) / n,
	}
}

// BenchmarkCompression reports the medians of alternating runs without and with zstd.
func BenchmarkCompression(b *testing.B) {
	const pairs, slowLink = 3, 20e6 / 8
	for _, l := range []compressionLoad{
		{"json-20Mbit", orderEvent, slowLink, 15_000, 500, 1.0 / 3, 2.5},
		{"json", orderEvent, rate.Inf, 200_000, 500, 1.0 / 3, 0},
		{"json-one-at-a-time", orderEvent, rate.Inf, 15_000, 1, 0, 0},
		{"random", randomBody, rate.Inf, 200_000, 500, 0, 0},
	} {
		b.Run(l.name, func(b *testing.B) {
			r := rand.New(rand.NewPCG(1, 0))
			bodies := make([][]byte, 15_000) // far more than the window, so that no body is seen twice
			for i := range bodies {
				bodies[i] = l.body(r)
			}
			var samples [len(compressionFigures)][2][]float64
			for turn := range 2 * pairs {
				for i, value := range l.run(b, bodies, []string{"none", "zstd"}[turn%2]) {
					samples[i][turn%2] = append(samples[i][turn%2], value)
				}
			}
			var ratios []float64
			for i, s := range samples {
				without, with := benchstats.Median(s[0]), benchstats.Median(s[1])
				ratios = append(ratios, with/without)
				b.Logf("%s: %.1f without and %.1f with zstd, ratio %.2f", compressionFigures[i], without, with, ratios[i])
			}
			if l.maxBytes > 0 && ratios[0] > l.maxBytes || ratios[1] < l.minRate {
				b.Errorf("the targets are ratios of at most %.2f for bytes and at least %.1f for the rate", l.maxBytes, l.minRate)
			}
		})
	}
}
