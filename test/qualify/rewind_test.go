package qualify

import (
	"maps"
	"slices"
)

// savepoint is what a later restore point must contain.
type savepoint struct {
	confirmed mark
	received  map[*receipts]receipts
}

func (l *ledger) savepoint() savepoint {
	saved := savepoint{l.mark(), map[*receipts]receipts{}}
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, s := range l.sinks {
		for _, r := range s.received {
			saved.received[r] = receipts{seen: slices.Clone(r.seen), highest: r.highest}
		}
	}
	return saved
}

// rewind records that the cluster has returned to some moment after the savepoint. No client may be
// running. A later message may be gone, but if the cluster delivers it, its other copies, the rest of
// its transaction and all that was confirmed before it was sent are required again.
//
// An application writes the derived stream, so its copy of an earlier message can get a new offset.
func (l *ledger) rewind(to savepoint, derived string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	point := new(restore)
	for _, s := range l.sources {
		for i := to.confirmed[s]; i < len(s.fates); i++ {
			f := s.fates[i]
			s.fates[i] = fate{connection: f.connection, sentAt: f.sentAt, confirmedAt: f.confirmedAt, rewound: point}
		}
	}
	maps.DeleteFunc(l.offsets, func(at position, m message) bool {
		return at.stream == derived || m.number >= to.confirmed[m.source]
	})
	for _, s := range l.sinks {
		s.next = 0
		for _, r := range s.received {
			switch s.contract {
			case exactlyOnce: // the reader must find everything again
				*r = receipts{late: map[int]int{}}
			case flagged:
				saved := to.received[r]
				r.highest = saved.highest
				r.undone = map[int]bool{}
				for number, seen := range r.seen {
					if seen && (number >= len(saved.seen) || !saved.seen[number]) {
						r.undone[number] = true
					}
				}
			}
		}
	}
}

// restore has the earliest moment, by the ledger's clock, that a restored point can be from.
type restore struct{ notBefore int }

// revoked reports whether the message has a confirm that only a restore excuses.
func (f fate) revoked() bool { return !f.confirmed && f.confirmedAt > 0 }

// survived records that the cluster has the message. One without a confirm does not date the point,
// because its publisher may have repeated it.
func (f fate) survived() {
	if f.revoked() {
		f.rewound.notBefore = max(f.rewound.notBefore, f.sentAt)
	}
}

func (f fate) promised() bool {
	return f.confirmed || f.revoked() && f.confirmedAt <= f.rewound.notBefore
}
