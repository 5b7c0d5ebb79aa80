package queue

// A suspect is a retained dead letter that may have reached its delivery limit only because of its
// size. With Config.SuspectsYield, suspects have only the space that other messages leave free within
// the length limits.

// SuspectSize is the smallest body that is suspected of exceeding a limit which only the client knows,
// such as that of RabbitMQ's Java client or of a WebSocket library.
const SuspectSize = 1 << 20

// suspectCount is the part of Queue.retained that consists of suspects.
type suspectCount struct {
	n     int
	bytes int64
}

func (e *Entry) isSuspect() bool { return e.Death == uint8(DeliveryLimit)+1 && e.Size >= SuspectSize }

// count follows an entry that is retained (1) or leaves (-1).
func (s *suspectCount) count(e *Entry, by int) {
	if e.isSuspect() {
		s.n += by
		s.bytes += int64(by) * int64(e.Size)
	}
}

// HasSuspects reads only memory that every publish needs, unless dead letters are retained.
func (q *Queue) HasSuspects() bool { return q.retains && q.suspects.n > 0 }

// yielding returns the suspects that give way to other messages under cfg.
func (q *Queue) yielding(cfg *Config) suspectCount {
	if !q.retains || !cfg.SuspectsYield {
		return suspectCount{}
	}
	return q.suspects
}

// Displaces returns how many suspects must leave, at most, if the queue has the limits of cfg and n
// more messages, whose bodies have the given size together.
func (q *Queue) Displaces(cfg *Config, n int, bytes int64) int {
	suspects := q.yielding(cfg)
	if suspects.n == 0 {
		return 0
	}
	messages, excessBytes := q.excess(cfg, n+suspects.n, bytes+suspects.bytes)
	forBytes := (excessBytes + SuspectSize - 1) / SuspectSize
	return int(min(max(messages, forBytes), int64(suspects.n)))
}

// RetryDisplaced is Retry for the suspects that have lost their space. It returns their number. A
// suspect behind another dead letter waits for its turn in Retry.
func (q *Queue) RetryDisplaced(out *Effects) (n int) {
	for n < sweep && q.Displaces(&q.cfg, 0, 0) > 0 && q.retained.head().isSuspect() {
		q.Retry(1, SuspectSize, out)
		n++
	}
	return n
}

// MayRetain reports whether a dead letter has the time and the space to be retained as a suspect.
func (q *Queue) MayRetain(e *Entry, now int64) bool {
	if !q.cfg.SuspectsYield {
		return true
	}
	return !q.expired(e, now) && q.HasRoom(&q.cfg, q.suspects.n+1, q.suspects.bytes+int64(e.Size))
}
