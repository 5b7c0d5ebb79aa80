package cluster

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/firemq/firemq/internal/cluster/replica"
	"github.com/firemq/firemq/internal/cluster/status"
	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/procs"
	"github.com/firemq/firemq/internal/tier"
	"github.com/firemq/firemq/internal/vfs"
)

// liveNode is a Node on loopback whose Raft log can hang in an fsync.
type liveNode struct {
	*Node
	hangs   atomic.Bool   // the next fsync
	hanging chan struct{} // closed by that fsync
	uptime  atomic.Int64  // grows with each report
}

type liveTerm struct {
	leader *liveNode
	*Term
}

type liveCluster struct {
	nodes []*liveNode
	terms chan liveTerm
}

func startLiveCluster(t *testing.T) liveCluster {
	t.Setenv("GOMAXPROCS", "")
	t.Cleanup(procs.ReserveMore(12))
	c := liveCluster{terms: make(chan liveTerm, 16)}
	peers, held := map[string]string{}, map[string]net.Listener{}
	for _, name := range []string{"a", "b", "c"} {
		held[name] = must.Get(net.Listen("tcp", "127.0.0.1:0"))(t)
		peers[name] = held[name].Addr().String()
	}
	resume := make(chan struct{})
	for name := range peers {
		n := &liveNode{hanging: make(chan struct{})}
		// Without further peers, Open does not wait for nodes that have yet to start.
		n.Node = must.Get(Open(t.Context(), Config{
			Name: name, Dir: t.TempDir(), Listen: "127.0.0.1:0", Peers: map[string]string{name: peers[name]},
			Secret: strings.Repeat("s", 32), ElectionTimeout: time.Second, Log: slog.New(slog.DiscardHandler),
			Resources: func() status.Resources { return status.Resources{UptimeMillis: n.uptime.Add(1)} },
			FreeSpace: func() int64 { return 1 << 40 },
			OnFatal:   func(err error) { t.Error(err) },
			Lead: func(term *Term) error {
				term.Serve(Clients{})
				c.terms <- liveTerm{n, term}
				<-term.Retired.Done()
				return nil
			},
		}))(t)
		noError(t, n.listener.Close())
		n.listener, n.cfg.Peers = held[name], peers
		n.home.fs = &vfs.Faults{FS: vfs.OS{}, Check: func(op vfs.Op) error {
			inLog := filepath.Base(filepath.Dir(op.Name)) == filepath.Base(walDir) && filepath.Base(op.Name) != "synced"
			if op.Kind == vfs.OpSync && inLog && n.hangs.Swap(false) {
				close(n.hanging)
				<-resume
			}
			return nil
		}}
		c.nodes = append(c.nodes, n)
	}
	t.Cleanup(func() {
		close(resume)
		for _, n := range c.nodes {
			n.Close()
		}
	})
	for _, n := range c.nodes {
		n.Start()
	}
	return c
}

// settle returns the term and a follower, after enough commits for every goroutine on their path to nap.
func (c liveCluster) settle(t *testing.T) (liveTerm, *liveNode) {
	term := must.Receive(t, c.terms)
	follower := c.nodes[0]
	if follower == term.leader {
		follower = c.nodes[1]
	}
	must.Eventually(t, "the follower has a vote", func() bool {
		x, _ := follower.currentView().membership.byName(follower.cfg.Name)
		return x.Voter && follower.currentView().leader != ""
	})
	for _, n := range c.nodes {
		must.Eventually(t, "all links are up", func() bool { return len(n.reports()) == len(c.nodes) })
	}
	for range 100 {
		noError(t, term.commit())
	}
	var last uint64
	term.leader.call(t.Context(), func(c *core) { last = c.lastIndex() })
	must.Eventually(t, "the follower has all entries", func() bool {
		var has uint64
		follower.call(t.Context(), func(c *core) { has = c.lastIndex() })
		return has >= last
	})
	return term, follower
}

func (term liveTerm) commit() error {
	var l *lease
	term.leader.call(term.Lost, func(c *core) { l = c.lease })
	if l == nil {
		return errors.New("the term has ended before the proposal")
	}
	_, err := term.leader.propose(l, replica.Op{Kind: replica.Create, Name: "file"}.Encode(nil))()
	return err
}

// expectReading fails unless n reads all its links while its fsync hangs. A replaced connection has
// a new reader, and does not count.
func (c liveCluster) expectReading(t *testing.T, n *liveNode) {
	must.Receive(t, n.hanging)
	var connections []context.Context
	for _, peer := range c.nodes {
		peer.mu.Lock()
		if l := peer.links[n.cfg.Name]; l != nil {
			connections = append(connections, l.up)
		}
		peer.mu.Unlock()
	}
	queued := len(n.inbox)
	must.Eventually(t, "Raft messages are queued", func() bool { return len(n.inbox) > queued })
	since := n.uptime.Load()
	for _, peer := range c.nodes {
		must.Eventually(t, "reports are answered", func() bool {
			return peer.reports()[n.cfg.Name].Resources.UptimeMillis > since
		})
	}
	for _, up := range connections {
		if up == nil || up.Err() != nil {
			t.Fatal("a link has failed during the fsync")
		}
	}
}

func TestFollowerReadsAppendsWhileItsDiskHangs(t *testing.T) {
	tier.System(t)
	c := startLiveCluster(t)
	term, follower := c.settle(t)
	follower.hangs.Store(true)
	noError(t, term.commit())
	c.expectReading(t, follower)
	queued := len(follower.appends)
	noError(t, term.commit())
	must.Eventually(t, "the append is queued", func() bool { return len(follower.appends) > queued })
	if failures := term.leader.appendFailures()[follower.cfg.Name]; failures > 0 {
		t.Errorf("%d connections for log entries have failed", failures)
	}
}

// A vote needs an fsync too, and its request arrives on the link itself.
func TestVoterReadsItsLinksWhileItsDiskHangs(t *testing.T) {
	tier.System(t)
	c := startLiveCluster(t)
	term, voter := c.settle(t)
	leader := term.leader
	voter.hangs.Store(true)
	request := &pb.Message{Type: pb.MsgVote.Enum(), To: new(voter.report().ID), Context: []byte("CampaignTransfer")}
	leader.call(t.Context(), func(c *core) {
		request.From, request.Term = &c.id, new(c.hard.GetTerm()+1)
		leader.send(request)
	})
	c.expectReading(t, voter)

	leader.cancel()
	must.Eventually(t, "the failed link is noticed", func() bool {
		_, up := voter.reports()[leader.cfg.Name]
		return !up
	})
}

func TestLeaderReleasesItsProposerWhileItsDiskHangs(t *testing.T) {
	tier.System(t)
	c := startLiveCluster(t)
	term, _ := c.settle(t)
	term.leader.hangs.Store(true)
	result := make(chan error, 1)
	go func() { result <- term.commit() }()
	c.expectReading(t, term.leader)
	if next := must.Receive(t, c.terms); next.leader == term.leader {
		t.Error("no other node has taken over")
	}
	if err := must.Receive(t, result); !errors.Is(err, ErrNotLeader) {
		t.Errorf("the proposal ends with %v", err)
	}
}
