package trash

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"sync"

	"github.com/firemq/firemq/broker/internal/inventory"
)

// Row says what has left an entry before its time. The definitions store rows in this form.
type Row struct {
	ID     uint64         `json:"id"`
	Kind   inventory.Kind `json:"kind,omitempty"`
	VHost  string         `json:"vhost"`
	Name   string         `json:"name,omitempty"`
	Reason Reason         `json:"reason,omitempty"`
	Weight Weight         `json:"weight,omitempty"`
	Until  int64          `json:"until"` // Unix ms at which the entry would expire, and the row with it

	Lost       [Causes]int `json:"lost,omitzero"`        // messages
	Definition Cause       `json:"definition,omitempty"` // why a deleted object itself is gone; otherwise 0
	First      int64       `json:"first,omitempty"`      // Unix ms at which the lost messages were removed
	Last       int64       `json:"last,omitempty"`
	At         int64       `json:"at,omitempty"` // Unix ms of the last loss

	// Begun means that a restore has selected the entry, so that its absence alone is no loss.
	Begun bool `json:"begun,omitempty"`
	// AtLeast means that a crash may have interrupted the counting.
	AtLeast bool `json:"at_least,omitempty"`
	// Within is the ID of the deletion of its vhost, or Permanent. It hides the row from other vhosts of that name.
	Within uint64 `json:"within,omitempty"`
	// Seen means that a restore has reported the loss, or that an operator has emptied the entry.
	Seen bool `json:"seen,omitempty"`
	// Summary stands for the dropped rows of requested removals in the vhost, with IDs from From to ID.
	Summary bool   `json:"summary,omitempty"`
	From    uint64 `json:"from,omitempty"`
}

// Permanent is Row.Within after a deletion that has bypassed the trash.
const Permanent = math.MaxInt64

// Sealed reports whether the row's vhost is deleted.
func (r *Row) Sealed() bool { return r.Within != 0 }

// Weight says how much a loss matters. The definitions store these numbers.
type Weight uint8

// The weights.
const (
	Expected  Weight = iota // routine drops and acknowledged messages, which have bounds of their own
	Automatic               // other removals that no user has asked for
	Trivial                 // a small, short-lived queue that a user has deleted, such as a reply queue
	Wanted                  // any other purge or deletion
)

// Weight returns that of the entry's losses.
func (l *Label) Weight() Weight {
	switch {
	case l.bounded(), l.Reason == Acknowledged:
		return Expected
	case l.Reason == Purged, l.Reason == Deleted && (l.Rank == Requested || l.By != ""):
		return Wanted
	}
	return Automatic
}

// Source names the queue, stream, topic, exchange or vhost.
func (r *Row) Source() inventory.Object {
	return inventory.Object{Kind: r.Kind, VHost: r.VHost, Name: r.Name}
}

// Messages returns the number of lost messages.
func (r *Row) Messages() (n int) {
	for _, lost := range r.Lost {
		n += lost
	}
	return n
}

// Evicted omits the messages that were emptied or have expired.
func (r *Row) Evicted() int { return r.Messages() - r.Lost[Emptied] - r.Lost[TimedOut] }

// HasLoss reports whether a restore of the entry is incomplete.
func (r *Row) HasLoss() bool { return r.Messages() > 0 || r.Definition != 0 || r.AtLeast || r.Summary }

// Early reports whether a bound has evicted a part of a purge or a deletion that an operator may want back.
func (r *Row) Early() bool {
	evicted := r.Evicted() > 0 || r.Definition > TimedOut
	byCount := r.Evicted() == r.Lost[MemoryBound] && (r.Definition == 0 || r.Definition == MemoryBound)
	return evicted && (r.Weight == Wanted || r.Weight == Trivial && !byCount)
}

// Key identifies an entry.
type Key struct {
	ID          uint64
	VHost, Name string
	Held        bool
}

// KeyOf returns the key of a source's entry.
func KeyOf(id uint64, source inventory.Object) Key {
	return Key{ID: id, VHost: source.VHost, Name: source.Name, Held: source.Kind == inventory.Exchange}
}

func (r *Row) key() Key {
	if r.Summary {
		return Key{VHost: r.VHost}
	}
	return KeyOf(r.ID, r.Source())
}

// Notes are the stored form of a Ledger, or of its changes.
type Notes struct {
	LastID uint64 `json:"last_id,omitempty"` // the highest that an entry has had
	Rows   []Row  `json:"rows,omitempty"`
}

// MaxRows bounds the rows of entries that are gone, because each save of the definitions encodes them.
const MaxRows = 4096

// Ledger remembers the losses of the trash, so that a restore can say what is missing. It is safe for
// concurrent use, and its lock is a leaf. The zero value is empty.
//
// A caller brackets a removal with Open and Close, and stores TakeChanges between Open and the removal.
// A crash can then leave a count too low, but never makes an incomplete entry look complete.
type Ledger struct {
	mu      sync.Mutex
	rows    map[Key]*row
	changed map[Key]struct{} // since TakeChanges
	urgent  bool             // a changed row is not Expected, or has its first loss
	lastID  uint64
	takenID uint64 // lastID at TakeChanges
	pruneAt int    // the number of rows from which Crowded is true, if that exceeds MaxRows

	// Calls of Add for rows whose stored version has no loss: all, those at TakeChanges, and at Stored.
	firstLosses, firstTaken, firstStored uint64

	refusals map[refusal]uint64 // the ID of the latest row; see Account.Refuse
}

type row struct {
	Row
	open    int  // removals in progress
	logged  bool // see TakeChanges
	counted bool // a stored version has lost messages
}

func (r *row) stored() Row {
	stored := r.Row
	stored.AtLeast = r.AtLeast || r.open > 0
	return stored
}

// Used notes the ID of a new entry.
func (l *Ledger) Used(id uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.lastID = max(l.lastID, id)
}

// touch returns the row of an entry, and notes that it changes. It starts as a copy of blank.
func (l *Ledger) touch(blank *Row) *row {
	if l.rows == nil {
		l.rows = map[Key]*row{}
	}
	key := blank.key()
	r := l.rows[key]
	if r == nil {
		r = &row{Row: *blank}
		l.rows[key] = r
	}
	r.Until = max(r.Until, blank.Until)
	l.lastID = max(l.lastID, blank.ID)
	l.mark(r)
	return r
}

func (l *Ledger) mark(r *row) {
	if l.changed == nil {
		l.changed = map[Key]struct{}{}
	}
	l.changed[r.key()] = struct{}{}
	l.urgent = l.urgent || r.Weight != Expected
}

// Loss is some messages of one entry, or its object.
type Loss struct {
	Why         Cause
	Messages    int
	Definition  bool
	First, Last int64 // Unix ms of their removal
	At          int64 // Unix ms
}

// Add counts a loss in the row that blank describes. An expiry needs no row of its own, because the
// absence of both an entry and its row already makes a restore fail.
func (l *Ledger) Add(blank *Row, loss Loss) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if loss.Why == Restored || loss.Why == TimedOut && l.rows[blank.key()] == nil {
		return
	}
	r := l.touch(blank)
	if !r.counted {
		l.urgent = true
		l.firstLosses++
	}
	r.Lost[loss.Why] += loss.Messages
	if loss.Definition {
		r.Definition = loss.Why
	}
	r.First = min(cmp.Or(r.First, loss.First), loss.First)
	r.Last = max(r.Last, loss.Last)
	r.At = loss.At
	r.Seen = loss.Why == Emptied
}

// Begin notes that a restore of the entry begins. It reports whether that is news.
func (l *Ledger) Begin(blank *Row) (added bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	r := l.rows[blank.key()]
	added = r == nil || !r.Begun
	if added {
		l.touch(blank).Begun = true
	}
	return added
}

// ShowsLoss reports whether the stored row of an entry already has lost messages.
func (l *Ledger) ShowsLoss(blank *Row) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	r := l.rows[blank.key()]
	return r != nil && r.counted
}

// Open precedes a removal from the entry. It returns false if another removal has opened the row.
func (l *Ledger) Open(blank *Row) (first bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	r := l.touch(blank)
	r.open++
	return r.open == 1
}

// Close follows the removal.
func (l *Ledger) Close(blank *Row) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.touch(blank).open--
}

// MarkSeen sets Seen in those of the rows that are Early. It reports whether that is a change.
func (l *Ledger) MarkSeen(rows []Row) (changed bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for i := range rows {
		if r := l.rows[rows[i].key()]; r != nil && r.Early() && !r.Seen {
			r.Seen = true
			l.mark(r)
			changed = true
		}
	}
	return changed
}

// Seal sets Within in the rows of a vhost that lack it.
func (l *Ledger) Seal(vhost string, deletion uint64) { l.move(vhost, 0, deletion) }

// Unseal reverses Seal.
func (l *Ledger) Unseal(vhost string, deletion uint64) { l.move(vhost, deletion, 0) }

func (l *Ledger) move(vhost string, from, to uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, r := range l.rows {
		if r.VHost == vhost && r.Within == from {
			r.Within = to
			l.mark(r)
		}
	}
}

// Summary returns the row that stands for the dropped rows of a vhost.
func (l *Ledger) Summary(vhost string) (_ Row, found bool) { return l.Get(Key{VHost: vhost}) }

// Get returns the row of an entry.
func (l *Ledger) Get(key Key) (_ Row, found bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	r := l.rows[key]
	if r == nil {
		return Row{}, false
	}
	return r.stored(), true
}

// List returns the matching rows, oldest first. match must not use the ledger.
func (l *Ledger) List(match func(*Row) bool) (rows []Row) {
	l.mu.Lock()
	for _, r := range l.rows {
		if match(&r.Row) {
			rows = append(rows, r.stored())
		}
	}
	l.mu.Unlock()
	sortRows(rows)
	return rows
}

func sortRows(rows []Row) {
	slices.SortFunc(rows, func(a, b Row) int {
		return cmp.Or(cmp.Compare(a.ID, b.ID), cmp.Compare(a.VHost, b.VHost), cmp.Compare(a.Name, b.Name), cmp.Compare(a.Kind, b.Kind))
	})
}

// Urgent reports whether the changes should be stored at once. The others can wait, because they
// happen all the time.
func (l *Ledger) Urgent() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.urgent
}

// HidesLoss reports whether an entry has lost messages, but would look complete after a crash.
func (l *Ledger) HidesLoss() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.firstStored != l.firstLosses
}

// Stored notes that the result of the last TakeChanges is appended to the journal.
func (l *Ledger) Stored() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.firstStored = l.firstTaken
}

// TakeChanges returns nil if nothing has changed since the last call. early has the rows whose first
// Early loss is now counted.
func (l *Ledger) TakeChanges() (changes *Notes, early []Row) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.firstTaken = l.firstLosses
	if len(l.changed) == 0 && l.takenID == l.lastID {
		return nil, nil
	}
	changes = &Notes{LastID: l.lastID}
	for key := range l.changed {
		r := l.rows[key]
		changes.Rows = append(changes.Rows, r.stored())
		r.counted = r.Messages() > 0
		if r.open == 0 && r.Early() && !r.logged {
			r.logged = true
			early = append(early, r.Row)
		}
	}
	l.changed, l.urgent, l.takenID = nil, false, l.lastID
	sortRows(changes.Rows)
	sortRows(early)
	return changes, early
}

// Snapshot returns the argument of Load that rebuilds the ledger.
func (l *Ledger) Snapshot() Notes {
	rows := l.List(func(*Row) bool { return true })
	l.mu.Lock()
	defer l.mu.Unlock()
	return Notes{LastID: l.lastID, Rows: rows}
}

// Load applies stored notes during a recovery. It skips the rows that a later release has written
// with unknown values.
func (l *Ledger) Load(n *Notes) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.rows == nil {
		l.rows = map[Key]*row{}
	}
	l.lastID = max(l.lastID, n.LastID)
	l.takenID = l.lastID
	for _, r := range n.Rows {
		if r.Reason < reasons && r.Definition < Causes && r.Weight <= Wanted {
			l.rows[r.key()] = &row{Row: r, logged: r.Early(), counted: r.Messages() > 0}
		}
	}
}

// Crowded reports whether Prune is due because of the number of rows.
func (l *Ledger) Crowded() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.rows) > max(l.pruneAt, MaxRows)
}

// Prune drops the rows whose time has passed, and then others until there are fewer than MaxRows. It
// keeps each row of a live entry. The vhost with the most rows loses its least important ones first.
func (l *Ledger) Prune(now int64, live map[Key]bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	byOwner := map[string][]*row{}
	for key, r := range l.rows {
		switch {
		case live[key] || r.open > 0:
		case r.Until <= now:
			l.drop(r)
		case !r.Summary:
			owner := Owner(r.VHost, r.Sealed())
			byOwner[owner] = append(byOwner[owner], r)
		}
	}
	// Each owner gets an even part of the room that the owners with fewer rows have left.
	lists := slices.SortedFunc(maps.Values(byOwner), func(a, b []*row) int { return cmp.Compare(len(a), len(b)) })
	room := MaxRows - MaxRows/8
	for i, rows := range lists {
		keep := min(len(rows), room/(len(lists)-i))
		room -= keep
		l.keepBest(rows, keep)
	}
	l.pruneAt = len(l.rows) + MaxRows/8
}

func (l *Ledger) keepBest(rows []*row, keep int) {
	worth := func(r *row) int {
		if r.HasLoss() {
			return 2*int(r.Weight) + 1
		}
		return 2 * int(r.Weight)
	}
	slices.SortFunc(rows, func(a, b *row) int { return cmp.Or(cmp.Compare(worth(b), worth(a)), cmp.Compare(b.ID, a.ID)) })
	for _, r := range rows[keep:] {
		l.drop(r)
		if r.HasLoss() && r.Weight >= Trivial && !r.Sealed() { // a range of IDs could otherwise look complete
			summary := l.touch(&Row{VHost: r.VHost, Until: r.Until, Summary: true})
			summary.From = min(cmp.Or(summary.From, r.ID), r.ID)
			summary.ID = max(summary.ID, r.ID)
		}
	}
}

func (l *Ledger) drop(r *row) {
	delete(l.rows, r.key())
	delete(l.changed, r.key())
	if l.refusals[r.refusal()] == r.ID {
		delete(l.refusals, r.refusal())
	}
}
