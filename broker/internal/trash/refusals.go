package trash

// refusalWindow is the time in ms that one row of refused messages covers at most, as an entry does.
const refusalWindow = 600_000

// refusal is what the refused messages of one row have in common.
type refusal struct {
	source Key // without an ID
	reason Reason
	weight Weight
}

func (r *Row) refusal() refusal { return refusal{KeyOf(0, r.Source()), r.Reason, r.Weight} }

// Refuse counts a message that was removed at that time in Unix ms, and that the trash cannot accept
// because free disk space is low. An automatic removal has no ID yet. It gets one, because a restore
// by time would otherwise look complete.
func (a *Account) Refuse(blank *Row, at int64) {
	a.Count(LowDisk, 1)
	if blank.ID == 0 {
		blank.ID = a.refusalID(blank.refusal(), at)
	}
	a.Ledger.Add(blank, Loss{Why: LowDisk, Messages: 1, First: at, Last: at, At: at})
}

// refusalID returns the ID of a recent row for such messages, or a new one.
func (a *Account) refusalID(kind refusal, at int64) uint64 {
	l := &a.Ledger
	l.mu.Lock()
	defer l.mu.Unlock()
	key := kind.source
	key.ID = l.refusals[kind]
	if r := l.rows[key]; key.ID != 0 && r != nil && !r.Sealed() && at-r.First < refusalWindow {
		return key.ID
	}
	if l.refusals == nil {
		l.refusals = map[refusal]uint64{}
	}
	l.refusals[kind] = a.NewID()
	return l.refusals[kind]
}
