package broker

import "github.com/firemq/firemq/broker/internal/trash"

func (tr *Trash) objectCandidates() []trash.Candidate { return nil }

func (tr *Trash) withObjects(_ *Conn, _ TrashFilter, entries []TrashEntry) []TrashEntry {
	return entries
}

func (tr *Trash) restoreObjects(*Conn, TrashFilter, *Transfer, *TrashRestored) (done bool, e *Error) {
	return false, nil
}

func (tr *Trash) releaseObjects(*Conn, TrashFilter) {}

func (tr *Trash) emptyObjects(_ *Conn, _ TrashFilter, dryRun bool) []Effect { return nil }

func (tr *Trash) browseObject(*Conn, TrashFilter, *Browse, func(*Browsed, TrashLabel, int64) bool) (page Page, found bool, e *Error) {
	return page, false, nil
}

// RestoreVHost restores a deleted vhost.
func (tr *Trash) RestoreVHost(name string, id uint64, r *Review) (TrashRestored, *Error) {
	return TrashRestored{}, refuse(NotFound, "the trash has no vhost '%s'", name)
}

// EmptyVHost permanently removes a deleted vhost.
func (tr *Trash) EmptyVHost(name string, id uint64, r *Review) (messages int, e *Error) {
	return 0, refuse(NotFound, "the trash has no vhost '%s'", name)
}
