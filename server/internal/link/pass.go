package link

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/firemq/firemq/broker"
	wire "github.com/firemq/firemq/internal/frames/amqp10"
	"github.com/firemq/firemq/internal/linkdef"
	"github.com/firemq/firemq/internal/moves"
	"github.com/firemq/firemq/server/internal/link/client"
)

// renewInterval is how often a pass restarts the x-expires timer of its queue.
const renewInterval = 100 * time.Millisecond

// pass is a shovel of "firemq migrate". RabbitMQ counts every requeue toward a delivery limit, so a
// pass differs from other shovels:
//
//   - It requests exactly its number of messages, and forwards all deliveries before it stops.
//   - It connects to the source once and is not stored, so it causes at most one requeue of a message.
//     The command decides whether the source can bear another.
//   - Its result stays available until it is deleted.
type pass struct {
	*shovel
	queue   string // immutable, like the next
	request moves.Request

	stopping  atomic.Bool
	unsettled atomic.Bool // see moves.Pass
	failure   error       // of the source connection; owned by the worker's goroutine
}

// passDefinition is compared by its address.
type passDefinition struct {
	parameter broker.Parameter // without a value
	config    *linkdef.Shovel
	queue     string
	request   moves.Request
}

func (d *passDefinition) start(h *Host) *worker {
	p := &pass{shovel: unconfiguredShovel(h, d.parameter, "dynamic"), queue: d.queue, request: d.request}
	p.configure(d.config)
	p.w.role = p
	return p.w.launch(p.run)
}

func (p *pass) run(ctx context.Context) {
	lasting, abort := context.WithCancel(context.WithoutCancel(ctx))
	defer abort()
	result := make(chan error)
	go func() { result <- p.transfer(lasting) }()

	renewal := time.NewTicker(renewInterval)
	defer renewal.Stop()
	var deadline <-chan time.Time
	for cancelled := ctx.Done(); ; {
		select {
		case <-renewal.C:
			p.renew()
		case <-cancelled: // also a shutdown requeues nothing, unless the pass is blocked
			cancelled = nil
			p.stop()
			deadline = time.After(client.CloseTimeout)
			if p.w.snapshot().reason != "" {
				abort()
			}
		case <-deadline:
			abort()
		case err := <-result:
			p.renew()
			p.w.report(terminated, err)
			p.w.log.Info("shovel finished", "forwarded", p.w.forwarded.Load())
			return
		}
	}
}

func (p *pass) transfer(ctx context.Context) error {
	err := (&transfer{worker: p.w}).run(ctx)
	if !refusesTimeout(err) {
		return err
	}
	p.w.omitsTimeout = true // the source has refused the consumer, so it has delivered nothing
	p.failure = nil
	return (&transfer{worker: p.w}).run(ctx)
}

func (p *pass) prepare(m *client.Message) {
	if p.request.Cautious && (m.Redelivered || p.request.AMQP10 && wasAcquired(m.Body)) {
		p.w.prefetch.Hold()
	}
	p.shovel.prepare(m)
}

// wasAcquired reports whether an AMQP 1.0 message may have been delivered before.
func wasAcquired(sections []byte) bool {
	var view wire.Message
	if len(sections) == 0 || view.Parse(sections) != nil {
		return true
	}
	first, _ := wire.Cut(sections)
	if kind, _ := first.Described(); kind != wire.DescHeader {
		return true
	}
	header := first.Fields()
	header.Skip(3) // to first-acquirer
	return !header.Bool()
}

func (p *pass) renew() {
	if q, exists := p.w.host.Broker.Queue(p.w.parameter.VHost, p.queue); exists {
		q.Renew()
	}
}

func (p *pass) stop() {
	p.stopping.Store(true)
	p.w.notify()
}

// StartPass runs a shovel of linkdef.ParseMove. The parameter has its vhost, name and owner.
func (m *Manager) StartPass(parameter broker.Parameter, queue string, r moves.Request, config *linkdef.Shovel) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.host == nil {
		return errors.New("this broker runs no shovels; start it without --no-links")
	}
	if _, p := m.findPass(parameter.VHost, parameter.Name); p != nil {
		return linkdef.ErrMoving
	}
	m.passes[&passDefinition{parameter, config, queue, r}] = true
	m.reconcile(nil)
	return nil
}

// Pass returns nil if there is no pass with the name.
func (m *Manager) Pass(vhost, name string) *moves.Pass {
	_, p := m.findPass(vhost, name)
	if p == nil {
		return nil
	}
	ended := p.w.ended() // first, so that the other fields are final with it
	return &moves.Pass{
		ID: p.request.ID, Ended: ended, Problem: p.w.snapshot().reason, Unsettled: p.unsettled.Load(),
		Forwarded: int(p.w.forwarded.Load()), SetAside: int(p.w.setAsideCount.Load()), Pending: int(p.w.pending.Load()),
		Expiring: p.sawTTL.Load(), Transient: p.sawTransient.Load(),
	}
}

// StopPass makes a pass end once it has forwarded the messages that it has requested. It does not wait.
func (m *Manager) StopPass(vhost, name string) {
	if _, p := m.findPass(vhost, name); p != nil {
		p.stop()
	}
}

// DeletePass ends a pass even if it is blocked, and forgets it. It reports whether there was one.
func (m *Manager) DeletePass(vhost, name string) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	d, p := m.findPass(vhost, name)
	if p == nil {
		return false
	}
	delete(m.passes, d)
	m.reconcile(nil)
	return true
}

func (m *Manager) findPass(vhost, name string) (definition, *pass) {
	for d, w := range m.current().workers {
		if p, ok := w.role.(*pass); ok && w.parameter.VHost == vhost && w.parameter.Name == name {
			return d, p
		}
	}
	return nil, nil
}
