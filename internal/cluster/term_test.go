package cluster

import (
	"cmp"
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

// failingBrokers is a cluster of real nodes whose brokers can fail.
type failingBrokers struct {
	nodes       []*Node
	servesFirst bool // a broker fails after it has begun to serve

	mu       sync.Mutex
	works    func(name string) bool // called with mu held
	attempts map[string][]time.Time // by node
}

func (f *failingBrokers) start(t *testing.T) {
	f.attempts = map[string][]time.Time{}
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
			ElectionTimeout: 2 * time.Second, // a busy machine causes no election
			Log:             slog.New(slog.DiscardHandler),
			Lead:            func(term *Term) error { return f.lead(name, term) },
			Resources:       func() status.Resources { return status.Resources{DiskFree: 2 * DiskHeadroom} },
			FreeSpace:       func() int64 { return 2 * DiskHeadroom },
			OnFatal:         func(err error) { t.Error(err) },
		}))(t)
		t.Cleanup(func() { noError(t, n.Close()) })
		n.Start()
		f.nodes = append(f.nodes, n)
	}
}

func (f *failingBrokers) lead(name string, t *Term) error {
	f.mu.Lock()
	f.attempts[name] = append(f.attempts[name], time.Now())
	healthy := f.works(name)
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

func awaitCondition(t *testing.T, what string, done func() bool) {
	t.Helper()
	noError(t, must.Poll(20*time.Millisecond, must.Timeout, func() error {
		if !done() {
			return errors.New(what)
		}
		return nil
	}))
}

func TestSingleFailingNodeHandsOverAfterOneAttempt(t *testing.T) {
	tier.System(t)
	t.Parallel()
	f := new(failingBrokers)
	var failing string // the first leader
	f.works = func(name string) bool {
		failing = cmp.Or(failing, name)
		return name != failing
	}
	f.start(t)
	awaitCondition(t, "another node serves", func() bool { return f.nodes[0].Status().Serving })
	f.mu.Lock()
	defer f.mu.Unlock()
	if len(f.attempts) != 2 || len(f.attempts[failing]) != 1 {
		t.Errorf("node %s fails, and the attempts are %v", failing, f.attempts)
	}
}

// A busy machine only lengthens the delays, so the test checks their lower bounds.
func TestNodesThatCannotRunTheBrokerBackOff(t *testing.T) {
	tier.System(t)
	t.Parallel()
	for _, servesFirst := range []bool{false, true} {
		t.Run(fmt.Sprint("serves first: ", servesFirst), func(t *testing.T) {
			t.Parallel()
			f := &failingBrokers{servesFirst: servesFirst, works: func(string) bool { return false }}
			f.start(t)
			for _, name := range []string{"a", "b", "c"} {
				awaitCondition(t, name+" has had four turns", func() bool { return len(f.attemptsOf(name)) >= 4 })
				attempts := f.attemptsOf(name)
				for i, want := range []time.Duration{time.Second / 2, time.Second, 2 * time.Second} {
					if got := attempts[i+1].Sub(attempts[i]); got < want {
						t.Fatalf("node %s tried again %v after failure %d, want at least %v", name, got, i+1, want)
					}
				}
			}
			awaitCondition(t, "the status has the cause for each node", func() bool {
				return !slices.ContainsFunc(f.nodes[0].Status().Nodes, func(x status.Node) bool {
					return !x.Reachable || x.Error != "cannot run the broker: recovery failed"
				})
			})

			f.mu.Lock()
			f.works = func(name string) bool { return name == "c" }
			f.mu.Unlock()
			awaitCondition(t, "the only healthy node serves, and the status has no error", func() bool {
				s := f.nodes[0].Status()
				return s.Serving && s.Leader == "c" && !slices.ContainsFunc(s.Nodes, func(x status.Node) bool { return x.Error != "" })
			})
		})
	}
}
