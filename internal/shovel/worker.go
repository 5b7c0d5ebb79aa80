package shovel

import (
	"context"
	"log/slog"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/mgmt/api"
)

// States, as RabbitMQ names them.
const (
	starting   = "starting"
	running    = "running"
	terminated = "terminated"
)

// worker runs one shovel and keeps its status.
type worker struct {
	Definition
	config *Config
	host   Host
	log    *slog.Logger
	cancel context.CancelFunc
	done   chan struct{}

	forwarded, pending atomic.Int64
	position           streamPosition

	mu     sync.Mutex
	status api.Shovel
}

func startWorker(d Definition, host Host, log *slog.Logger) *worker {
	ctx, cancel := context.WithCancel(context.Background())
	w := &worker{
		Definition: d, host: host, log: log.With("vhost", d.VHost, "shovel", d.Name),
		cancel: cancel, done: make(chan struct{}),
	}
	c, err := Parse([]byte(d.Value))
	if err != nil {
		w.report(terminated, err)
		close(w.done)
		return w
	}
	w.config, w.status = c, api.Shovel{
		SrcURI: c.src.uris[0].String(), SrcProtocol: c.src.protocol,
		SrcQueue: c.src.queue, SrcExchange: c.src.exchange, SrcExchangeKey: c.src.key,
		DestURI: c.dest.uris[0].String(), DestProtocol: c.dest.protocol,
		DestQueue: c.dest.queue, DestExchange: c.dest.exchange, DestExchangeKey: c.dest.key,
	}
	w.report(starting, nil)
	go w.supervise(ctx)
	return w
}

func (w *worker) supervise(ctx context.Context) {
	defer close(w.done)
	for {
		err := (&transfer{worker: w, returned: map[fingerprint]uint64{}}).run(ctx)
		if err == nil {
			w.log.Info("shovel finished", "forwarded", w.forwarded.Load())
			if err := w.host.Finished(w.Definition); err != nil {
				w.report(terminated, err)
			}
			return
		}
		if !w.awaitReconnect(ctx, err) {
			return
		}
	}
}

// awaitReconnect records a failure and reports whether to connect again.
func (w *worker) awaitReconnect(ctx context.Context, err error) bool {
	if ctx.Err() != nil {
		return false
	}
	if w.config.reconnectDelay == 0 {
		w.report(terminated, err)
		return false
	}
	w.report(starting, err)
	sleep(ctx, w.config.reconnectDelay)
	return ctx.Err() == nil
}

func sleep(ctx context.Context, d time.Duration) {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
}

// connect tries the endpoint's URIs in random order.
func (w *worker) connect(ctx context.Context, e *endpoint) (l *Link, uri *URI, err error) {
	for _, i := range rand.Perm(len(e.uris)) {
		uri = e.uris[i]
		if l, err = w.connectTo(ctx, e, uri); err == nil {
			return l, uri, nil
		}
	}
	return nil, nil, &unreachable{uri, err}
}

func (w *worker) connectTo(ctx context.Context, e *endpoint, uri *URI) (*Link, error) {
	nc, err := w.host.Dial(ctx, uri, w.Owner)
	if err != nil {
		return nil, err
	}
	l, err := uri.Open(ctx, nc, "Shovel "+w.Name)
	if err == nil {
		if err = l.ensureQueue(e); err != nil {
			l.Close()
		}
	}
	return l, err
}

func (w *worker) update(change func(*api.Shovel)) {
	w.mu.Lock()
	defer w.mu.Unlock()
	change(&w.status)
}

// report sets the state, and logs it if it has changed. A running shovel with a problem is blocked.
func (w *worker) report(state string, problem error) {
	reason := ""
	if problem != nil {
		reason = problem.Error()
	}
	w.update(func(s *api.Shovel) {
		if s.State != state {
			s.Timestamp = time.Now().UTC().Format(time.DateTime)
		}
		if problem != nil && s.Reason != reason {
			w.log.Warn("shovel cannot forward messages", "state", state, "reason", reason)
		} else if state == running && s.State != running {
			w.log.Info("shovel running", "source", s.SrcURI, "destination", s.DestURI)
		}
		s.State, s.Reason = state, reason
	})
}

func (w *worker) snapshot() api.Shovel {
	w.mu.Lock()
	defer w.mu.Unlock()
	s := w.status
	s.VHost, s.Name, s.Type, s.BlockedStatus = w.VHost, w.Name, "dynamic", running
	if s.State == running && s.Reason != "" {
		s.BlockedStatus = "blocked"
	}
	s.Forwarded, s.Pending = w.forwarded.Load(), w.pending.Load()
	return s
}

// hop describes the shovel in the x-shovelled header.
func (w *worker) hop() amqp.Table {
	s := w.snapshot()
	hop := amqp.Table{
		"shovelled-by": w.host.ClusterName(), "shovel-type": s.Type, "shovel-name": s.Name, "shovel-vhost": s.VHost,
		"src-uri": s.SrcURI, "dest-uri": s.DestURI,
	}
	for key, value := range map[string]*string{
		"src-queue": &s.SrcQueue, "src-exchange": s.SrcExchange, "src-exchange-key": s.SrcExchangeKey,
		"dest-queue": &s.DestQueue, "dest-exchange": s.DestExchange, "dest-exchange-key": s.DestExchangeKey,
	} {
		if valueOr(value, "") != "" {
			hop[key] = *value
		}
	}
	return hop
}
