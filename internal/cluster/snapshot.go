package cluster

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"slices"
	"time"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
	"golang.org/x/time/rate"
	"google.golang.org/protobuf/proto"

	"github.com/firemq/firemq/internal/cluster/replica"
	"github.com/firemq/firemq/internal/vfs"
)

// A snapshot lists files, and its receiver fetches the ranges that it lacks. If the leader's tail
// has moved on meanwhile, Raft sends another snapshot, which needs only the difference.
const (
	transferRate    = 256 << 20 // bytes per second, over all transfers of a node
	transferTimeout = time.Minute
	listingPiece    = 1024    // files per frame
	minWriteRate    = 2 << 20 // bytes per second, while a catch-up throttles the broker
)

// fetchRequest asks for the bytes of File from an offset. Without File, it ends the transfer.
type fetchRequest struct {
	File *replica.File `json:"file"`
	From int64         `json:"from"`

	// Since surveyVersion.
	Survey     bool `json:"survey,omitempty"`     // asks for a replica.Survey instead
	Unverified bool `json:"unverified,omitempty"` // the rest of the file may be damaged
}

// catchUp tracks consecutive snapshots to one node.
type catchUp struct {
	active    bool // a snapshot is being sent
	ended     time.Time
	bytes     int64
	writeRate rate.Limit // for the broker during the next snapshot; 0 is unlimited
}

// continues reports whether a snapshot that begins now belongs to the same catch-up.
func (c catchUp) continues(now time.Time) bool { return c.active || now.Sub(c.ended) <= time.Second }

// throttling returns the nodes for which this one limits its broker's writes. n.mu must be held.
func (n *Node) throttling() (names []string) {
	for name, c := range n.catchUps {
		if c.writeRate > 0 && c.continues(time.Now()) && !n.cfg.AllowLag {
			names = append(names, name)
		}
	}
	return names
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

// startSnapshot sends a snapshot in the background. It runs on the Raft goroutine with n.mu held.
func (n *Node) startSnapshot(l *link, m *pb.Message) {
	s, release := n.core.pinSnapshot(m)
	ctx, cancel := context.WithCancel(l.up)
	stop := context.AfterFunc(n.view.ctx, cancel)
	began, previous := time.Now(), n.catchUps[l.name]
	if !previous.continues(began) {
		previous = catchUp{}
	}
	previous.active = true
	n.catchUps[l.name] = previous
	n.running.Go(func() {
		defer cancel()
		defer stop()
		var limiter *rate.Limiter
		if previous.writeRate > 0 && !n.cfg.AllowLag {
			n.cfg.Log.Warn("throttling publishers until a node has caught up", "node", l.name, "bytes_per_second", int64(previous.writeRate))
			limiter = rate.NewLimiter(previous.writeRate, replica.MaxOpSize)
			n.writeLimit.Store(limiter)
		}
		bytes, err := n.sendSnapshot(ctx, l.name, m, s)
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

func (n *Node) sendSnapshot(ctx context.Context, name string, m *pb.Message, s state) (int64, error) {
	c, peer, err := n.dial(ctx, name, forSnapshot)
	if err != nil {
		return 0, err
	}
	defer c.Close()
	defer context.AfterFunc(ctx, c.closeOnDone)()
	c.timeout = transferTimeout
	replica.Sort(s.Files)
	if !peer.hasVersion3() {
		m.Snapshot = s.snapshot()
	}
	if err := errors.Join(c.stage(m), c.flush()); err != nil {
		return 0, err
	}
	if peer.hasVersion3() {
		if err := c.writeFiles(s.Files); err != nil {
			return 0, err
		}
	}
	sent, err := n.serveFiles(ctx, c)
	if err != nil {
		// Closing with unread requests would reset the connection, and discard the data and the error.
		c.SetReadDeadline(deadline(handshakeTimeout))
		io.Copy(io.Discard, c)
	}
	return sent, err
}

// writeFiles sends a list of any length in pieces. An empty piece ends it.
func (c *peerConn) writeFiles(files []replica.File) error {
	for piece := range slices.Chunk(files, listingPiece) {
		if err := c.writeJSON(piece); err != nil {
			return err
		}
	}
	return c.writeJSON([]replica.File{})
}

func (c *peerConn) readFiles() (files []replica.File, err error) {
	for {
		var piece []replica.File
		if err := c.readJSON(&piece); err != nil || len(piece) == 0 {
			return files, err
		}
		files = append(files, piece...)
	}
}

// sendListing sends the applied state, for a node that wants to know which files it can delete.
func (n *Node) sendListing(c *peerConn) error {
	ctx, cancel := context.WithTimeout(n.ctx, handshakeTimeout)
	defer cancel()
	var s state
	if !n.call(ctx, func(c *core) { s = c.state() }) {
		return errors.New("this node is busy")
	}
	c.timeout = transferTimeout
	if err := c.writeJSON(s.head()); err != nil {
		return err
	}
	return c.writeFiles(s.Files)
}

func (n *Node) fetchListing(from string) (s state, err error) {
	c, _, err := n.dial(n.ctx, from, forListing)
	if err != nil {
		return s, err
	}
	defer c.Close()
	defer context.AfterFunc(n.ctx, c.closeOnDone)()
	c.timeout = transferTimeout
	if err := c.readJSON(&s); err != nil {
		return s, err
	}
	s.Files, err = c.readFiles()
	return s, err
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
		switch store := n.disk.store; {
		case request.Survey:
			err = c.writeJSON(store.Survey(*request.File, n.cfg.FindIntact))
		case request.Unverified:
			err = store.SendUnverified(*request.File, request.From, out)
		case sent > 0 && n.disk.garbage.Load() && n.cfg.Resources().DiskAlarm:
			err = errors.New("the sender must free the snapshot's disk space")
		default:
			err = store.Send(*request.File, request.From, out)
		}
		if err != nil {
			c.write(frameError, []byte(err.Error()))
			return sent, err
		}
	}
}

// prepareFetch must precede source.
func (c *peerConn) prepareFetch() {
	c.timeout = transferTimeout
	c.socket.readAhead()
}

// source fetches files from the peer at the other end of c, with the options of request.
func (n *Node) source(c *peerConn, request fetchRequest) replica.Source {
	return func(f replica.File, from int64, w io.Writer) error {
		request.File, request.From = &f, from
		if err := c.writeJSON(request); err != nil {
			return err
		}
		return n.receiveData(c, f.Size-from, w)
	}
}

// maxRequestBytes bounds the requests in flight, except for a single larger one. They must fit into
// the socket buffers, because the peer reads none while it waits to send a file.
const maxRequestBytes = 32 << 10

// pipeline is like source, but saves the round trip for each file. Every release responds in order.
func (n *Node) pipeline(c *peerConn) replica.Pipeline {
	return func(unsent []replica.Remainder) replica.Source {
		var sizes []int // of the requests in flight
		total := 0
		return func(f replica.File, from int64, w io.Writer) error {
			for len(unsent) > 0 {
				request := encodeJSON(fetchRequest{File: &unsent[0].File, From: unsent[0].From})
				if total > 0 && total+len(request) > maxRequestBytes {
					break
				}
				if err := c.write(frameJSON, request); err != nil {
					return err
				}
				unsent = unsent[1:]
				sizes = append(sizes, len(request))
				total += len(request)
			}
			total -= sizes[0]
			sizes = sizes[1:]
			return n.receiveData(c, f.Size-from, w)
		}
	}
}

// receiveData copies the response to one fetch request to w.
func (n *Node) receiveData(c *peerConn, size int64, w io.Writer) error {
	for size > 0 {
		chunk, err := c.expect(frameData)
		if err != nil {
			return err
		}
		size -= int64(len(chunk))
		n.fetched.Add(uint64(len(chunk)))
		if _, err := w.Write(chunk); err != nil {
			return err
		}
	}
	return nil
}

// receiveSnapshot fetches a snapshot's files and then passes it to Raft.
func (n *Node) receiveSnapshot(c *peerConn, from report) error {
	// The previous transfer may still be verifying files after its sender has given up.
	if !n.receiving.TryLock() {
		return c.write(frameError, []byte("the node is busy with an earlier snapshot"))
	}
	defer n.receiving.Unlock()
	c.prepareFetch()
	m, s, err := c.readSnapshot(from)
	if err != nil {
		return err
	}
	var trusted, needed bool
	n.call(n.ctx, func(c *core) { trusted, needed = c.trustsSnapshot(m, s), s.Index > c.hard.GetCommit() })
	if !trusted {
		return errors.Join(errDiverged, c.write(frameError, []byte(errDiverged.Error())))
	}
	if needed { // otherwise Raft only answers with its commit index
		n.cfg.Log.Info("receiving snapshot", "from", from.Name, "index", s.Index, "files", len(s.Files))
		err = n.fetchSnapshot(s, n.pipeline(c))
	}
	if err != nil {
		n.cfg.Log.Warn("snapshot transfer failed; it will resume", "error", err)
		return errors.Join(err, c.write(frameError, []byte(err.Error())))
	}
	// The second call returns after the core has processed the first.
	n.call(n.ctx, func(c *core) { c.stepSnapshot(m, s) })
	n.call(n.ctx, func(*core) {})
	return c.writeJSON(fetchRequest{})
}

func (c *peerConn) readSnapshot(from report) (m *pb.Message, s state, err error) {
	payload, err := c.expect(frameRaft)
	if err != nil {
		return nil, s, err
	}
	m = &pb.Message{}
	if err := errors.Join(proto.Unmarshal(payload, m), json.Unmarshal(m.GetSnapshot().GetData(), &s)); err != nil {
		return nil, s, err
	}
	if from.hasVersion3() {
		s.Files, err = c.readFiles()
	}
	return m, s, err
}

// fetchSnapshot also syncs the files, which would otherwise hold up the Raft goroutine.
func (n *Node) fetchSnapshot(s state, src replica.Pipeline) error {
	n.copying.Store(&snapshotCopy{bytes: n.disk.store.Missing(s.Files), fetched: n.fetched.Load()})
	defer n.copying.Store(nil)
	if err := n.disk.fetch(s, src, n.cfg.FreeSpace()-DiskHeadroom); err != nil {
		if errors.Is(err, replica.ErrSync) {
			n.fail(n.explain(err))
		}
		return err
	}
	err := n.disk.store.Sync(s.Files)
	if err != nil && !vfs.Full(err) {
		n.fail(n.explain(err))
	}
	return err
}
