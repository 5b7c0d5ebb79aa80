package link

import (
	"context"
	"errors"
	"log/slog"
	"math/rand/v2"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/internal/linkdef"
	"github.com/firemq/firemq/server/internal/link/client"
)

// States, as RabbitMQ names them.
const (
	starting   = "starting"
	running    = "running"
	terminated = "terminated"
)

// role is what distinguishes the kinds of link. Only the worker's goroutine uses it.
type role interface {
	// openSource connects and declares, but does not consume.
	openSource(ctx context.Context) (source, error)
	openDestination(ctx context.Context) (destination, error)
	// prepare changes a delivery into the message to publish, or sets Dropped.
	prepare(m *client.Message)
	// acknowledged is called with the last message of each acknowledgement, before it is freed.
	acknowledged(m *client.Message)
	// finished is called when a transfer has ended without an error. It reports whether the link
	// continues with a new transfer.
	finished() (again bool)
}

// worker runs one link and keeps its status.
type worker struct {
	host      *Host
	parameter broker.Parameter // the shovel or the upstream
	uris      []*linkdef.URI
	flow      linkdef.Flow
	role      role
	noun      string // "shovel" or "federation link"
	name      string // of its connections
	log       *slog.Logger

	declaresQueue      bool // connecting to the destination declares the queue that receives all messages
	localDestination   bool
	discardsUnroutable bool

	// Owned by the worker's goroutine.
	prefetch     client.Prefetch
	omitsTimeout bool // the source refuses timeoutArgument

	wake     chan struct{}
	requests chan setAsideRequest
	cancel   context.CancelCauseFunc
	done     chan struct{}

	forwarded, discarded, setAsideCount, pending atomic.Int64
	refused                                      atomic.Pointer[Refusal]
	received                                     atomic.Int64 // pending, plus the deliveries that are not published yet

	mu     sync.Mutex
	status status
}

type status struct {
	state, reason   string
	since           time.Time // of state
	source, dest    string    // the URIs that were used last
	localConnection string    // the name of a federation link's connection to its own broker
	peer            peer      // a federated exchange's upstream
}

// peer identifies a vhost of an upstream, whatever its address.
type peer struct{ clusterName, vhost string }

// launch starts the worker's goroutine.
func (w *worker) launch(run func(context.Context)) *worker {
	ctx, cancel := context.WithCancelCause(context.Background())
	w.cancel = cancel
	w.wake = make(chan struct{}, 1)
	w.requests = make(chan setAsideRequest)
	w.done = make(chan struct{})
	w.report(starting, nil)
	go func() {
		defer close(w.done)
		run(ctx)
	}()
	return w
}

// refuse replaces launch for an invalid definition.
func (w *worker) refuse(invalid error) *worker {
	w.launch(func(context.Context) {})
	w.report(terminated, invalid)
	return w
}

func (w *worker) ended() bool {
	select {
	case <-w.done:
		return true
	default:
		return false
	}
}

func (w *worker) supervise(ctx context.Context) {
	for {
		err := (&transfer{worker: w}).run(ctx)
		// AMQP does not tell a queue's type, so the link learns from the refusal. It asks again after
		// the next failure, because the queue may have been replaced.
		w.omitsTimeout = !w.omitsTimeout && refusesTimeout(err)
		if w.omitsTimeout {
			continue
		}
		if err == nil && !w.role.finished() || err != nil && !w.awaitReconnect(ctx, err) {
			return
		}
	}
}

// notify makes the transfer look for changes. It never blocks, and any goroutine may call it.
func (w *worker) notify() {
	select {
	case w.wake <- struct{}{}:
	default:
	}
}

// awaitReconnect records a failure and reports whether to connect again.
func (w *worker) awaitReconnect(ctx context.Context, err error) bool {
	if ctx.Err() != nil {
		return false
	}
	if w.flow.ReconnectDelay == 0 {
		w.report(terminated, err)
		return false
	}
	w.report(starting, err)
	sleep(ctx, w.flow.ReconnectDelay)
	return ctx.Err() == nil
}

func sleep(ctx context.Context, d time.Duration) {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
}

// connect tries the URIs in random order. open owns the socket that it is given.
func connect[T any](ctx context.Context, w *worker, uris []*linkdef.URI, open func(net.Conn, *linkdef.URI) (T, error)) (conn T, uri *linkdef.URI, err error) {
	for _, i := range rand.Perm(len(uris)) {
		uri = uris[i]
		var nc net.Conn
		nc, err = w.host.Dial(ctx, uri, w.parameter)
		if err != nil {
			continue
		}
		conn, err = open(nc, w.host.TLS.Apply(uri, w.parameter.Owner == ""))
		if err != nil {
			continue
		}
		return conn, uri, nil
	}
	return conn, nil, &unreachable{uri, err}
}

// connect091 is connect for AMQP 0-9-1. If setup fails, the next URI is tried.
func (w *worker) connect091(ctx context.Context, uris []*linkdef.URI, setup func(*client.AMQP091) error) (*client.AMQP091, *linkdef.URI, error) {
	return connect(ctx, w, uris, func(nc net.Conn, uri *linkdef.URI) (*client.AMQP091, error) {
		c, err := client.OpenAMQP091(ctx, nc, uri, w.identity(), w.notify)
		if err != nil {
			return nil, err
		}
		err = setup(c)
		if err != nil {
			c.Close()
		}
		return c, err
	})
}

func (w *worker) identity() client.Identity {
	return client.Identity{Product: "FireMQ " + w.noun, Name: w.name}
}

func (w *worker) update(change func(*status)) {
	w.mu.Lock()
	defer w.mu.Unlock()
	change(&w.status)
}

func (w *worker) snapshot() status {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.status
}

// report sets the state, and logs it if it has changed. A running link with a problem is blocked.
func (w *worker) report(state string, problem error) {
	reason := ""
	if problem != nil {
		reason = problem.Error()
	}
	w.update(func(s *status) {
		if s.state != state {
			s.since = time.Now()
		}
		if problem != nil && s.reason != reason {
			w.log.Warn(w.noun+" cannot forward messages", "state", state, "reason", reason)
		} else if state == running && s.state != running {
			w.log.Info(w.noun+" running", "source", s.source, "destination", s.dest)
		}
		s.state, s.reason = state, reason
	})
}

// reportBlocked sets the state to running, with the destination's reason for blocking if it has one.
func (w *worker) reportBlocked(reason string) {
	if reason == "" {
		w.report(running, nil)
	} else {
		w.report(running, errors.New(reason))
	}
}

func (w *worker) warnIgnored(keys []string) {
	if len(keys) > 0 {
		w.log.Warn(w.noun+" has keys without effect", "ignored", keys)
	}
}

func (s *status) timestamp() string { return s.since.UTC().Format(time.DateTime) }

func (s *status) blockedStatus() string {
	if s.state == running && s.reason != "" {
		return "blocked"
	}
	return running
}
