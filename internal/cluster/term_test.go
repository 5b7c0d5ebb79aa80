package cluster

import (
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/firemq/firemq/internal/cluster/status"
	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/tier"
)

// failingBrokers is a cluster of real nodes whose brokers fail, except on the node healthy.
type failingBrokers struct {
	nodes       []*Node
	servesFirst bool // a broker fails after it has begun to serve

	mu       sync.Mutex
	healthy  string
	attempts map[string][]time.Time // by node
}

func startFailingBrokers(t *testing.T, servesFirst bool) *failingBrokers {
	f := &failingBrokers{servesFirst: servesFirst, attempts: map[string][]time.Time{}}
	peers := map[string]string{}
	listeners := map[string]net.Listener{} // keep the ports until their nodes bind them
	for _, name := range []string{"a", "b", "c"} {
		listeners[name] = must.Get(net.Listen("tcp", "127.0.0.1:0"))(t)
		peers[name] = listeners[name].Addr().String()
	}
	for name, address := range peers {
		noError(t, listeners[name].Close())
		n := must.Get(Open(t.Context(), Config{
			Name: name, Dir: t.TempDir(), Listen: address, Peers: peers, Secret: strings.Repeat("s", 32),
			Log:       slog.New(slog.DiscardHandler),
			Lead:      func(term *Term) error { return f.lead(name, term) },
			Resources: func() status.Resources { return status.Resources{DiskFree: 2 * DiskHeadroom} },
			FreeSpace: func() int64 { return 2 * DiskHeadroom },
			OnFatal:   func(err error) { t.Error(err) },
		}))(t)
		t.Cleanup(func() { noError(t, n.Close()) })
		n.Start()
		f.nodes = append(f.nodes, n)
	}
	return f
}

func (f *failingBrokers) lead(name string, t *Term) error {
	f.mu.Lock()
	f.attempts[name] = append(f.attempts[name], time.Now())
	healthy := f.healthy == name
	f.mu.Unlock()
	if healthy || f.servesFirst {
		t.Serve(Clients{})
	}
	if !healthy {
		return errors.New("recovery failed")
	}
	<-t.Retired.Done()
	return nil
}

func (f *failingBrokers) attemptsOf(name string) []time.Time {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.Clone(f.attempts[name])
}

// A busy machine only lengthens the delays, so the test checks their lower bounds.
func TestNodesThatCannotRunTheBrokerBackOff(t *testing.T) {
	tier.System(t)
	for _, servesFirst := range []bool{false, true} {
		t.Run(fmt.Sprint("serves first: ", servesFirst), func(t *testing.T) {
			t.Parallel()
			f := startFailingBrokers(t, servesFirst)
			await := func(what string, done func() bool) {
				t.Helper()
				noError(t, must.Poll(20*time.Millisecond, must.Timeout, func() error {
					if !done() {
						return errors.New(what)
					}
					return nil
				}))
			}
			for _, name := range []string{"a", "b", "c"} {
				await(name+" has had four turns", func() bool { return len(f.attemptsOf(name)) >= 4 })
				attempts := f.attemptsOf(name)
				for i, want := range []time.Duration{time.Second / 2, time.Second, 2 * time.Second} {
					if got := attempts[i+1].Sub(attempts[i]); got < want {
						t.Fatalf("node %s tried again %v after failure %d, want at least %v", name, got, i+1, want)
					}
				}
			}
			await("the status has the cause for each node", func() bool {
				return !slices.ContainsFunc(f.nodes[0].Status().Nodes, func(x status.Node) bool {
					return !x.Reachable || x.Error != "cannot run the broker: recovery failed"
				})
			})

			f.mu.Lock()
			f.healthy = "c"
			f.mu.Unlock()
			await("the only healthy node serves, and the status has no error", func() bool {
				s := f.nodes[0].Status()
				return s.Serving && s.Leader == "c" && !slices.ContainsFunc(s.Nodes, func(x status.Node) bool { return x.Error != "" })
			})
		})
	}
}
