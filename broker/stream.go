package broker

import (
	"cmp"
	"context"
	"path/filepath"
	"sync"
	"sync/atomic"

	"github.com/firemq/firemq/broker/internal/compact"
	"github.com/firemq/firemq/broker/internal/store"
	"github.com/firemq/firemq/broker/internal/stream"
	"github.com/firemq/firemq/broker/internal/transcode"
	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/broker/policy"
	"github.com/firemq/firemq/frames/table"
)

// A stream is a Queue for routing, permissions and policies, but its state machine stays empty.
// Messages go to a stream.Log, and each consumer reads that through a streamCursor.

// StreamDir is the directory of the stream segments. It is next to Options.JournalDir.
const StreamDir = "streams"

// cleanupFormat is the data format that added start offsets, transactions and compaction.
const cleanupFormat = 8

// MaxStreamFiles is the number of file descriptors that all streams use at most.
const MaxStreamFiles = stream.MaxOpenFiles

const (
	filterHeader = transcode.FilterHeader
	offsetHeader = transcode.OffsetHeader

	trackedMemory  = 512 // estimated bytes of a stored offset or sequence
	producerMemory = 160 // likewise, of an idempotent Kafka producer
	abortMemory    = 32  // likewise, of an aborted Kafka transaction
)

// streams is the state that all streams of a broker share.
type streams struct {
	*stream.Set
	feeds     sync.WaitGroup
	compactor *compact.Compactor
}

// streamState is the part of a Queue that only a stream has. Queue.mu guards all but the first
// five fields.
type streamState struct {
	log        *stream.Log
	source     transcode.Source
	altered    atomic.Pointer[alteredArguments]
	removed    atomic.Bool   // from its vhost
	compacted  atomic.Bool   // its cleanup policy includes compact
	randomID   atomic.Uint64 // see incarnation
	groups     map[string]*consumerGroup
	publishers map[*StreamPublisher]struct{}
	exclusive  bool // it has an exclusive consumer
	stopped    bool // the broker is closing
}

func (b *Broker) prepareStreams() {
	o := stream.Options{
		FS: b.opt.FS, NoSync: b.opt.NoSync, Now: b.opt.Now, Log: b.log, Upgrade: b.opt.UpgradeFormat,
		MemoryLimit: b.pager.softLimit.Load, OnFlush: b.done.signal, FreeInodes: b.opt.FreeInodes,
	}
	if b.store.Durable() {
		o.Dir = filepath.Join(filepath.Dir(b.opt.JournalDir), StreamDir)
	}
	b.streams.Set = b.store.NewStreams(o)
	b.streams.compactor = compact.New(b.compactorOptions())
}

// CompactStreams runs the passes that are due and waits for them. The broker also does so in the
// background, so this is for a caller that must choose the time, such as a simulation.
func (b *Broker) CompactStreams() {
	b.streams.FlushAll()
	b.streams.compactor.RunDue()
}

// EraseRemoved frees the journal's copies of the messages that streams have removed, so that a backup
// does not get them. It gives up if that would copy a large backlog, or when ctx ends.
func (b *Broker) EraseRemoved(ctx context.Context) { b.store.EraseRemoved(ctx) }

// PinStreams keeps the stream segments in place for a backup. Call files after listing the journal,
// so that the backup has every message that was moved from a queue to a stream.
func (b *Broker) PinStreams() (files func() []stream.File, release func()) { return b.streams.Pin() }

// stopFeeds ends all reading from streams.
func (b *Broker) stopFeeds() {
	for _, q := range b.queuesByID() {
		if q.stream != nil {
			q.mu.Lock()
			q.stream.stopped = true
			for c := range q.members {
				c.q.cursor.detach()
			}
			q.mu.Unlock()
		}
	}
	b.streams.feeds.Wait()
}

// IsStream reports whether the queue is a stream.
func (q *Queue) IsStream() bool { return q.stream != nil }

func (q *Queue) initStream() {
	q.isStream, q.stream = true, &streamState{
		log: q.b.streams.Log(q.id), groups: map[string]*consumerGroup{}, publishers: map[*StreamPublisher]struct{}{},
	}
	q.stream.source = transcode.Source{
		Log: q.stream.log, Name: q.name, Codecs: &q.b.codecs, OnDamage: q.reportCorruptChunk, OnFailure: q.reportKafkaReadError,
	}
	q.configureStream()
}

// configureStream passes the current settings to the log.
func (q *Queue) configureStream() {
	definition, err := (&change{Op: opDeclareQueue, VHost: q.vhost, Queue: q.definition()}).encode()
	if err != nil {
		panic("BUG: broker: stream definition: " + err.Error())
	}
	s := q.settings.Load()
	c := stream.Config{Definition: definition, MaxBytes: s.Config.MaxBytes, OnChange: q.noteChange}
	c.MaxAge, c.SegmentBytes = policy.StreamLimits(q.arguments(), s.Definition)
	if q.b.requireFormat(cleanupFormat) == nil {
		c.Retention, c.SegmentAge = policy.ExactRetention(q.arguments())
	}
	if c.Retention > 0 {
		c.SegmentAge = cmp.Or(c.SegmentAge, stream.DefaultSegmentAge)
	}
	q.configureCompaction(&c, s.Definition)
	q.stream.log.Configure(c)
}

// checkCleanup validates new retention and compaction arguments. Error: PreconditionFailed.
func (b *Broker) checkCleanup(args table.Table, resource string) *Error {
	found, bad := policy.CheckCleanup(args, resource)
	if bad != nil {
		return refuse(PreconditionFailed, "%s", bad.Text)
	}
	if err := b.requireFormat(cleanupFormat); found && err != nil {
		return refuse(PreconditionFailed, "cannot set the retention, compaction or Kafka settings of %s: %v", resource, err)
	}
	return nil
}

// appendToStream is put for a stream. q.mu is held.
func (q *Queue) appendToStream(t *turn, pubs []publish) {
	q.stats.Publish += uint64(len(pubs))
	q.noteChange()
	if t.batch != nil && q.b.store.Durable() {
		for i := range pubs {
			t.changes.PublishToStream(q.stream.log, pubs[i].msg, t.filterValue(pubs[i].msg))
		}
		return
	}
	for i := range pubs {
		store.AppendToStream(q.stream.log, pubs[i].msg, t.filterValue(pubs[i].msg), t.now)
	}
	t.original = max(t.original, q.b.store.CommitStream(q.stream.log))
}

// filterValue returns a string that aliases m.
func (t *turn) filterValue(m *message.Message) string {
	if !m.HasHeaders {
		return ""
	}
	t.headers = t.b.codecs[m.Encoding].Headers(t.headers[:0], m.Props())
	v, _ := t.headers.Get(filterHeader)
	clear(t.headers)
	t.headers = kept(t.headers)
	return v.Str
}

// dropStream completes the deletion of a stream, after its record is appended. No lock is held.
func (q *Queue) dropStream(t *turn, members []*Consumer) {
	q.mu.Lock()
	defer q.mu.Unlock()
	s := q.stream
	s.log.Delete(q.b.store.CommitStream(s.log))
	for _, c := range members {
		c.q.cursor.detach()
	}
	for p := range s.publishers {
		p.ch.notify(t, func(sink StreamSink) { sink.StreamDeleted(q.name) })
	}
	clear(s.publishers)
}

// refuseStream is the error for an operation that only other queue types have.
func (q *Queue) refuseStream(operation string) *Error {
	return refuse(NotImplemented, "%s not supported by stream queues %s", operation, queueName(q.name, q.vhost))
}

// ready returns the number of ready messages, which for a stream is all that it stores.
func (q *Queue) ready() int {
	if q.stream == nil {
		return q.sm.Len()
	}
	return int(q.stream.log.Stats().Messages)
}
