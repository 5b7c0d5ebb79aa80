package kafka

import (
	"slices"

	wire "github.com/firemq/firemq/internal/frames/kafka"
	"github.com/firemq/firemq/session/kafka/internal/offsetlog"
)

// This file reads the partition of __consumer_offsets, on the fetcher's goroutine. That partition has
// no cursor to wake it, so it stays pending like a cold one. Each fetch therefore also keeps the log
// from expiring.

// virtualFetch is zero unless the current fetch includes the partition.
type virtualFetch struct {
	next    int64 // the offset at which to continue
	offsets offsetRange
	changed <-chan struct{}
}

// beginVirtual is checkPending for the partition. An offset before the start is valid.
func (f *fetcher) beginVirtual(p *fetchPartition) (beyondEnd bool) {
	f.virtual.next = p.offset
	f.readPage(p)
	beyondEnd = p.offset > f.virtual.offsets.highWatermark
	if p.code == 0 && (p.offset < 0 || beyondEnd) {
		p.code = wire.OffsetOutOfRange
	}
	return beyondEnd
}

func (f *fetcher) readVirtual(p *fetchPartition) {
	for {
		page := f.readPage(p)
		if p.code != 0 || !f.s.filter(&page) {
			f.failed = true
			return
		}
		room := min(p.maxBytes-p.records.Size(), f.maxBytes-f.size)
		batches, next := page.Encode(room, f.size == 0)
		p.records.Append(batches)
		f.size += len(batches)
		f.virtual.next = next
		p.more = next < f.virtual.offsets.highWatermark
		p.cold = !p.more
		if !p.more || len(batches) == 0 {
			return
		}
	}
}

func (f *fetcher) readPage(p *fetchPartition) (page offsetlog.Page) {
	ok := f.s.groups.ReadLog(func(log *offsetlog.Log) {
		start, end := log.Range()
		f.virtual.offsets = offsetRange{min(start, p.offset), end, end}
		f.virtual.changed = log.Changed()
		page = log.Read(f.virtual.next)
	})
	if !ok {
		p.code = wire.StorageError
	}
	return page
}

// filter takes a turn of the reader, which owns the permissions. It reports false if the connection ends.
func (s *Session) filter(page *offsetlog.Page) bool {
	if len(page.Records) == 0 {
		return true
	}
	done := make(chan struct{})
	s.peer.Post(func() {
		page.Records = slices.DeleteFunc(page.Records, func(r *offsetlog.Record) bool { return !s.maySeeRecord(r) })
		close(done)
	})
	return s.await(done)
}

// awaitVirtual holds the response back until the commits in it are durable.
func (f *fetcher) awaitVirtual() (connected bool) {
	return f.virtual.changed == nil || f.s.await(f.s.conn.State().Settled())
}
