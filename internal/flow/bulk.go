package flow

// While the journal's backlog is above its target, bulk publishers take turns at the gate. Each commit
// resumes only as many as fit, because all of them together could add far more than the target.

// commitShare is what an account has stored since the latest commit.
type commitShare struct {
	committed uint64 // the journal's position
	bytes     int64
}

// Stored records n bytes for the journal, whose commit position is committed. It reports whether the
// client is a bulk publisher, which stores more than a small amount between two commits.
func (a *Account) Stored(n int64, committed uint64) (bulk bool) {
	if a.share.committed != committed {
		a.share = commitShare{committed: committed}
	}
	a.share.bytes += n
	return a.share.bytes >= smallAmount
}

// WaitInTurn is Wait for a bulk publisher that has just stored n bytes. Its next turn probably stores
// as much.
func (a *Account) WaitInTurn(n int64) {
	a.turnBytes.Store(max(n, smallAmount))
	a.Wait(Journal)
}

// BacklogState describes the journal for Budget.OpenGateInTurn.
type BacklogState struct {
	Pending, Target int64
	Committed       uint64
}

// roomFor returns the bytes for which bulk publishers may resume. b.mu must be held.
func (b *Budget) roomFor(s BacklogState) int64 {
	room := s.Target - s.Pending
	if s.Committed != b.committed {
		b.committed = s.Committed
		room = max(room, 1) // small publishers and background writers must not starve the waiters
	}
	return room
}
