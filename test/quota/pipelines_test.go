package quota

import (
	"context"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/quota"
	"github.com/firemq/firemq/internal/seeded"
)

const largestJob = 50_000

// pipelines runs clients that reconnect until the test ends. Each job begins with its number.
type pipelines struct {
	rig
	ctx     context.Context
	clients sync.WaitGroup

	mu       sync.Mutex
	jobs     uint32
	finished map[uint32]bool
	blocked  []string // the notices of the quiet vhost
}

// pipelineClient is one life of a client. Its connections close when it ends.
type pipelineClient struct {
	p     *pipelines
	vhost string
	conns []*amqp.Connection
	err   error
}

// open returns nil after any error.
func (c *pipelineClient) open() *amqp.Channel {
	if c.err != nil {
		return nil
	}
	conn, err := amqp.DialConfig(c.p.AMQPURL, amqp.Config{Vhost: c.vhost})
	if c.err = err; err != nil {
		return nil
	}
	c.conns = append(c.conns, conn)
	ch, err := conn.Channel()
	if c.err = err; err == nil {
		c.err = ch.Confirm(false)
	}
	return ch
}

func (c *pipelineClient) publish(ch *amqp.Channel, queue string, body []byte) bool {
	if c.err == nil {
		c.err = confirmed(ch, "", queue, nil)(body)
	}
	return c.err == nil
}

// start repeats a client until it reports that it is done. The test ends it by stopping the broker.
func (p *pipelines) start(vhost string, run func(*pipelineClient) (done bool)) {
	p.clients.Go(func() {
		for done := false; !done && p.ctx.Err() == nil; {
			c := &pipelineClient{p: p, vhost: vhost}
			done = run(c)
			for _, conn := range c.conns {
				conn.CloseDeadline(time.Now().Add(time.Second))
			}
			if c.err != nil {
				time.Sleep(20 * time.Millisecond) // a client's delay before it reconnects
			}
		}
	})
}

// startSource sends perConnection jobs on each of its connections.
func (p *pipelines) startSource(queue string, count, size, perConnection int) {
	next, end := p.jobs, p.jobs+uint32(count)
	p.jobs = end
	p.start("", func(c *pipelineClient) bool {
		ch, body := c.open(), make([]byte, size)
		for sent := 0; sent < perConnection && next < end; sent++ {
			binary.BigEndian.PutUint32(body, next)
			if !c.publish(ch, queue, body) {
				return false
			}
			next++
		}
		return next == end
	})
}

// stage is a kind of worker. The last one of a pipeline has no destination.
type stage struct {
	from, to          string
	percent, prefetch int
	twoConnections    bool
}

func (p *pipelines) startWorker(s stage) {
	p.start("", func(c *pipelineClient) bool {
		in := c.open()
		out := in
		if s.twoConnections {
			out = c.open()
		}
		if !c.publish(out, "status", []byte("online")) {
			return false
		}
		in.Qos(s.prefetch, 0, false) // Consume fails if this does
		jobs, err := in.Consume(s.from, "", false, false, false, false, nil)
		if err != nil {
			return false
		}
		for job := range jobs {
			if s.to == "" {
				p.mu.Lock()
				p.finished[binary.BigEndian.Uint32(job.Body)] = true
				p.mu.Unlock()
			} else if !c.publish(out, s.to, job.Body[:4+(len(job.Body)-4)*s.percent/100]) {
				break
			}
			job.Ack(false)
		}
		return false
	})
}

func (p *pipelines) startQuietVHost() {
	p.start("payments", func(c *pipelineClient) bool {
		ch := c.open()
		if c.err != nil {
			return false
		}
		notices := c.conns[0].NotifyBlocked(make(chan amqp.Blocking, 100))
		for c.publish(ch, "invoices", nil) {
			time.Sleep(10 * time.Millisecond) // it is quiet
		}
		if len(notices) > 0 {
			p.mu.Lock()
			p.blocked = append(p.blocked, (<-notices).Reason)
			p.mu.Unlock()
		}
		return false
	})
}

// plan starts the sources of random pipelines, and returns their workers.
func (p *pipelines) plan(random *rand.Rand, maxBytes int) (workers []stage) {
	for line := range 1 + random.IntN(2) {
		stages := 2 + random.IntN(3)
		name := func(i int) string { return fmt.Sprint("line", line, "-", i) }
		for i := range stages {
			p.declare(name(i), nil)
			s := stage{from: name(i), percent: 1 + random.IntN(90), prefetch: 1 + random.IntN(20), twoConnections: random.IntN(4) > 0}
			if i+1 < stages {
				s.to = name(i + 1)
			}
			for range 1 + random.IntN(2) {
				workers = append(workers, s)
			}
		}
		for range 1 + random.IntN(3) {
			size := 10_000 + random.IntN(largestJob-10_000)
			p.startSource(name(0), 2*maxBytes/size, size, 1<<random.IntN(12))
		}
	}
	return workers
}

// await waits until a number of jobs have finished. Each job gets the whole timeout.
func (p *pipelines) await(jobs int, bound int64) {
	finished := func() int {
		p.mu.Lock()
		defer p.mu.Unlock()
		return len(p.finished)
	}
	for last := finished(); last < jobs; last = finished() {
		must.Eventually(p.t, "another finished job", func() bool {
			if u := p.usage(); u.Stored > bound {
				p.t.Fatalf("the vhost exceeds %d bytes: %+v", bound, u)
			}
			return finished() > last
		})
	}
}

func (p *pipelines) crash() {
	if p.cluster == nil {
		p.Crash(p.t)
		return
	}
	p.cluster.Leader(p.t).Crash(p.t)
	p.cluster.Leader(p.t)
}

func TestSimulationOfPipelines(t *testing.T) {
	seeded.Each(t, 2, 4, func(t *testing.T, seed uint64) {
		random := rand.New(rand.NewPCG(seed, 0))
		p := &pipelines{ctx: t.Context(), finished: map[uint32]bool{}}
		t.Cleanup(p.clients.Wait) // after the brokers have stopped
		p.rig = start(t, 1+2*int(seed%2))
		maxBytes := 1<<20 + random.IntN(8<<20)
		p.setLimit(quota.MaxBytes, maxBytes)
		p.declare("status", nil)
		p.startQuietVHost()
		workers := p.plan(random, maxBytes)
		if random.IntN(3) > 0 {
			p.awaitBlocked(1)
		}
		for _, s := range workers {
			p.startWorker(s)
		}
		const crashes, inFlight = 3, 6 * 2 * largestJob
		bound := int64(maxBytes) + quota.Reserve(int64(maxBytes)) + inFlight
		for i := range crashes {
			p.await((i*int(p.jobs)+random.IntN(int(p.jobs)))/(crashes+1), bound)
			p.crash()
		}
		p.await(int(p.jobs), bound)
		p.mu.Lock()
		defer p.mu.Unlock()
		if len(p.blocked) > 0 || p.lengthIn("payments", "invoices") == 0 {
			t.Errorf("the quiet vhost was blocked: %q", p.blocked)
		}
	})
}
