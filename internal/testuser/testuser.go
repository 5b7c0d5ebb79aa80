// Package testuser creates the default user in the brokers of tests.
package testuser

import (
	"sync"

	"github.com/firemq/firemq/broker/auth"
)

// Broker is a *broker.Broker, whose own tests import this package.
type Broker interface {
	Users() *auth.Store
	UsersChanged(names ...string)
	VHosts() []string
}

// guest is shared, because deriving SCRAM credentials takes longer than the rest of most tests.
var guest = sync.OnceValue(func() auth.User {
	user := auth.User{Name: "guest", Tags: []string{"administrator"}}
	user.SetPassword("guest")
	return user
})

// AddGuest has the effect of AddFirstUser("guest", "guest").
func AddGuest(b Broker) error {
	user := guest()
	if _, exists := b.Users().User(user.Name); exists {
		return auth.ErrUserExists
	}
	if _, err := b.Users().PutUser(user); err != nil {
		return err
	}
	for _, vhost := range b.VHosts() {
		all := auth.Permission{User: user.Name, VHost: vhost, Configure: ".*", Write: ".*", Read: ".*"}
		if _, err := b.Users().SetPermissions(all); err != nil {
			return err
		}
	}
	b.UsersChanged(user.Name)
	return nil
}
