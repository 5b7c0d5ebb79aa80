//go:build linux

package main

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/firemq/firemq/bench"
)

// jetStreamLoads have one publisher and one consumer for each queue, and no exchange.
var jetStreamLoads = []string{
	"window-1", "window-10", "window-1000", "16k", "20kb", "48kb", "pairs-40",
	"paced", "paced-20", "paced-200", "paced-1000", "paced-2000", "paced-6000",
}

// These values are the load generator's.
const (
	defaultWindow = 1000 // also the default prefetch
	drainPoll     = 2 * time.Millisecond
)

// jetStreamTurn is the state that the clients of one turn share.
type jetStreamTurn struct {
	bench.Options
	fail    context.CancelCauseFunc
	start   time.Time // send times count from it
	stopped atomic.Bool

	mu        sync.Mutex
	latencies latencies // guarded by mu
}

// jetStreamPair is the publisher and the consumer of a queue. A body starts with its send time and
// its sequence number.
type jetStreamPair struct {
	*jetStreamTurn
	queue           workQueue
	publisher       jetstream.JetStream
	unconfirmed     chan struct{} // holds a slot for each such message
	sent, delivered atomic.Uint64
	closers         []func()
}

// runJetStream takes a turn at one of jetStreamLoads, and measures it as runWholeTurn does.
func runJetStream(ctx context.Context, t *turn, o bench.Options) error {
	o.Queues = cmp.Or(o.Queues, 1)
	o.Size = cmp.Or(o.Size, bodySize)
	o.Window = cmp.Or(o.Window, defaultWindow)
	ctx, cancel := context.WithTimeout(ctx, patience+t.warmup+t.turn)
	defer cancel()
	leaders, err := t.broker.prepareWorkQueues(ctx, o.Queues, cmp.Or(o.Prefetch, defaultWindow))
	if err != nil {
		return err
	}
	j := &jetStreamTurn{Options: o, start: time.Now(), latencies: newLatencies()}
	return j.run(ctx, t, leaders)
}

func (j *jetStreamTurn) run(ctx context.Context, t *turn, leaders []int) error {
	ctx, j.fail = context.WithCancelCause(ctx)
	defer j.fail(nil)
	var pairs []*jetStreamPair
	for i, queue := range t.broker.workQueues {
		p := &jetStreamPair{jetStreamTurn: j, queue: queue, unconfirmed: make(chan struct{}, j.Window)}
		defer p.close()
		if err := p.connect(ctx, t.broker, t.broker.clientNode(leaders[i])); err != nil {
			return err
		}
		pairs = append(pairs, p)
	}
	var publishers sync.WaitGroup
	t.begin()
	began := time.Now()
	for i, p := range pairs {
		publishers.Go(func() {
			if err := p.publish(ctx, began, i); err != nil {
				j.fail(err)
			}
		})
	}
	err := sleep(ctx, t.warmup+t.turn)
	j.stopped.Store(true)
	publishers.Wait()
	for _, p := range pairs {
		for err == nil && p.checkDrained() != nil {
			err = sleep(ctx, drainPoll)
		}
		if err != nil {
			return errors.Join(err, p.checkDrained())
		}
	}
	t.end()
	j.mu.Lock()
	defer j.mu.Unlock()
	t.messages = float64(j.latencies.histogram.TotalCount())
	t.p50 = j.latencies.percentile(50)
	t.p99 = j.latencies.p99()
	return context.Cause(ctx)
}

func (p *jetStreamPair) connect(ctx context.Context, b *broker, node int) (err error) {
	p.publisher, err = b.connectNATS(node,
		jetstream.WithPublishAsyncAckHandler(func(jetstream.JetStream, *nats.Msg, *jetstream.PubAck) { <-p.unconfirmed }),
		jetstream.WithPublishAsyncErrHandler(func(_ jetstream.JetStream, _ *nats.Msg, err error) { p.fail(err) }))
	if err != nil {
		return err
	}
	p.closers = append(p.closers, p.publisher.CleanupPublisher, p.publisher.Conn().Close)
	js, err := b.connectNATS(node)
	if err != nil {
		return err
	}
	p.closers = append(p.closers, js.Conn().Close)
	consumer, err := js.Consumer(ctx, string(p.queue), string(p.queue))
	if err != nil {
		return err
	}
	// MaxAckPending enforces the prefetch, so a small prefetch needs no pull request per message.
	subscription, err := consumer.Consume(func(m jetstream.Msg) {
		if err := cmp.Or(m.Ack(), p.receive(m.Data())); err != nil {
			p.fail(err)
		}
	}, jetstream.PullMaxMessages(defaultWindow))
	if err != nil {
		return err
	}
	p.closers = append(p.closers, subscription.Stop)
	return nil
}

func (p *jetStreamPair) close() {
	for _, closeClient := range p.closers {
		closeClient()
	}
}

// publish sends until the turn stops. At a fixed rate, the publishers alternate in the order of
// their indexes, as those of the load generator do.
func (p *jetStreamPair) publish(ctx context.Context, began time.Time, index int) error {
	timer, err := newPreciseTimer()
	if err != nil {
		return err
	}
	defer timer.Close()
	for n := index; !p.stopped.Load(); n += p.Queues {
		select {
		case p.unconfirmed <- struct{}{}:
		case <-ctx.Done():
			return nil
		}
		due := time.Now()
		if p.Rate > 0 {
			due = began.Add(time.Duration(float64(n) / p.Rate * float64(time.Second)))
		}
		if err := timer.sleepUntil(due); err != nil {
			return err
		}
		if _, err := p.publisher.PublishAsync(string(p.queue), p.nextBody(due)); err != nil {
			return err
		}
	}
	return nil
}

// nextBody allocates, because the client keeps a body until its confirm.
func (p *jetStreamPair) nextBody(due time.Time) []byte {
	body := make([]byte, p.Size)
	binary.BigEndian.PutUint64(body, uint64(due.Sub(p.start)))
	binary.BigEndian.PutUint64(body[8:], p.sent.Add(1))
	return body
}

func (p *jetStreamPair) receive(body []byte) error {
	if len(body) != p.Size {
		return fmt.Errorf("received %d bytes instead of %d", len(body), p.Size)
	}
	sequence := binary.BigEndian.Uint64(body[8:])
	if next := p.delivered.Load() + 1; sequence != next {
		return fmt.Errorf("received message %d instead of %d", sequence, next)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.latencies.record(time.Since(p.start)-time.Duration(binary.BigEndian.Uint64(body)), 0)
	p.delivered.Store(sequence)
	return nil
}

func (p *jetStreamPair) checkDrained() error {
	return errors.Join(
		expect("unconfirmed messages", len(p.unconfirmed), 0),
		expect("delivered messages", int(p.delivered.Load()), int(p.sent.Load())))
}
