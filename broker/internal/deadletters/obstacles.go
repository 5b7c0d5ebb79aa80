package deadletters

// maxKeys bounds the routing keys that are remembered for unroutable letters. Another key is judged
// by the first one.
const maxKeys = 1024

// Obstacles records what the retained letters of a queue wait for. A later letter is retained too
// if it would overtake one of them in a target. Letters for other targets pass.
//
// A retried letter is compared with those that have failed in the same retry, and a new one with
// all.
//
// If letters fail at the head of a long list, only rare laps reach those behind them. Only the head
// then counts, because a brief overflow of another target would stop that target until the next lap.
type Obstacles struct {
	all, retry obstacleSet
	retrying   bool
	stuck      bool // all has only the obstacles of the head
}

type obstacleSet struct {
	unknown  bool            // the targets of a letter are unknown
	targets  map[string]bool // by name, so that a new declaration keeps the order
	keys     map[string]bool // of unroutable letters
	firstKey string
}

func (s *obstacleSet) empty() bool { return !s.unknown && len(s.targets) == 0 && len(s.keys) == 0 }

func (o *Obstacles) current() *obstacleSet {
	if o.retrying {
		return &o.retry
	}
	return &o.all
}

func (o *Obstacles) note(add func(*obstacleSet)) {
	if !o.stuck {
		add(&o.all)
	}
	if o.retrying {
		add(&o.retry)
	}
}

// NoteUnknown records a letter that every later one must wait for, such as one that cannot be read.
func (o *Obstacles) NoteUnknown() {
	o.all.unknown = true // even behind a stuck batch, so that a full disk keeps the order
	o.retry.unknown = o.retrying
}

// NoteTarget records a target of a retained letter.
func (o *Obstacles) NoteTarget(name string) {
	o.note(func(s *obstacleSet) { s.addTarget(name) })
}

// NoteUnroutable records a retained letter whose routing key reaches no queue.
func (o *Obstacles) NoteUnroutable(key string) {
	o.note(func(s *obstacleSet) { s.addKey(key) })
}

// Clear is called when the queue retains nothing.
func (o *Obstacles) Clear() {
	if !o.all.empty() {
		o.all = obstacleSet{}
	}
	o.stuck = false
}

// Any reports whether the next letter may have to wait.
func (o *Obstacles) Any() bool { return !o.current().empty() }

// BlocksAll reports whether the next letter must wait, whatever its targets.
func (o *Obstacles) BlocksAll() bool { return o.current().unknown }

// BlocksTarget reports whether an older letter waits for the queue.
func (o *Obstacles) BlocksTarget(name string) bool { return o.current().targets[name] }

// UnroutableKey returns the key of an older, unroutable letter, if possible the given one. The next
// letter must wait if that key now reaches one of its own targets.
func (o *Obstacles) UnroutableKey(key string) (older string, found bool) {
	s := o.current()
	if s.keys[key] {
		return key, true
	}
	return s.firstKey, len(s.keys) > 0
}

func (o *Obstacles) beginRetry() { o.retrying = true }

// retryResult is what a retry has found.
type retryResult uint8

const (
	partial  retryResult = iota // it says nothing about the other letters
	complete                    // it has tried all letters
	lapped                      // likewise, in several batches
	stuck                       // letters have failed at the head of a long list
)

func (o *Obstacles) endRetry(result retryResult) {
	switch {
	case result == lapped && o.stuck: // the next ordinary retry shows whether the head has moved
	case result != partial:
		o.all = o.retry
		o.stuck = result == stuck
	case o.stuck: // notes have been skipped
		o.stuck = false
		o.all.add(&o.retry)
	}
	o.retry = obstacleSet{}
	o.retrying = false
}

func (s *obstacleSet) add(other *obstacleSet) {
	s.unknown = s.unknown || other.unknown
	for name := range other.targets {
		s.addTarget(name)
	}
	for key := range other.keys {
		s.addKey(key)
	}
}

func (s *obstacleSet) addTarget(name string) {
	if s.targets == nil {
		s.targets = map[string]bool{}
	}
	s.targets[name] = true
}

func (s *obstacleSet) addKey(key string) {
	if s.keys == nil {
		s.keys = map[string]bool{}
		s.firstKey = key
	}
	if len(s.keys) < maxKeys {
		s.keys[key] = true
	}
}
