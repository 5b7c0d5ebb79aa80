//go:build linux

package main

import (
	"context"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"
)

const (
	appCount     = 10
	queuesPerApp = 20
	appWindow    = 500 // unconfirmed messages of a publisher
	appPrefetch  = 100 // of each queue's consumer
	rejectEvery  = 100 // messages for each one that becomes a dead letter

	// maxStepBacklog keeps the steps above a broker's limit from piling up undelivered messages.
	maxStepBacklog = 10_000
)

// stamp is at the start of each body.
type stamp struct {
	due                   time.Duration // the scheduled send time
	sequence, phase, size uint32
}

const mixedStampSize = 20

func (s stamp) put(body []byte) {
	binary.BigEndian.PutUint64(body, uint64(s.due))
	binary.BigEndian.PutUint32(body[8:], s.sequence)
	binary.BigEndian.PutUint32(body[12:], s.phase)
	binary.BigEndian.PutUint32(body[16:], s.size)
}

func readStamp(body []byte) (s stamp, ok bool) {
	if len(body) < mixedStampSize {
		return s, false
	}
	s.due = time.Duration(binary.BigEndian.Uint64(body))
	s.sequence = binary.BigEndian.Uint32(body[8:])
	s.phase = binary.BigEndian.Uint32(body[12:])
	s.size = binary.BigEndian.Uint32(body[16:])
	return s, int(s.size) == len(body)
}

// app is an application of the mixed load, with a connection each for publishing and consuming.
type app struct {
	*mixedRun
	library
	seed        byte
	queues      []string
	stops       bool          // its consumers are disconnected during the outage
	unconfirmed chan struct{} // holds a slot for each such message

	publisherNode, consumerNode int

	mu        sync.Mutex
	delivered []bool // guarded by mu; by sequence number
}

func newApp(r *mixedRun, index int) *app {
	a := &app{mixedRun: r, library: amqp091Library, seed: byte(index), stops: index%2 == 1}
	if index < 2 {
		a.library = goAMQPLibrary
	}
	// The first nine applications have each combination of nodes, as a load balancer would produce.
	// Counting from the leader gives each run the same distribution.
	nodes := r.broker.nodes()
	a.publisherNode = (r.broker.leader + index) % nodes
	a.consumerNode = (r.broker.leader + index + index/nodes + 1) % nodes
	a.unconfirmed = make(chan struct{}, appWindow)
	for i := range queuesPerApp {
		a.queues = append(a.queues, fmt.Sprintf("app%d.%d", index, i))
	}
	return a
}

// publish sends at random times, at the mean rate of each phase. A publisher that has fallen behind
// omits the rest of a phase, so that each phase starts on time.
func (a *app) publish(ctx context.Context, send sendFunc) error {
	source := rand.NewChaCha8([32]byte{a.seed})
	random := rand.New(source)
	buffer := make([]byte, largestMessage)
	source.Read(buffer)
	for i, p := range a.schedule {
		meanGap := float64(time.Second) * appCount / p.rate
		for due := p.begin; due < p.end && a.now() < p.end; due += time.Duration(random.ExpFloat64() * meanGap) {
			time.Sleep(due - a.now())
			for p.name == stepPhase && a.meter.waiting() > maxStepBacklog && a.now() < p.end && ctx.Err() == nil {
				time.Sleep(5 * time.Millisecond)
			}
			select {
			case a.unconfirmed <- struct{}{}:
			case <-ctx.Done():
				return context.Cause(ctx)
			}
			body := buffer[:messageSize(random.IntN(1000))]
			stamp{due, a.nextSequence(), uint32(i), uint32(len(body))}.put(body)
			a.meter.countPublish()
			if err := send(random.IntN(len(a.queues)), body); err != nil {
				return err
			}
		}
	}
	return nil
}

func (a *app) nextSequence() uint32 {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.delivered = append(a.delivered, false)
	return uint32(len(a.delivered) - 1)
}

// receive checks and counts a delivery, and reports whether the consumer should accept it.
func (a *app) receive(body []byte) (accept bool) {
	s, ok := readStamp(body)
	a.mu.Lock()
	defer a.mu.Unlock()
	switch {
	case !ok || int(s.sequence) >= len(a.delivered) || int(s.phase) >= len(a.schedule):
		a.fail(fmt.Errorf("received a message of %d bytes that was not published", len(body)))
	case !a.delivered[s.sequence]: // a redelivery does not count
		a.delivered[s.sequence] = true
		a.meter.countDelivery(s, a.now(), a.stops)
	}
	return s.sequence%rejectEvery != 0
}

func (a *app) rejected() int {
	a.mu.Lock()
	defer a.mu.Unlock()
	return (len(a.delivered) + rejectEvery - 1) / rejectEvery
}
