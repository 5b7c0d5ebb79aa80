package qualify

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"sync"
)

const (
	batchSize  = 4  // messages that a publisher sends at once, or in one transaction
	abortEvery = 10 // a transactional source rolls back every tenth batch
	keyCount   = 32 // of a source that overwrites values

	maxViolations = 20 // a lost file would otherwise report each of its messages
)

// ledger records what publishers were promised and what consumers received, whatever their protocol.
// It is the campaign's only judge of messages. It is safe for concurrent use.
type ledger struct {
	cycle int // is part of each body, so that a message of a deleted queue cannot return unnoticed

	mu         sync.Mutex
	sources    map[string]*source
	sinks      []*sink
	offsets    map[position]message // what any reader has found at each offset of a stream
	violations []error
	clock      int // counts confirms
}

// source is one publisher. It numbers its messages, and never sends a number twice.
type source struct {
	ledger        *ledger
	name          string
	transactional bool
	padding       string // a header of its messages over AMQP 0-9-1
	maxDelay      int    // in ms, likewise
	keyed         bool   // likewise, they have their key as a header, and a priority that follows from it
	deduplicated  bool   // likewise, they have their number as a header

	// Guarded by ledger.mu.
	fates       []fate // by number
	confirms    int
	connections int
}

type fate struct {
	connection int
	confirmed  bool     // the broker has acknowledged the message, or the commit of its transaction
	committed  bool     // a queue has delivered it, or any reader has received a part of its transaction
	streamed   bool     // the reader of a stream has received it
	rewound    *restore // may have undone it

	sentAt, confirmedAt int // by the ledger's clock
}

type message struct {
	source *source
	number int
}

type position struct {
	stream string
	offset int64
}

// contract is what the reader of a queue or stream may rely on, besides the absence of loss.
type contract int

const (
	// anyOrder allows duplicates and any order.
	anyOrder contract = iota
	// firstInOrder allows duplicates, but the first copies keep their publisher's order.
	firstInOrder
	// flagged allows duplicates and late messages only if they are marked as redelivered.
	flagged
	// exactlyOnce is the contract of streams. It allows no duplicate and no late message.
	exactlyOnce
	// latestValue needs only the newest message of each key.
	latestValue
	// denied allows no message, because the reader lacks the permission.
	denied
)

// sink is what one reader has received.
type sink struct {
	ledger     *ledger
	name       string
	contract   contract
	perKey     bool // the contract's order holds only among the messages of one key
	forwarded  bool // its messages are dead letters during faults, so a crash can duplicate them
	downstream bool // its queue is outside the cluster, so a restore does not affect it
	// splitAt is set for the reader of a recovered node. Its log can end with entries that were not
	// committed, and that the cluster has replaced.
	splitAt mark

	// Guarded by ledger.mu.
	received map[*source]*receipts // has the sources whose messages must arrive
	next     int64                 // for a stream, the offset after the last that was received
	count    int
	early    bool // its queue may deliver a message that a crash then undoes
	excused  int  // messages whose removal the broker has reported
}

type receipts struct {
	seen    []bool        // by number
	highest [keyCount]int // of the messages whose order counts; by key if the sink is perKey
	late    map[int]int   // numbers that arrived after a higher one, with that number
	latest  [keyCount]int // the last number of each key, plus 1

	// undone has the numbers whose delivery a restore may have undone. The queue may deliver them
	// once more as new.
	undone map[int]bool
}

// mark is the number of messages that each source had sent at some time.
type mark map[*source]int

func newLedger(cycle int) *ledger {
	return &ledger{cycle: cycle, sources: map[string]*source{}, offsets: map[position]message{}}
}

func (l *ledger) newSource(name string, transactional bool) *source {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.sources[name] = &source{ledger: l, name: name, transactional: transactional}
	return l.sources[name]
}

func (l *ledger) newSink(name string, c contract, sources ...*source) *sink {
	l.mu.Lock()
	defer l.mu.Unlock()
	s := &sink{ledger: l, name: name, contract: c, received: map[*source]*receipts{}}
	for _, from := range sources {
		s.received[from] = &receipts{late: map[int]int{}}
	}
	l.sinks = append(l.sinks, s)
	return s
}

// fork returns a sink for a copy of a queue, which lacks the messages that s has received.
func (s *sink) fork(name string) *sink {
	forked := s.ledger.newSink(name, s.contract)
	s.ledger.mu.Lock()
	defer s.ledger.mu.Unlock()
	for from, r := range s.received {
		forked.received[from] = &receipts{seen: slices.Clone(r.seen), highest: r.highest, late: map[int]int{}}
	}
	return forked
}

// allowEarly precedes the start of early delivery in the sink's queue.
func (s *sink) allowEarly() {
	s.ledger.mu.Lock()
	defer s.ledger.mu.Unlock()
	s.early = true
}

// allowAnyOrder precedes an action that puts messages behind later ones.
func (s *sink) allowAnyOrder() {
	s.ledger.mu.Lock()
	defer s.ledger.mu.Unlock()
	s.contract = anyOrder
}

// excuse allows the loss of more messages, of any numbers.
func (s *sink) excuse(messages int) {
	s.ledger.mu.Lock()
	defer s.ledger.mu.Unlock()
	s.excused += messages
}

// violate records a broken promise that the caller has found.
func (l *ledger) violate(format string, args ...any) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.violateLocked(format, args...)
}

func (l *ledger) violateLocked(format string, args ...any) {
	if len(l.violations) < maxViolations {
		l.violations = append(l.violations, fmt.Errorf(format, args...))
	}
}

// connect starts a new connection of the publisher.
func (s *source) connect() {
	s.ledger.mu.Lock()
	defer s.ledger.mu.Unlock()
	s.connections++
}

// batch returns the next messages. The caller sends them in order.
func (s *source) batch() (batch []message) {
	s.ledger.mu.Lock()
	defer s.ledger.mu.Unlock()
	for range batchSize {
		batch = append(batch, message{s, len(s.fates)})
		s.fates = append(s.fates, fate{connection: s.connections, sentAt: s.ledger.clock})
	}
	return batch
}

// take returns at least count next messages.
func (s *source) take(count int) (messages []message) {
	for len(messages) < count {
		messages = append(messages, s.batch()...)
	}
	return messages
}

// confirm records that the broker has taken responsibility for the messages.
func confirm(messages ...message) {
	for _, m := range messages {
		m.source.ledger.mu.Lock()
		m.source.fates[m.number].confirmed = true
		m.source.ledger.clock++
		m.source.fates[m.number].confirmedAt = m.source.ledger.clock
		m.source.confirms++
		m.source.ledger.mu.Unlock()
	}
}

// confirmed returns the number of confirmed messages.
func confirmed(sources ...*source) (count int) {
	for _, s := range sources {
		s.ledger.mu.Lock()
		count += s.confirms
		s.ledger.mu.Unlock()
	}
	return count
}

func (m message) String() string { return fmt.Sprint(m.source.name, " ", m.number) }

// body has between 20 bytes and 2 KB, all of which follow from the message's identity.
func (m message) body() []byte {
	return bytes.Repeat(fmt.Appendf(nil, "%d %s %d ", m.source.ledger.cycle, m.source.name, m.number), 1+m.number%67)
}

func (m message) key() int { return m.number % keyCount }

// rolledBack reports whether the publisher must roll back the message's transaction.
func (m message) rolledBack() bool {
	return m.source.transactional && m.number/batchSize%abortEvery == abortEvery-1
}

// deliver records a delivery from a queue.
func (s *sink) deliver(body []byte, redelivered bool) {
	s.ledger.mu.Lock()
	defer s.ledger.mu.Unlock()
	if m, ok := s.identify(body); ok {
		s.receive(m, redelivered)
	}
}

// read records the message at an offset of a stream. A reader may return to an earlier offset.
func (s *sink) read(stream string, offset int64, body []byte) {
	l := s.ledger
	l.mu.Lock()
	defer l.mu.Unlock()
	m, ok := s.identify(body)
	if !ok {
		return
	}
	at := position{stream, offset}
	if before, ok := l.offsets[at]; ok && before != m && (s.shares(before) || s.shares(m)) {
		l.violateLocked("offset reused: %s found %v at offset %d, which had %v", s.name, m, offset, before)
	}
	if s.shares(m) {
		l.offsets[at] = m
	}
	if offset >= s.next {
		s.next = offset + 1
		s.receive(m, false)
	}
}

// shares reports whether a message belongs to the common history of the sink's broker and the cluster.
func (s *sink) shares(m message) bool {
	return s.splitAt == nil || m.number < s.splitAt[m.source]
}

// resume returns the offset at which the reader of a stream continues. It lies before the last
// messages, because those are the ones that a fault endangers.
func (s *sink) resume() int64 {
	s.ledger.mu.Lock()
	defer s.ledger.mu.Unlock()
	return max(s.next-200, 0)
}

// identify returns the message with this body, if it may arrive here.
func (s *sink) identify(body []byte) (m message, ok bool) {
	var cycle int
	var name string
	fmt.Sscan(string(body[:min(len(body), 64)]), &cycle, &name, &m.number)
	m.source = s.ledger.sources[name]
	switch {
	case s.contract == denied:
		s.ledger.violateLocked("access: %s received %.60q", s.name, body)
	case s.received[m.source] == nil || m.number < 0 || m.number >= len(m.source.fates) || !bytes.Equal(body, m.body()):
		s.ledger.violateLocked("invented message: %s received %d bytes, %.60q", s.name, len(body), body)
	case m.rolledBack():
		s.ledger.violateLocked("atomicity: %s received %v, which was rolled back", s.name, m)
	default:
		return m, true
	}
	return m, false
}

func (s *sink) receive(m message, redelivered bool) {
	r := s.received[m.source]
	r.seen = append(r.seen, make([]bool, max(m.number+1-len(r.seen), 0))...)
	duplicate := r.seen[m.number] && !r.undone[m.number]
	delete(r.undone, m.number)
	r.seen[m.number] = true
	r.latest[m.key()] = m.number + 1
	s.count++
	stored := !s.early || m.source.transactional
	if !s.downstream && stored {
		m.source.fates[m.number].survived()
	}

	// The broker stores a transaction as a whole. Outside of one, a stream can commit a message just
	// before the queues do.
	switch fates := m.source.fates; {
	case !s.shares(m) || !stored:
	case s.downstream && fates[m.number].rewound != nil: // proves nothing about the restored cluster
	case m.source.transactional:
		for i := range batchSize {
			fates[m.number/batchSize*batchSize+i].committed = true
		}
	case s.contract == exactlyOnce:
		fates[m.number].streamed = true
	default:
		fates[m.number].committed = true
	}

	highest := &r.highest[0]
	if s.perKey {
		highest = &r.highest[m.key()]
	}
	switch {
	case s.contract == anyOrder || s.contract == latestValue:
	case s.contract == flagged && redelivered:
	case duplicate && (s.contract == firstInOrder || s.forwarded):
	case duplicate:
		s.ledger.violateLocked("duplicate: %s received %v again, not as a redelivery", s.name, m)
	case m.number < *highest:
		r.late[m.number] = *highest
	default:
		*highest = m.number
	}
}

// mark returns the position of each source after its last confirmed message. The messages before it
// have an outcome, or belong to a connection that has ended.
func (l *ledger) mark() mark {
	l.mu.Lock()
	defer l.mu.Unlock()
	result := mark{}
	for _, s := range l.sources {
		end := len(s.fates)
		for end > 0 && !s.fates[end-1].confirmed {
			end--
		}
		result[s] = end
	}
	return result
}

// missing returns an error if the sink lacks a message from before the mark. A nil mark means all.
func (s *sink) missing(before mark) error {
	s.ledger.mu.Lock()
	defer s.ledger.mu.Unlock()
	var errs []error
	for from, r := range s.received {
		fates := from.fates
		if before != nil {
			fates = fates[:before[from]]
		}
		var lacking []int
		for number, f := range fates {
			present := number < len(r.seen) && r.seen[number]
			if s.contract == latestValue {
				present = r.latest[number%keyCount] > number
			}
			required := f.promised() || f.committed || f.streamed && s.contract == exactlyOnce
			if required && !present {
				lacking = append(lacking, number)
			}
		}
		if len(lacking) <= s.excused {
			continue
		}
		kind, reason := "loss", "confirmed"
		if !fates[lacking[0]].promised() {
			kind, reason = "atomicity", "delivered in part or elsewhere"
		}
		errs = append(errs, fmt.Errorf("%s: %s lacks %d of %d messages of %s, from %d to %d; the first was %s",
			kind, s.name, len(lacking), len(fates), from.name, lacking[0], lacking[len(lacking)-1], reason))
	}
	return errors.Join(errs...)
}

// err returns the violations so far. Loss is not among them, because a message can still be on its
// way; see missing.
func (l *ledger) err() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, s := range l.sinks {
		for from, r := range s.received {
			for number, overtaker := range r.late {
				// An unconfirmed message of a failed connection can arrive after those of the next.
				// A deposed leader can deliver a message early, ahead of those that the new one has.
				f, ahead := from.fates[number], from.fates[overtaker]
				if f.confirmed && (ahead.confirmed || !s.early) || f.connection == ahead.connection {
					l.violateLocked("order: %s received %v after %d", s.name, message{from, number}, overtaker)
					delete(r.late, number)
				}
			}
		}
	}
	return errors.Join(l.violations...)
}

// totals returns the numbers of confirmed and of received messages.
func (l *ledger) totals() (confirms, deliveries int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, s := range l.sources {
		confirms += s.confirms
	}
	for _, s := range l.sinks {
		deliveries += s.count
	}
	return confirms, deliveries
}
