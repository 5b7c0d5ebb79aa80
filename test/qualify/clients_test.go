//go:build linux

package qualify

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/firemq/firemq/internal/must"
)

// pace is the time between the batches of a publisher, and between a client's connections.
const pace = 80 * time.Millisecond

var errDisconnected = errors.New("the connection ended")

// client uses one connection to a node, until that fails or ctx ends. Clients have no timeouts of
// their own where their library allows it, so that a broker that never answers fails the campaign.
type client func(ctx context.Context, n *node) error

// clients is a set of running clients that stop together.
type clients struct {
	ctx     context.Context
	cancel  context.CancelFunc
	running sync.WaitGroup
	errors  *clientErrors
	loops   []func() // of all clients, for resume
}

// clientErrors has the last error of each client. Errors are expected, but explain a lack of service.
type clientErrors struct {
	mu     sync.Mutex
	latest map[string]string
}

func (e *clientErrors) newClients() *clients {
	ctx, cancel := context.WithCancel(context.Background())
	return &clients{ctx: ctx, cancel: cancel, errors: e}
}

// run keeps a client connected, and tries the nodes in turn.
func (g *clients) run(name string, nodes []*node, f client) {
	loop := func() {
		attempt := len(name) // spreads the clients over the nodes
		for range ticks(g.ctx) {
			attempt++
			n := nodes[attempt%len(nodes)]
			ctx, cancel := context.WithCancel(g.ctx)
			err := f(ctx, n)
			cancel()
			if err != nil && g.ctx.Err() == nil {
				g.errors.record(name, n, err)
			}
		}
	}
	g.loops = append(g.loops, loop)
	g.running.Go(loop)
}

// resume starts the clients again after stop.
func (g *clients) resume(t testing.TB) {
	g.ctx, g.cancel = context.WithCancel(context.Background())
	t.Cleanup(g.cancel)
	for _, loop := range g.loops {
		g.running.Go(loop)
	}
}

func (g *clients) stop(t testing.TB) {
	t.Helper()
	g.cancel()
	stopped := make(chan struct{})
	go func() {
		g.running.Wait()
		close(stopped)
	}()
	must.Receive(t, stopped)
}

func (e *clientErrors) record(name string, n *node, err error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.latest[name+" at "+n.Name] = fmt.Sprintf("%s %.200v", time.Now().Format("15:04:05.000"), err)
}

func (e *clientErrors) lastErrors() string {
	e.mu.Lock()
	defer e.mu.Unlock()
	var text strings.Builder
	for _, name := range slices.Sorted(maps.Keys(e.latest)) {
		if !strings.Contains(e.latest[name], "connection refused") { // one host is always spare
			fmt.Fprintf(&text, "%s: %s\n", name, e.latest[name])
		}
	}
	return text.String()
}

// ticks yields at once, and then at each pace until ctx ends.
func ticks(ctx context.Context) func(func() bool) {
	return func(yield func() bool) {
		ticker := time.NewTicker(pace)
		defer ticker.Stop()
		for ctx.Err() == nil && yield() {
			select {
			case <-ticker.C:
			case <-ctx.Done():
			}
		}
	}
}

// batches yields the messages that a publisher sends over one connection.
func (s *source) batches(ctx context.Context) iter.Seq[[]message] {
	return func(yield func([]message) bool) {
		s.connect()
		for range ticks(ctx) {
			if !yield(s.batch()) {
				return
			}
		}
	}
}

// dial opens a TCP connection that is cut when ctx ends.
func dial(ctx context.Context, address string) (net.Conn, error) {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	if err == nil {
		context.AfterFunc(ctx, func() { conn.Close() })
	}
	return conn, err
}
