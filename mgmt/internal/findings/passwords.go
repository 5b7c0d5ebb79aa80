package findings

import (
	"sync"

	"github.com/firemq/firemq/broker/auth"
	"github.com/firemq/firemq/internal/private"
	"github.com/firemq/firemq/mgmt/api"
)

// defaultPassword also goes to a default user with another name, unless --default-pass is set.
const defaultPassword = "guest"

// PasswordCache keeps the users that have the default password. The search takes a hash for each
// user, and the UI requests a report every few seconds.
type PasswordCache struct {
	mu      sync.Mutex
	checked bool   // guarded by mu, like the rest
	epoch   uint64 // of the store at the last search
	names   []string
}

func (c *PasswordCache) search(store *auth.Store) []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	epoch := store.Epoch()
	if c.checked && c.epoch == epoch {
		return c.names
	}
	c.checked, c.epoch, c.names = true, epoch, nil
	for _, u := range store.Users() {
		if _, err := store.Authenticate(u.Name, defaultPassword); err == nil {
			c.names = append(c.names, u.Name)
		}
	}
	return c.names
}

// defaultPasswords reveals a login, so it is only for administrators and has no metric.
func (d *doctor) defaultPasswords() {
	if !d.administrator || !d.Reachable {
		return
	}
	for _, name := range d.Passwords.search(d.Broker.Users()) {
		if !private.Of(d.Broker).AcceptsRemotePassword(name) {
			continue
		}
		d.find(api.Finding{
			Code: "default-password", Kind: "user", Name: name,
			Summary: "Remote clients can log in as this user with the default password.",
			Cause:   "The user has the default password, and is not restricted to loopback connections.",
			Action:  `Run "%s", delete the user, or add it to --loopback-users.`,
		}, changePassword.of(name).needs("PASSWORD"))
	}
}
