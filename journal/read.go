package journal

import (
	"errors"
	"fmt"
	"runtime/debug"

	"github.com/firemq/firemq/internal/monotonic"
	"github.com/firemq/firemq/pool"
)

// Read gives f the payload of the message or topology record at pos, which must be committed and
// must have a target that the caller has not freed. The payload is valid during the call. The
// record's checksum is verified each time. Any goroutine; f must not append.
//
// Only an error that matches ErrCorrupt is permanent. Any other read may succeed when retried.
func (j *Journal) Read(pos Position, f func(payload []byte) error) error {
	return j.read(pos, func(h head, body []byte) error { return f(h.payload(body)) })
}

// ReadMessage is Read for a message record, with its targets.
func (j *Journal) ReadMessage(pos Position, f func(targets []Target, payload []byte) error) error {
	return j.read(pos, func(h head, body []byte) error {
		payload := h.payload(body)
		return f(appendTargets(nil, body, (len(body)-len(payload))/targetBytes), payload)
	})
}

// payload returns a record's body without its targets.
func (h head) payload(body []byte) []byte {
	if h.kind == kindPublish || h.kind == kindMoved {
		return body[h.count*targetBytes:]
	}
	return body
}

func (j *Journal) read(pos Position, f func(h head, body []byte) error) error {
	s := j.log.Load().find(pos >> j.shift)
	if s == nil || pos < s.base+headerBytes {
		return fmt.Errorf("read journal at %d: %w", pos, errGone)
	}
	if pos >= j.committed.Load() {
		return fmt.Errorf("read journal at %d: not committed yet", pos)
	}
	s.mu.RLock()
	defer s.mu.RUnlock()
	if err := s.prepareRead(); err != nil {
		return fmt.Errorf("read journal at %d: %w", pos, err)
	}
	if h, body, ok := s.cachedRecord(pos, monotonic.Millis()); ok {
		return f(h, body)
	}
	h, buf, err := s.readRecord(pos)
	if err != nil && j.replica != nil {
		// Damage to one node's copy must not remove the message from the whole cluster.
		if local := j.replica.Verify(s.name); local != nil {
			err = local
		}
	}
	if err == ErrCorrupt {
		s.releaseFile()
		h, buf, err = s.readRecord(pos)
	}
	if err != nil {
		return fmt.Errorf("read journal at %d: %s, offset %d cannot be read: %w", pos, s.name, pos-s.base, err)
	}
	defer buf.Release()
	return f(h, buf.B[recordHead:h.length])
}

// ErrCorrupt reports proven corruption: a record failed its checksum, and failed it again when
// read in full through a new file descriptor.
var ErrCorrupt = errors.New("the record is damaged")

func verify(b []byte, off int64, epoch uint64, pos Position) (head, error) {
	h, ok := parseHead(b, off, epoch, pos)
	if !ok || !h.intact(b, epoch) {
		return head{}, ErrCorrupt
	}
	if !h.wellFormed() {
		return head{}, errVersion
	}
	return h, nil
}

// readRecord copies a record out of the file, bypassing any mapping, and verifies it.
func (s *segment) readRecord(pos Position) (head, *pool.Buf, error) {
	off, epoch := int64(pos-s.base), s.epoch
	var b [recordHead]byte
	if err := s.readAt(b[:], off); err != nil {
		return head{}, nil, err
	}
	h, ok := parseHead(b[:], off, epoch, pos)
	if !ok || h.length > MaxRecord {
		return head{}, nil, ErrCorrupt
	}
	buf := pool.Get(int(h.length), pool.Receiving)
	err := s.readAt(buf.B, off)
	if err == nil {
		h, err = verify(buf.B, off, epoch, pos)
	}
	if err != nil {
		buf.Release()
		return head{}, nil, err
	}
	return h, buf, nil
}

// guard turns a memory fault in do, which the kernel raises when it cannot read a page of a
// mapping, into an error.
func guard(do func() error) (err error) {
	old := debug.SetPanicOnFault(true)
	defer func() {
		debug.SetPanicOnFault(old)
		if p := recover(); p != nil {
			fault, ok := p.(interface{ Addr() uintptr })
			if !ok {
				panic(p)
			}
			err = fmt.Errorf("the disk cannot be read (memory fault at %#x)", fault.Addr())
		}
	}()
	return do()
}
