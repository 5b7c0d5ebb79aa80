package journal

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/firemq/firemq/internal/flow"
	"github.com/firemq/firemq/internal/procs"
	"github.com/firemq/firemq/internal/vfs"
	"github.com/firemq/firemq/pool"
)

const (
	// chunkBytes is the size of the pieces that the commit buffer is made of. A batch of several
	// chunks is written with a call for each: at this size the calls cost nothing beside the copy.
	// Chunks of 64 KiB and 1 MiB were not measurably cheaper.
	chunkBytes = 256 << 10
	// keptChunks bounds the chunks kept when the journal is idle: 2 MiB, touched only by bursts.
	keptChunks = 8

	stallRetry = 200 * time.Millisecond
)

// chunk is a piece of the commit buffer: whole records that follow each other in one segment.
// A record larger than chunkBytes has a chunk of its own.
type chunk struct {
	seg *segment
	off int64 // of buf in the file
	buf []byte

	body *pool.Buf // see PublishShared; usually nil
}

// putChecks completes the chunk's records, unless a Fill has, and returns their number. Hashing is
// most of the cost of an append, so it never happens under the lock.
func (c *chunk) putChecks() (records int64) {
	if c.body != nil {
		c.putSharedChecks()
		return 1
	}
	for at := int64(0); at < int64(len(c.buf)); {
		record := c.buf[at:]
		if !hasChecks(record) {
			putChecks(record, c.seg.epoch, c.seg.base+uint64(c.off+at))
		}
		at += padded(int64(order.Uint32(record[8:])))
		records++
	}
	return records
}

// Publish appends a message: head and body follow each other as its payload and are copied. Its
// targets count as live, each with the weight that Free gives back. Lock is held.
func (j *Journal) Publish(targets []Target, weight int64, head, body []byte) Position {
	return j.message(kindPublish, targets, weight, head, body)
}

// Move appends a copy of a message for targets that are not settled: what settles one is appended
// later. Their places elsewhere are then to be given to Free. Lock is held.
func (j *Journal) Move(targets []Target, weight int64, payload []byte) Position {
	return j.message(kindMoved, targets, weight, payload, nil)
}

func (j *Journal) message(k kind, targets []Target, weight int64, head, body []byte) Position {
	rec, pos := j.placeMessage(k, targets, weight, head, len(body))
	if rec != nil {
		copy(rec[len(rec)-len(body):], body)
	}
	return pos
}

// placeMessage appends a message without its body, which belongs at the end of rec. See place.
func (j *Journal) placeMessage(k kind, targets []Target, weight int64, head []byte, bodySize int) (rec []byte, pos Position) {
	at := recordHead + len(targets)*targetBytes
	rec, pos = j.place(at+len(head)+bodySize, len(targets))
	if rec == nil {
		return nil, pos
	}
	putTargets(rec[recordHead:], targets)
	copy(rec[at:], head)
	j.cur.count(len(targets), weight, padded(int64(len(rec))))
	putHead(rec, j.start, k, len(targets))
	return rec, pos
}

// Settle appends that the messages from to to (inclusive sequence numbers) left a queue. A range
// that continues the one before it joins its record. Lock is held.
func (j *Journal) Settle(queue, from, to uint64) Position {
	if r := j.settle; r != nil && order.Uint64(r[recordHead:]) == queue && order.Uint64(r[recordHead+16:])+1 == from {
		order.PutUint64(r[recordHead+16:], to)
		return j.cur.base + uint64(j.cur.end) - uint64(len(r))
	}
	rec, pos := j.place(recordHead+rangeBytes, 1)
	if rec == nil {
		return pos
	}
	order.PutUint64(rec[recordHead:], queue)
	order.PutUint64(rec[recordHead+8:], from)
	order.PutUint64(rec[recordHead+16:], to)
	putHead(rec, j.start, kindSettle, 1)
	j.settle = rec
	return pos
}

// Topology appends a change of the topology, opaque to the journal. Lock is held.
func (j *Journal) Topology(payload []byte) Position {
	rec, pos := j.place(recordHead+len(payload), 0)
	if rec == nil {
		return pos
	}
	copy(rec[recordHead:], payload)
	j.cur.topology.Store(pos)
	putHead(rec, j.start, kindTopology, 0)
	return pos
}

// place makes room for a record of n bytes in the commit buffer and gives the room and the
// record's position. rec is nil after Close or a failure: the position is then one that never
// becomes safe.
func (j *Journal) place(n, count int) (rec []byte, pos Position) {
	if n > MaxRecord || count > maxCount {
		panic(fmt.Sprintf("BUG: journal: a record of %d bytes and %d targets", n, count))
	}
	s := j.cur
	if j.closed || j.failed != nil {
		return nil, max(s.base+uint64(s.end), j.committed.Load())
	}
	return j.append(n)
}

func (j *Journal) append(n int) (rec []byte, pos Position) {
	room := padded(int64(n))
	return j.put(j.segmentFor(room), n, room)
}

// segmentFor returns the segment that takes the next record, which needs room bytes.
func (j *Journal) segmentFor(room int64) *segment {
	s := j.cur
	if s.end > headerBytes && (s.end+room > j.limit || s.early) {
		j.roll()
		s = j.cur
	}
	if s.end == headerBytes {
		j.begin(s, room)
	}
	return s
}

// put appends to the chunk at the end of the batch, or to a new one.
func (j *Journal) put(s *segment, n int, room int64) (rec []byte, pos Position) {
	c := j.tail
	if c == nil || int64(cap(c.buf)-len(c.buf)) < room {
		c = j.grow(s, room)
	}
	at := len(c.buf)
	c.buf = c.buf[:at+int(room)]
	order.PutUint64(c.buf[len(c.buf)-alignment:], 0) // the padding
	return c.buf[at : at+n : at+int(room)], j.advance(s, room)
}

// advance accounts for a record of room bytes at the end of s and returns its position.
func (j *Journal) advance(s *segment, room int64) (pos Position) {
	if j.start == 0 {
		j.start = s.end
	}
	pos = s.base + uint64(s.end)
	s.end += room
	j.total += room
	j.count++
	j.settle, j.unused = nil, false
	return pos
}

// grow adds a chunk for at least room bytes at cur's end to the batch.
func (j *Journal) grow(s *segment, room int64) *chunk {
	var c *chunk
	switch n := len(j.spares); {
	case room > chunkBytes:
		c = &chunk{buf: make([]byte, 0, room)}
	case n > 0:
		c = j.spares[n-1]
		j.spares = j.spares[:n-1]
	default:
		c = &chunk{buf: make([]byte, 0, chunkBytes)}
	}
	c.seg, c.off = s, s.end
	j.batch = append(j.batch, c)
	j.tail = c
	return c
}

// begin is called before a segment's first record: it settles where the next segment starts,
// which for an oversize record is several numbers further, and has the keeper prepare it.
func (j *Journal) begin(s *segment, room int64) {
	slots := s.slots(s.end + room + sealBytes)
	if slots > 1 {
		j.log.Store(j.log.Load().add(s, slots))
	}
	s.large = room > j.limit/3
	j.next = j.newSegment(s.number+slots, s.number)
	j.kickKeeper()
}

// roll seals cur and goes on to the next segment.
func (j *Journal) roll() {
	s := j.cur
	rec, _ := j.put(s, sealBytes, sealBytes)
	putHead(rec, j.start, kindSeal, 0)
	s.sealed = true
	j.cur, j.next, j.tail, j.start = j.next, nil, nil, 0
	j.log.Store(j.log.Load().add(j.cur, 1))
}

// step commits the batch. It reports false if there was none, or the journal has failed.
func (j *Journal) step() bool {
	j.mu.Lock()
	if len(j.batch) == 0 || j.failed != nil {
		j.mu.Unlock()
		return false
	}
	streams := j.cutStreams()
	j.writing, j.batch = j.batch, j.writing[:0]
	j.tail, j.settle, j.start = nil, nil, 0
	j.deferral.urgent, j.deferral.holding = false, false
	j.endIfConsumed()
	j.filling, j.lastFilling = j.lastFilling, j.filling
	j.mu.Unlock()
	j.lastFilling.Wait()

	began, before := procs.Now(), j.safe.Load()
	var err error
	if j.o.BeforeCommit != nil {
		err = j.persist(j.writing[0].seg, j.o.BeforeCommit)
	}
	for chunks := j.writing; len(chunks) > 0 && err == nil; {
		// A segment is safe before the next one gets its first byte, so that only the last
		// segment with records can end in a torn commit.
		n := 1
		for n < len(chunks) && chunks[n].seg == chunks[0].seg {
			n++
		}
		err = j.commit(chunks[0].seg, chunks[:n], streams, n == len(chunks))
		chunks = chunks[n:]
	}
	j.o.Backlog.Committed(j.safe.Load()-before, procs.Now()-began)

	j.mu.Lock()
	releaseBodies(j.writing)
	for i, c := range j.writing {
		if err == nil && cap(c.buf) == chunkBytes {
			c.seg, c.buf = nil, c.buf[:0]
			j.spares = append(j.spares, c)
		}
		j.writing[i] = nil
	}
	j.trimSpares()
	if err != nil {
		j.failed = err
		releaseBodies(j.batch)
		j.batch, j.tail, j.settle = nil, nil, nil
		j.dead.Store(true)
	}
	if j.waits > 0 {
		j.done.Broadcast()
	}
	j.mu.Unlock()
	if err != nil && !errors.Is(err, errStalled) && j.o.OnFatal != nil {
		j.o.OnFatal(err)
	}
	if j.wanting.Swap(false) {
		j.kickKeeper()
	}
	return err == nil
}

// trimSpares runs after a commit, with mu held. While appends continue, it leaves enough chunks for
// further batches of that size, because allocating one under the lock delays all appenders.
func (j *Journal) trimSpares() {
	limit := keptChunks
	if len(j.batch) > 0 {
		limit += 2 * max(len(j.writing), len(j.batch))
	}
	if len(j.spares) > limit {
		j.spares = slices.Delete(j.spares, limit, len(j.spares))
	}
}

// commit writes and syncs the chunks, all of one segment. last marks the end of the batch. In a
// batch with changes of streams, Committed moves only there: any position in the batch may stand
// for the stream records at its end.
func (j *Journal) commit(s *segment, chunks []*chunk, streams, last bool) error {
	start := time.Now()
	var f vfs.File
	if err := j.persist(s, func() (err error) { f, err = j.openForWrite(s); return err }); err != nil {
		return fmt.Errorf("open segment %s: %w", s.name, err)
	}
	bytes, records := int64(0), int64(0)
	for i, c := range chunks {
		records += c.putChecks()
		for _, part := range c.parts() {
			if len(part) == 0 {
				break
			}
			write := j.writePart
			if bytes == 0 && !j.o.NoSync && j.o.Backlog.NeedsProbe() {
				write = j.writeWithProbe
			}
			if err := write(s, f, part, chunks[0].off+bytes); err != nil {
				return err
			}
			bytes += int64(len(part))
		}
		if c.body != nil && !j.o.NoSync && i < len(chunks)-1 {
			// The disk writes this body while the writer hashes and copies the next.
			vfs.StartWriteback(f, c.off, chunks[i+1].off)
		}
	}
	if !j.o.NoSync {
		began := time.Now()
		if err := syncSegment(s, f); err != nil {
			return err
		}
		took := time.Since(began)
		j.lastSync.Store(int64(took))
		observe(&j.syncTime, TimeBounds[:], took)
		j.syncs.Add(1)
	}
	end := s.base + uint64(chunks[0].off+bytes)
	if chunks[0].off == headerBytes {
		j.markCommitted(end)
	}
	if streams && last {
		j.o.Streams.Committed()
	}
	if !streams || last {
		j.committed.Store(end)
	}
	j.safe.Add(bytes)
	j.commits.Add(1)
	took := time.Since(start)
	j.o.Backlog.Synced(bytes, took)
	observe(&j.commitTime, TimeBounds[:], took)
	observe(&j.commitBytes, ByteBounds[:], bytes)
	observe(&j.commitRecords, RecordBounds[:], records)
	if j.o.OnCommit != nil && (!last || j.o.AfterCommit == nil) {
		j.o.OnCommit(j.committed.Load())
	}
	if err := j.retire(s, end); err != nil {
		return fmt.Errorf("close segment %s: %w", s.name, err)
	}
	return nil
}

func (j *Journal) writePart(s *segment, f vfs.File, part []byte, off int64) error {
	err := j.persist(s, func() error {
		_, err := f.WriteAt(part, off)
		return err
	})
	if err != nil {
		return fmt.Errorf("write segment %s: %w", s.name, err)
	}
	return nil
}

func syncSegment(s *segment, f vfs.File) error {
	if err := f.Sync(); err != nil {
		return fmt.Errorf("sync segment %s: %w", s.name, err)
	}
	return nil
}

// writeWithProbe is writePart, but syncs the first bytes separately to measure the latency. That
// commits nothing, and recovery sees it like any commit that a crash has interrupted.
func (j *Journal) writeWithProbe(s *segment, f vfs.File, part []byte, off int64) error {
	began, n := procs.Now(), min(len(part), flow.ProbeBytes)
	if err := j.writePart(s, f, part[:n], off); err != nil {
		return err
	}
	if err := syncSegment(s, f); err != nil {
		return err
	}
	j.o.Backlog.Synced(int64(n), procs.Now()-began)
	return j.writePart(s, f, part[n:], off+int64(n))
}

// errStalled is the end of a journal that was closed while it could not write.
var errStalled = fmt.Errorf("%w with records that could not be written", errClosed)

// persist repeats do, which is for s, for as long as there is no room, and when the journal is closed once more.
// What was written by an attempt that ended short is overwritten by the next with the same bytes.
func (j *Journal) persist(s *segment, do func() error) error {
	err := do()
	for vfs.Full(err) && j.giveRoom(s) {
		j.setLow(err)
		err = do()
	}
	if !vfs.Full(err) {
		return err
	}
	j.stalled.Store(true)
	defer j.stalled.Store(false)
	j.mu.Lock()
	j.done.Broadcast() // see hopeless
	j.mu.Unlock()
	if j.o.OnStall != nil {
		j.o.OnStall(err)
	}
	j.o.Log.Error("journal stalled", "err", err)
	retry := time.NewTicker(stallRetry)
	defer retry.Stop()
	for last := false; vfs.Full(err); {
		if last {
			return errStalled
		}
		select {
		case <-retry.C:
		case <-j.quit:
			last = true
		}
		// The keeper may have made the next file meanwhile of the room that was waited for.
		for err = do(); vfs.Full(err) && j.giveRoom(s); {
			err = do()
		}
	}
	j.stalled.Store(false) // before OnStall, whose receiver may call Sync at once
	if err == nil {
		if j.o.OnStall != nil {
			j.o.OnStall(nil)
		}
		j.o.Log.Info("journal writes resumed")
	}
	return err
}

// close is Close.
func (j *Journal) close() error {
	close(j.quit)
	j.mu.Lock()
	if j.o.Streams != nil && len(j.batch) > 0 {
		j.o.Streams.Seal()
	}
	fresh := j.unused && j.recovered.Recovered.Clean
	j.closed = true
	j.dead.Store(true)
	j.appended.Store(j.total)
	if j.o.manual {
		j.mu.Unlock()
		j.step()
		j.mu.Lock()
	}
	j.unlockAndWake()
	j.mu.Lock()
	j.waits++
	for j.safe.Load() < j.total && j.failed == nil {
		j.done.Wait()
	}
	j.waits--
	end := j.committed.Load()
	if j.failed == nil && !fresh {
		// The mark is a commit of its own, after all others: it proves that they are whole.
		rec, _ := j.append(recordHead)
		putHead(rec, j.start, kindClosed, 0)
		j.appended.Store(j.total)
	}
	j.ending = true
	j.unlockAndWake()
	if j.o.manual {
		j.step()
	}
	j.running.Wait()
	j.markCommitted(end)

	j.mu.Lock()
	err := j.failed
	if err == nil {
		j.failed = errClosed
	}
	j.batch, j.tail, j.settle, j.spares = nil, nil, nil, nil
	j.done.Broadcast()
	j.mu.Unlock()
	if err != nil {
		err = fmt.Errorf("close journal: %d bytes are not committed: %w", j.Pending(), err)
	}
	j.files.Lock()
	defer j.files.Unlock()
	j.log.Load().each(func(s *segment) {
		if e := s.close(true); err == nil {
			err = e
		}
		if s.f != nil {
			if e := s.f.Close(); err == nil {
				err = e
			}
			s.f = nil
		}
	})
	return err
}
