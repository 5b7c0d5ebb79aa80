package server

import (
	"runtime"
	"sync"
	"testing"
	"weak"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/tier"
	"github.com/firemq/firemq/internal/vfs"
)

// startOnlyNode starts a cluster of one node, which leads again after each demotion.
func startOnlyNode(t *testing.T) *Server {
	s := must.Get(Start(t.Context(), Options{AMQP: free, Data: t.TempDir(), NodeName: "a", Cluster: Cluster{
		Listen: "127.0.0.1:0", Peers: []string{"a=127.0.0.1:1"}, SecretFile: testSecret, ElectionTimeout: must.Timeout,
	}}))(t)
	must.Eventually(t, "the node leads", func() bool { return s.member.Status().Serving })
	return s
}

func TestPromotionConsumesTheDecodedDefinitions(t *testing.T) {
	tier.System(t)
	s := startOnlyNode(t)
	defer func() { s.Shutdown(within(t)) }()
	m, first := s.member, s.current.Load()
	declareLargeQueues(t, s, 1)
	first.saver.flush(t.Context())
	m.syncStandby()
	if m.loaded.decoded != nil {
		t.Fatal("the leader keeps decoded definitions")
	}

	m.loaded.leading.Store(false) // as at the end of a term
	m.syncStandby()
	if m.loaded.decoded == nil {
		t.Fatal("a former leader does not decode the definitions again")
	}
	m.loaded.decoded.Snapshot.Queues[0].Name = "decoded"
	queues := weak.Make(&m.loaded.decoded.Snapshot.Queues[0])
	first.term.Abandon()
	must.Eventually(t, "a broker starts from the decoded definitions", func() bool {
		_, ok := s.Broker().Queue("/", "decoded")
		return ok
	})
	must.Eventually(t, "the decoded definitions are freed", func() bool {
		runtime.GC()
		return queues.Value() == nil
	})
}

func TestLeaderSavesBeforeItClosesClients(t *testing.T) {
	tier.System(t)
	for name, handOver := range map[string]func(*Server){
		"shutdown":   func(s *Server) { s.Shutdown(within(t)) },
		"retirement": func(s *Server) { s.member.Resign(within(t)) },
	} {
		s := startOnlyNode(t)
		in := s.current.Load()
		refused := make(chan *broker.Error, 1)
		connect := sync.OnceFunc(func() {
			c, e := in.broker.Administer("/")
			if e == nil {
				c.Close()
			}
			refused <- e
		})
		in.saver.writing.Lock()
		in.dir.FS = &vfs.Faults{FS: in.dir.FS, Check: func(op vfs.Op) error {
			if op.Changes() {
				connect()
			}
			return nil
		}}
		in.saver.writing.Unlock()
		in.broker.AddVHost("changed")
		handOver(s)
		if e := must.Receive(t, refused); e != nil {
			t.Errorf("%s: the broker refused a connection during the save: %v", name, e)
		}
		must.Succeed(t, s.Shutdown(within(t)))
	}
}
