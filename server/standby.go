package server

import (
	"bytes"

	"github.com/firemq/firemq/broker/definitions"
	"github.com/firemq/firemq/internal/cluster/replica"
)

// definitions finds this node's copy of the replicated definitions.
func (m *member) definitions() (replica.File, bool) {
	if store := m.Store(); store != nil {
		return store.Lookup("definitions.json")
	}
	return replica.File{}, false
}

// syncStandby copies users and global parameters to the standby broker, unless the definitions are
// still the file with the ID loaded. It returns the ID of the file that is loaded now.
func (m *member) syncStandby(loaded uint64) uint64 {
	f, ok := m.definitions()
	var document bytes.Buffer
	if !ok || f.ID == loaded || m.Store().Send(f, 0, &document) != nil { // the node logs and repairs damage
		return loaded
	}
	snapshot, err := definitions.Decode(document.Bytes())
	if err != nil {
		m.s.log.Error("cannot load the replicated users; this node keeps the previous ones", "error", err)
		return f.ID
	}
	b, current := m.standby.broker, map[string]bool{}
	for _, u := range snapshot.Users.Users {
		_, err := b.Users().PutUser(u)
		current[u.Name] = err == nil
	}
	for _, u := range b.Users().Users() {
		if !current[u.Name] {
			b.Users().DeleteUser(u.Name)
		}
	}
	for name, value := range snapshot.Globals {
		b.SetGlobal(name, value)
	}
	return f.ID
}
