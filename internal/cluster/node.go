package cluster

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"
	"golang.org/x/time/rate"

	"github.com/firemq/firemq/internal/cluster/replica"
	"github.com/firemq/firemq/internal/vfs"
)

const (
	// A checkpoint bounds the WAL, and returns the space of removed files.
	checkpointBytes    = 32 << 20
	checkpointInterval = 5 * time.Second

	// removalGrace lets a node relay the response to the request that removed it.
	removalGrace = 1500 * time.Millisecond

	tailStep = 1 << 20
	maxTail  = 64 << 20

	// MaxOpenFiles is the number of descriptors to reserve for a node, without its tunnels.
	MaxOpenFiles = maxHandshakes + 48
)

// Node is a running member of a cluster. Its methods are safe for concurrent use.
type Node struct {
	cfg      Config
	tls      *tls.Config
	process  string
	started  time.Time
	listener net.Listener
	reserve  *reserve
	ctx      context.Context
	cancel   context.CancelFunc
	running  sync.WaitGroup

	// Input of the Raft goroutine.
	inbox     chan *pb.Message
	proposals chan proposal
	calls     chan func(*core)

	// Set once, before identity.Cluster.
	core *core // owned by the Raft goroutine
	disk *disk
	wal  *etcdLog

	leadership
	forwarding
	term          atomic.Pointer[Term]
	stalled       atomic.Bool // see watchdog
	writeLimit    atomic.Pointer[rate.Limiter]
	transferLimit *rate.Limiter

	fetched, repaired atomic.Uint64
	lastTick          atomic.Int64 // time since started at which the Raft goroutine last ran

	mu       sync.Mutex
	identity identity
	view     view
	latest   membership // the newest known here or reported by a peer
	links    map[string]*link
	catchUps map[string]catchUp
}

// Open checks the configuration against the data directory and the running peers, loads the
// directory and binds the peer listener. The node takes part in the cluster after Start.
func Open(ctx context.Context, cfg Config) (_ *Node, err error) {
	cfg.ElectionTimeout = cmp.Or(cfg.ElectionTimeout, DefaultElectionTimeout)
	n := &Node{
		cfg: cfg, process: rand.Text(), started: time.Now(), reserve: newReserve(filepath.Join(cfg.Dir, reserveFile)),
		inbox: make(chan *pb.Message, 256), proposals: make(chan proposal, 8), calls: make(chan func(*core)),
		transferLimit: rate.NewLimiter(transferRate, 4*replica.ChunkSize),
		links:         map[string]*link{}, catchUps: map[string]catchUp{},
	}
	n.ctx, n.cancel = context.WithCancel(context.Background())
	n.view.ctx, n.view.cancel = context.WithCancel(n.ctx)
	defer func() {
		if err != nil {
			n.Close()
		}
	}()
	if n.tls, err = loadTLS(cfg.SecretFile); err != nil {
		return nil, err
	}
	if n.identity, err = readIdentity(cfg.Dir, cfg.Name); err != nil {
		return nil, err
	}
	if err := n.preflight(ctx); err != nil {
		return nil, err
	}
	if n.listener, err = net.Listen("tcp", cfg.Listen); err != nil {
		return nil, fmt.Errorf("cannot bind the cluster listener: %w; choose another address with --cluster-listen", err)
	}
	if err := n.claimDirectory(); err != nil {
		return nil, err
	}
	if n.identity.Cluster != "" {
		if err := n.load(n.identity); err != nil {
			return nil, n.explain(err)
		}
	}
	return n, nil
}

// Start connects to the peers and begins to take part in elections.
func (n *Node) Start() {
	n.running.Go(func() { n.accept(n.listener) })
	n.mu.Lock()
	n.syncLinks()
	n.mu.Unlock()
	n.running.Go(func() {
		err := n.join()
		if err == nil && n.core != nil {
			n.lastTick.Store(int64(time.Since(n.started)))
			n.running.Go(n.watchdog)
			n.running.Go(n.scrub)
			n.running.Go(n.repair)
			n.running.Go(n.keepReserve)
			err = n.run(n.core)
		}
		if err != nil {
			n.fail(n.explain(err))
		}
	})
}

// load opens the state and the WAL of a member.
func (n *Node) load(id identity) (err error) {
	n.reserve.adjust(n.cfg.Resources().DiskFree, false)
	if n.disk, err = openDisk(n.reserve, n.cfg.Dir); err != nil {
		return err
	}
	var content *walContent
	if n.wal, content, err = openWAL(filepath.Join(n.cfg.Dir, walDir), &n.disk.durable); err != nil {
		return err
	}
	n.core, err = newCore(coreConfig{
		id: id.ID, disk: n.disk, log: n.wal, logger: newRaftLogger(n.cfg.Log), send: n.send,
		tailStep: tailStep, tailSteps: int(min(maxTail, cmp.Or(n.cfg.MemoryLimit/16, maxTail)) / tailStep),
	}, content.hard, content.entries)
	if err == nil {
		n.mu.Lock()
		n.identity = id
		n.mu.Unlock()
	}
	return err
}

// explain adds the remedy to an error of the node's storage.
func (n *Node) explain(err error) error {
	switch {
	case errors.Is(err, errRemoved) || errors.Is(err, errTooNew):
		return err
	case vfs.Full(err):
		return fmt.Errorf("cluster storage in %s failed: %w; free disk space or file descriptors and restart this node", n.cfg.Dir, err)
	}
	return fmt.Errorf("cluster storage in %s is damaged or inaccessible: %w; check the disk. If the other nodes are healthy, "+
		"move the directory aside and restart this node to copy the data from them", n.cfg.Dir, err)
}

func (n *Node) fail(err error) {
	if errors.Is(err, errRemoved) {
		sleep(n.ctx, removalGrace)
	}
	if n.ctx.Err() == nil {
		n.cfg.OnFatal(err)
	}
	n.cancel()
}

// run is the Raft goroutine. It also writes the WAL, so a hung disk stops the heartbeats and
// another node takes over.
func (n *Node) run(c *core) (err error) {
	defer c.revoke()
	ticker := time.NewTicker(n.cfg.ElectionTimeout / electionTicks)
	defer ticker.Stop()
	checkpoints := checkpointer{at: time.Now()}
	upkeep := time.NewTicker(reportInterval)
	defer upkeep.Stop()
	for err == nil {
		select {
		case <-n.ctx.Done():
			return nil
		case m := <-n.inbox:
			err = c.step(m)
		case p := <-n.proposals:
			c.propose(p)
		case f := <-n.calls:
			f(c)
		case <-ticker.C:
			c.raw.Tick()
		case <-upkeep.C:
			n.lastTick.Store(int64(time.Since(n.started)))
			if voters := c.applied.Membership.confState().Voters; c.lease == nil && slices.Equal(voters, []uint64{c.id}) {
				c.raw.Campaign() // a sole voter need not wait for the election timeout
			}
			c.reconcile(n.reachable())
			n.publishProgress(c)
		}
		for waiting := len(n.inbox); waiting > 0 && err == nil; waiting-- { // one fsync covers them all
			err = c.step(<-n.inbox)
		}
		if err == nil {
			err = c.process()
		}
		if err == nil && slices.Contains(c.applied.Membership.Removed, c.id) {
			err = errRemoved
		}
		if err == nil {
			n.publish(c)
			n.maybeLead(c)
			checkpoints.startIfDue(n, c)
		}
	}
	return err
}

// checkpointer runs one checkpoint at a time. The fields describe the last one.
type checkpointer struct {
	busy  atomic.Bool
	at    time.Time
	index uint64
	bytes int
}

func (k *checkpointer) startIfDue(n *Node, c *core) {
	changed := c.applied.Index > k.index || n.disk.garbage.Load()
	due := c.appliedBytes-k.bytes >= checkpointBytes || changed && time.Since(k.at) >= checkpointInterval
	if !due || k.busy.Swap(true) {
		return
	}
	s := c.state()
	k.at, k.index, k.bytes = time.Now(), s.Index, c.appliedBytes
	n.running.Go(func() {
		if err := n.disk.checkpoint(s, n.wal); err != nil {
			n.fail(n.explain(err)) // stays busy: a failed fsync must not be retried
			return
		}
		k.busy.Store(false)
	})
}

// call runs f on the Raft goroutine and reports whether it did.
func (n *Node) call(ctx context.Context, f func(*core)) bool {
	done := make(chan struct{})
	select {
	case n.calls <- func(c *core) { defer close(done); f(c) }:
		<-done
		return true
	case <-ctx.Done():
	case <-n.ctx.Done():
	}
	return false
}

// Close stops the node and waits for Config.Lead. Everything committed is in the WAL already.
func (n *Node) Close() error {
	n.cancel()
	if n.listener != nil {
		n.listener.Close()
	}
	n.running.Wait()
	if n.disk != nil {
		n.disk.store.Close()
	}
	if n.wal != nil {
		return n.wal.Close()
	}
	return nil
}
