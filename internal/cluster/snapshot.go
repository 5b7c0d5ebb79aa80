package cluster

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"time"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
	"golang.org/x/time/rate"
	"google.golang.org/protobuf/proto"

	"github.com/firemq/firemq/internal/cluster/replica"
)

// A snapshot lists files, and its receiver fetches the ranges that it lacks. If the leader's tail
// has moved on meanwhile, Raft sends another snapshot, which needs only the difference.
const (
	transferRate    = 256 << 20 // bytes per second, over all transfers of a node
	transferTimeout = time.Minute
	minWriteRate    = 2 << 20 // bytes per second, while a catch-up throttles the broker
)

// fetchRequest asks for the bytes of File from an offset. Without File, it ends the transfer.
type fetchRequest struct {
	File *replica.File `json:"file"`
	From int64         `json:"from"`
}

// catchUp tracks consecutive snapshots to one node.
type catchUp struct {
	ended     time.Time
	bytes     int64
	writeRate rate.Limit // for the broker during the next snapshot; 0 is unlimited
}

// next accounts for a snapshot. If it was not clearly smaller than the previous one, publishers are
// outrunning the node, and get half of the transfer's rate until it has caught up.
func (c catchUp) next(bytes int64, began, ended time.Time) catchUp {
	next := catchUp{ended: ended, bytes: bytes}
	if c.bytes > 0 && (c.writeRate > 0 || bytes > c.bytes*3/4) {
		next.writeRate = rate.Limit(max(minWriteRate, float64(bytes)/ended.Sub(began).Seconds()/2))
	}
	return next
}

// startSnapshot sends a snapshot in the background. The core calls it before it applies further
// entries, so the current files are the snapshot's. n.mu must be held.
func (n *Node) startSnapshot(l *link, m *pb.Message) {
	_, release := n.disk.store.Pin()
	ctx, cancel := context.WithCancel(l.up)
	stop := context.AfterFunc(n.view.ctx, cancel)
	began, previous := time.Now(), n.catchUps[l.name]
	if began.Sub(previous.ended) > time.Second {
		previous = catchUp{}
	}
	n.running.Go(func() {
		defer cancel()
		defer stop()
		var limiter *rate.Limiter
		if previous.writeRate > 0 && !n.cfg.AllowLag {
			n.cfg.Log.Warn("throttling publishers until a node has caught up", "node", l.name, "bytes_per_second", int64(previous.writeRate))
			limiter = rate.NewLimiter(previous.writeRate, replica.MaxOpSize)
			n.writeLimit.Store(limiter)
		}
		bytes, err := n.sendSnapshot(ctx, l.name, m)
		n.writeLimit.CompareAndSwap(limiter, nil)
		release()
		result := raft.SnapshotFinish
		if err != nil {
			n.cfg.Log.Warn("snapshot transfer failed; it will resume", "node", l.name, "error", err)
			result, bytes = raft.SnapshotFailure, 0
			sleep(ctx, time.Second)
		}
		n.mu.Lock()
		n.catchUps[l.name] = previous.next(bytes, began, time.Now())
		n.mu.Unlock()
		n.call(n.ctx, func(c *core) { c.raw.ReportSnapshot(m.GetTo(), result) })
	})
}

func (n *Node) sendSnapshot(ctx context.Context, name string, m *pb.Message) (int64, error) {
	c, _, err := n.dial(ctx, name, forSnapshot)
	if err != nil {
		return 0, err
	}
	defer c.Close()
	defer context.AfterFunc(ctx, c.closeOnDone)()
	if err := errors.Join(c.stage(m), c.flush()); err != nil {
		return 0, err
	}
	return n.serveFiles(ctx, c)
}

type writerFunc func([]byte) error

func (f writerFunc) Write(p []byte) (int, error) { return len(p), f(p) }

// serveFiles answers fetch requests until the peer has finished.
func (n *Node) serveFiles(ctx context.Context, c *peerConn) (sent int64, err error) {
	c.timeout = transferTimeout
	out := writerFunc(func(p []byte) error {
		sent += int64(len(p))
		return errors.Join(n.transferLimit.WaitN(ctx, len(p)), c.write(frameData, p))
	})
	for {
		var request fetchRequest
		if err := c.readJSON(&request); err != nil || request.File == nil {
			return sent, err
		}
		if sent > 0 && n.disk.garbage.Load() && n.cfg.Resources().DiskAlarm {
			err = errors.New("the sender must free the snapshot's disk space")
		} else {
			err = n.disk.store.Send(*request.File, request.From, out)
		}
		if err != nil {
			c.write(frameError, []byte(err.Error()))
			return sent, err
		}
	}
}

// source fetches files from the peer at the other end of c.
func (n *Node) source(c *peerConn) replica.Source {
	c.timeout = transferTimeout
	c.socket.readAhead()
	return func(f replica.File, from int64, w io.Writer) error {
		err := c.writeJSON(fetchRequest{&f, from})
		for err == nil && from < f.Size {
			var chunk []byte
			if chunk, err = c.expect(frameData); err == nil {
				_, err = w.Write(chunk)
				from += int64(len(chunk))
				n.fetched.Add(uint64(len(chunk)))
			}
		}
		return err
	}
}

// receiveSnapshot fetches a snapshot's files and then passes it to Raft.
func (n *Node) receiveSnapshot(c *peerConn, from string) error {
	m, s := &pb.Message{}, state{}
	payload, err := c.expect(frameRaft)
	if err != nil {
		return err
	}
	if err := errors.Join(proto.Unmarshal(payload, m), json.Unmarshal(m.GetSnapshot().GetData(), &s)); err != nil {
		return err
	}
	n.cfg.Log.Info("receiving snapshot", "from", from, "index", s.Index, "files", len(s.Files))
	src := n.source(c)
	for _, f := range s.Files {
		if err := n.disk.store.Fetch(f, src); err != nil {
			n.cfg.Log.Warn("snapshot transfer failed; it will resume", "file", f.Name, "error", err)
			return errors.Join(err, c.write(frameError, []byte(err.Error())))
		}
	}
	// The second call returns after the core has processed the first.
	n.call(n.ctx, func(c *core) { c.step(m) })
	n.call(n.ctx, func(*core) {})
	return c.writeJSON(fetchRequest{})
}
