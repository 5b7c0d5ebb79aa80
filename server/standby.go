package server

import (
	"bytes"
	"sync"
	"sync/atomic"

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

// standbyUsers tracks which users the standby broker has.
type standbyUsers struct {
	mu         sync.Mutex
	file       uint64      // the ID of the last definitions file that was read; guarded by mu
	replicated atomic.Bool // the default user has been replaced
}

// provisional implements mgmt.Options.Provisional.
func (m *member) provisional() bool {
	if !m.users.replicated.Load() {
		m.syncStandby() // a node that has just joined must not refuse requests until the next poll
	}
	return !m.users.replicated.Load()
}

// syncStandby copies users and global parameters to the standby broker if they have changed.
func (m *member) syncStandby() {
	m.users.mu.Lock()
	defer m.users.mu.Unlock()
	f, ok := m.definitions()
	var document bytes.Buffer
	if !ok || f.ID == m.users.file || f.Amendments > 0 || m.Store().Send(f, 0, &document) != nil { // the node logs and repairs damage
		return
	}
	m.users.file = f.ID
	snapshot, err := definitions.Decode(document.Bytes())
	if err != nil {
		m.s.log.Error("cannot load the replicated users; this node keeps the previous ones", "error", err)
		return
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
	m.users.replicated.Store(true)
}
