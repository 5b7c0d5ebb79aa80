package catalog

import (
	"errors"

	"github.com/firemq/firemq/broker/auth"
)

// UserDefs are the users and permissions of a Snapshot.
type UserDefs struct {
	Users       []auth.User
	Permissions []auth.Permission
	Topics      []auth.TopicPermission
	Reviewed    []auth.Grant // see auth.Store.ReviewedGrants
}

// ExportUsers copies the contents of a user store.
func ExportUsers(users *auth.Store) UserDefs {
	var d UserDefs
	for _, u := range users.Users() {
		d.Users = append(d.Users, *u)
	}
	d.Permissions = users.Permissions()
	d.Topics = users.TopicPermissions()
	d.Reviewed = users.ReviewedGrants()
	return d
}

// ImportUsers adds definitions to a user store. It continues after an invalid entry, and returns
// all errors.
func ImportUsers(users *auth.Store, d *UserDefs) error {
	var errs []error
	for _, u := range d.Users {
		_, err := users.PutUser(u)
		errs = append(errs, err)
	}
	reviewed := make(map[auth.Grant]bool, len(d.Reviewed))
	for _, g := range d.Reviewed {
		reviewed[g] = true
	}
	for _, p := range d.Permissions {
		errs = append(errs, users.RestorePermissions(p, reviewed[auth.Grant{User: p.User, VHost: p.VHost}]))
	}
	for _, p := range d.Topics {
		_, err := users.SetTopicPermission(p)
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

// UserChange is a user with its permissions.
type UserChange struct {
	auth.User
	Permissions []auth.Permission      `json:",omitempty"`
	Topics      []auth.TopicPermission `json:",omitempty"`
	Reviewed    []auth.Grant           `json:",omitempty"`
}

// UserChanges returns the current state of the named users. A deleted user maps to nil.
func UserChanges(users *auth.Store, names []string) map[string]*UserChange {
	changed := make(map[string]*UserChange, len(names))
	for _, name := range names {
		changed[name] = nil
		if u, ok := users.User(name); ok {
			changed[name] = &UserChange{User: *u}
		}
	}
	for _, p := range users.Permissions() {
		if u := changed[p.User]; u != nil {
			u.Permissions = append(u.Permissions, p)
		}
	}
	for _, g := range users.ReviewedGrants() {
		if u := changed[g.User]; u != nil {
			u.Reviewed = append(u.Reviewed, g)
		}
	}
	for _, p := range users.TopicPermissions() {
		if u := changed[p.User]; u != nil {
			u.Topics = append(u.Topics, p)
		}
	}
	return changed
}

// Defs returns the change as input for ImportUsers.
func (u *UserChange) Defs() *UserDefs {
	return &UserDefs{[]auth.User{u.User}, u.Permissions, u.Topics, u.Reviewed}
}

// GrantsIn copies the permissions of one vhost.
func GrantsIn(users *auth.Store, vhost string) Grants {
	all := Grants{users.Permissions(), users.TopicPermissions(), users.ReviewedGrants()}
	return all.filter(func(_, in string) bool { return in == vhost })
}

// Restore gives the permissions back to the users that exist.
func (g *Grants) Restore(users *auth.Store) error {
	left := g.filter(func(user, _ string) bool {
		_, exists := users.User(user)
		return exists
	})
	return ImportUsers(users, &UserDefs{Permissions: left.Permissions, Topics: left.TopicPermissions, Reviewed: left.Reviewed})
}

func (g *Grants) filter(keep func(user, vhost string) bool) (kept Grants) {
	for _, p := range g.Permissions {
		if keep(p.User, p.VHost) {
			kept.Permissions = append(kept.Permissions, p)
		}
	}
	for _, p := range g.TopicPermissions {
		if keep(p.User, p.VHost) {
			kept.TopicPermissions = append(kept.TopicPermissions, p)
		}
	}
	for _, p := range g.Reviewed {
		if keep(p.User, p.VHost) {
			kept.Reviewed = append(kept.Reviewed, p)
		}
	}
	return kept
}
