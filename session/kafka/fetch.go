package kafka

import (
	"bytes"
	"cmp"
	"slices"
	"sync"
	"time"

	"github.com/firemq/firemq/broker"
	wire "github.com/firemq/firemq/internal/frames/kafka"
	"github.com/firemq/firemq/internal/kafkaquota"
	"github.com/firemq/firemq/internal/monotonic"
	"github.com/firemq/firemq/pool"
	"github.com/firemq/firemq/session/internal/driver"
)

const (
	// maxFetch limits the records of a response, unless its first batch is larger.
	maxFetch = 2<<20 - 128<<10
	// maxFetchMemory ends a response whose batches keep much larger read buffers in memory.
	maxFetchMemory = 2 * maxFetch
	// maxFetchWait bounds the time for which a revoked permission goes unnoticed.
	maxFetchWait = time.Minute
	// maxColdPartitions bounds the downloads that one connection waits for. With one for each partition,
	// the cache would evict them before the client has fetched them.
	maxColdPartitions = 16
)

var (
	converters     = sync.Pool{New: func() any { return new(broker.KafkaConverter) }}
	fetchResponses = sync.Pool{New: func() any { return new(wire.FetchResponse) }}
)

// fetcher reads streams for one connection. The reader applies a request to it (fetchsession.go),
// and then waits for a goroutine that owns it until the response is sent.
type fetcher struct {
	s *Session
	partitionSet
	fetch

	session  fetchSession
	versions fetchVersions
	retries  []*fetchPartition  // had an error in the last response
	quota    *kafkaquota.Client // nil until the vhost has had a quota
	timer    *time.Timer
	reads    uint64 // of a partition, so far

	committed bool // the isolation level of the last request

	mu     sync.Mutex // held by that goroutine, which can outlast the connection
	closed bool
}

// fetch is the current request.
type fetch struct {
	header             wire.Request
	full               bool // the request and the response name all partitions
	begunAt            fetchVersions
	minBytes, maxBytes int
	wait               time.Duration

	listed  []*fetchPartition // of a full request, in its order
	visited []*fetchPartition
	failed  bool // a partition has an error, which is reported without waiting
	size    int  // of the records read so far
	pinned  int  // capacity of their buffers

	downloads int // that the current read has passed
	virtual   virtualFetch
}

func newFetcher(s *Session) *fetcher {
	f := &fetcher{s: s, timer: time.NewTimer(0), versions: currentVersions(s.conn)}
	f.topics, f.excluded = map[wire.Topic]*fetchTopic{}, map[*fetchPartition]uint64{}
	f.signal = make(chan struct{}, 1)
	return f
}

func (f *fetcher) begin(r *wire.FetchRequest, full bool) {
	f.fetches++
	f.selectQuota()
	f.fetch = fetch{
		header: wire.Request{Version: f.s.request.Version, CorrelationID: f.s.request.CorrelationID},
		full:   full, begunAt: currentVersions(f.s.conn),
		minBytes: int(r.MinBytes), maxBytes: min(int(r.MaxBytes), maxFetch),
		wait: min(time.Duration(r.MaxWaitMillis)*time.Millisecond, maxFetchWait),
	}
	if f.committed != r.ReadCommitted { // idle cursors wait at the other level's end
		f.committed = r.ReadCommitted
		for _, t := range f.topics {
			for _, p := range t.partitions {
				f.enqueue(p)
			}
		}
	}
	if full {
		f.listed = make([]*fetchPartition, 0, f.included)
	}
}

// clear forgets all partitions.
func (f *fetcher) clear() {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, t := range f.topics {
		for _, p := range t.partitions {
			p.included = false
			f.remove(p)
		}
	}
	f.included, f.pending, f.retries = 0, nil, nil
}

func (f *fetcher) close() {
	f.mu.Lock()
	f.closed = true
	f.timer.Stop()
	if f.quota != nil {
		f.quota.Close(monotonic.Nanos())
	}
	f.mu.Unlock()
	f.clear()
}

// run sends the response itself. That keeps the order, because no other response is pending.
func (f *fetcher) run() {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.closed {
		return
	}
	defer f.finish()
	if f.checkPending() {
		// A client discards its position after this error, so a deposed leader must not send it.
		select {
		case <-f.s.b.Leading():
		case <-f.s.quit:
			return
		}
	}
	mayRead := f.quota == nil || f.awaitTurn()
	f.timer.Reset(f.wait)
	for expired := f.wait <= 0; mayRead && !f.read() && !expired; {
		select {
		case <-f.signal:
		case <-f.virtual.changed:
		case <-f.timer.C:
			expired = true
		case <-f.s.quit:
			return
		}
		if f.s.conn.State().ACLs().Version() != f.begunAt.acls {
			break // a new Deny may cover the new records, so the client must ask again
		}
	}
	if f.awaitVirtual() {
		f.send()
	}
}

// checkPending finds the errors that need no read, so that a full response does not postpone them.
// It reports whether an offset lies beyond the end of its stream.
func (f *fetcher) checkPending() (beyondEnd bool) {
	for _, p := range f.pending {
		if !p.included {
			continue
		}
		if p.code == 0 && p.virtual {
			beyondEnd = f.beginVirtual(p) || beyondEnd
		} else if p.code == 0 {
			_, next := p.stream.Stream().Range() // the cursor checks the start, which can move later
			if p.offset < 0 || p.offset > int64(next) {
				p.code = wire.OffsetOutOfRange
			}
			beyondEnd = beyondEnd || p.offset > int64(next)
		}
		if p.code != 0 {
			f.failed = true
			f.visit(p)
		}
	}
	return beyondEnd
}

func (f *fetcher) visit(p *fetchPartition) {
	if !p.visited {
		p.visited = true
		f.visited = append(f.visited, p)
	}
}

// read adds what the pending partitions have now, and reports whether the response is due.
func (f *fetcher) read() (due bool) {
	f.collectWoken()
	converter := converters.Get().(*broker.KafkaConverter)
	defer converters.Put(converter)
	n, cold := 0, 0 // the cold partitions keep their places at the front
	f.downloads = 0
	for filled := false; n < len(f.pending) && !filled; n++ {
		p := f.pending[n]
		p.pending = false
		if !p.included || p.code != 0 {
			continue
		}
		f.readPartition(p, converter)
		if p.cold {
			p.pending = true
			f.pending[cold] = p
			cold++
		}
		// After three quarters, further reads would mostly not fit.
		filled = p.more && f.size > 0 && f.size >= f.maxBytes*3/4 || f.pinned >= maxFetchMemory
		due = due || p.more || filled
	}
	f.pending = slices.Delete(f.pending, cold, n)
	return due || f.failed || f.size >= f.minBytes || f.included == 0
}

func (f *fetcher) readPartition(p *fetchPartition, converter *broker.KafkaConverter) {
	f.reads++
	f.visit(p)
	if p.virtual {
		f.readVirtual(p)
		return
	}
	if p.cursor == nil {
		p.cursor = p.stream.NewKafkaCursor(func() { f.wake(p) })
	}
	if !p.sought {
		p.sought = true
		p.cursor.SetCommitted(f.committed)
		p.cursor.Seek(uint64(p.offset))
	}
	size, memory := p.records.Size(), p.records.Memory()
	room := min(p.maxBytes-size, f.maxBytes-f.size)
	p.cursor.SetCachedOnly(f.downloads >= maxColdPartitions)
	more, err := p.cursor.ReadRecords(&p.records, room, f.size == 0, converter)
	f.size += p.records.Size() - size
	f.pinned += p.records.Memory() - memory
	// Like an empty partition, a cold one has no error, even while the bucket fails.
	p.cold = err == broker.ErrOffloaded && p.records.Size() == 0
	if p.cold {
		if p.cursor.Downloading() {
			f.downloads++
		}
		return
	}
	p.more = more || err != nil
	if err != nil && p.records.Size() == 0 { // otherwise the next fetch meets the error
		p.code, f.failed = readErrorCode(err), true
	}
}

func readErrorCode(err error) int16 {
	switch err {
	case broker.ErrOffsetExpired:
		return wire.OffsetOutOfRange
	case broker.ErrStreamDeleted:
		return wire.UnknownTopicOrPartition
	}
	return wire.StorageError
}

// report returns the partitions of the response, and updates their offset ranges. An incremental
// response has only those with records, an error or another range.
func (f *fetcher) report() []*fetchPartition {
	if f.full {
		for _, p := range f.listed {
			if p.visited || p.pending || p.code != 0 { // the others are idle
				f.updateRange(p)
			}
		}
		return f.listed
	}
	var changed []*fetchPartition
	for _, p := range f.visited {
		if f.updateRange(p) || p.code != 0 || p.records.Size() > 0 {
			changed = append(changed, p)
		}
	}
	slices.SortStableFunc(changed, func(a, b *fetchPartition) int {
		return cmp.Or(cmp.Compare(a.topic.Name, b.topic.Name), bytes.Compare(a.topic.ID[:], b.topic.ID[:]))
	})
	return changed
}

// updateRange follows the read, so that the range covers the records.
func (f *fetcher) updateRange(p *fetchPartition) (changed bool) {
	old := p.reported
	p.reported = unknownRange
	if p.code == 0 && p.virtual {
		p.reported = f.virtual.offsets
	} else if p.code == 0 {
		first, stable, next := p.stream.Stream().Offsets()
		// A cursor can finish segments that are beyond the size limit.
		p.reported = offsetRange{min(int64(first), p.offset), int64(stable), int64(next)}
	}
	return p.reported != old
}

func (f *fetcher) send() {
	parts := f.report()
	r := fetchResponses.Get().(*wire.FetchResponse)
	defer fetchResponses.Put(r)
	r.Version, r.CorrelationID, r.SessionID = f.header.Version, f.header.CorrelationID, f.session.id
	r.ThrottleMillis = 0
	if f.quota != nil {
		r.ThrottleMillis = throttleMillis(f.quota.Take(f.size, monotonic.Nanos()))
	}
	r.Partitions = slices.Grow(r.Partitions[:0], len(parts))[:len(parts)]
	for i, p := range parts {
		r.Partitions[i] = wire.FetchedPartition{
			Topic: &p.topic.Topic, Index: p.index, ErrorCode: p.code, RecordBytes: p.records.Size(),
			HighWatermark: p.reported.highWatermark, LastStable: p.reported.lastStable, LogStart: p.reported.logStart,
			Aborted: p.records.Aborted,
		}
		if p.records.Size() > 0 && !p.virtual {
			f.s.ch.CountFetched(p.cursor)
		}
	}
	buf := pool.Get(r.MaxSize(), pool.Sending)
	defer buf.Release()
	fields := r.AppendTo(buf.B[:0])
	peer, at := &f.s.peer, 0
	peer.Lock()
	for i, p := range parts {
		if p.records.Size() == 0 {
			continue
		}
		f.stage(buf, fields[at:r.Partitions[i].RecordsAt])
		at = r.Partitions[i].RecordsAt
		for _, span := range p.records.Spans {
			f.stage(span.Buf, span.B)
		}
	}
	f.stage(buf, fields[at:])
	if peer.Unlock() {
		peer.Flush()
	}
}

// stage adds b, which is a part of buf, to the locked outbox.
func (f *fetcher) stage(buf *pool.Buf, b []byte) {
	if len(b) < driver.ByReference {
		f.s.peer.Append(b)
		return
	}
	buf.Retain()
	f.s.peer.Ref(buf, b)
}

// finish releases the records, and orders the pending partitions for the next fetch. Those whose
// batch did not fit come first, because only the first batch of a response may exceed its limits.
// Those that were served come last. They stay pending, because the client may repeat its offset.
func (f *fetcher) finish() {
	unread := f.pending
	f.pending = nil
	for _, p := range unread {
		p.pending = false
	}
	for _, p := range f.visited {
		if p.more && p.code == 0 && p.records.Size() == 0 {
			f.enqueue(p)
		}
	}
	for _, p := range unread {
		if !p.visited || p.cold {
			f.enqueue(p)
		}
	}
	for _, p := range f.visited {
		if p.code != 0 {
			p.closeCursor()
			f.retries = append(f.retries, p)
		} else if p.records.Size() > 0 {
			f.enqueue(p)
		}
		p.records.Release()
		p.visited, p.sought, p.more, p.cold = false, false, false, false
	}
	for _, p := range unread {
		if p.code == 0 { // it was woken again after its visit
			f.enqueue(p)
		}
	}
	if f.session.id == 0 { // a client can name any number of missing partitions, and nothing is reserved
		for _, p := range f.retries {
			f.exclude(p)
		}
		f.retries = nil
	}
	f.prune()
	f.fetch = fetch{}
}
