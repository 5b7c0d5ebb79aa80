// Package denyeffects tells an operator which users and actions Deny ACLs affect outside the Kafka
// protocol. Packages guard and mgmt enforce the rules that it describes.
package denyeffects

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/firemq/firemq/broker/auth"
	"github.com/firemq/firemq/internal/acl"
	"github.com/firemq/firemq/internal/tlsnames"
)

// maxUsers bounds the names in one note.
const maxUsers = 10

// Users are the stored users, and those of an import that has not been applied yet.
type Users struct {
	Store       *auth.Store
	Imported    []auth.User
	Permissions []auth.Permission // imported
}

// denied sums up the Denies of one principal.
type denied struct {
	onTopics acl.Operations
	onOthers bool
}

// Describe returns one note for each set of refused actions. It omits users that can use only Kafka.
func Describe(vhost string, list []*acl.ACL, users Users) (notes []string) {
	principals := sumUp(list)
	if len(principals) == 0 {
		return nil
	}
	stored := users.outsideKafka(vhost)
	affected := map[string][]string{} // by the actions
	for principal, d := range principals {
		names, known := stored[key(principal)]
		if principal == acl.Wildcard {
			names = slices.Concat(slices.Collect(maps.Values(stored))...)
			everyone := "all users"
			if len(names) > 0 {
				everyone += ", including " + listUsers(names)
			}
			notes = append(notes, note(vhost, everyone, d.actions(true)))
			continue
		}
		if !known { // a certificate, a token, a backend's user or a later one
			names = []string{principal}
		}
		if len(names) > 0 {
			actions := d.actions(false)
			affected[actions] = append(affected[actions], names...)
		}
	}
	for _, actions := range slices.Sorted(maps.Keys(affected)) {
		notes = append(notes, note(vhost, listUsers(affected[actions]), actions))
	}
	return notes
}

func sumUp(list []*acl.ACL) map[string]denied {
	principals := map[string]denied{}
	for _, a := range list {
		if a.Permission != acl.Deny {
			continue
		}
		name := strings.TrimPrefix(a.Principal, acl.UserPrefix)
		d := principals[name]
		if a.Resource == acl.Topic {
			d.onTopics |= a.Operation.Set()
		} else {
			d.onOthers = true
		}
		principals[name] = d
	}
	return principals
}

// key is the same for the names that share their Denies.
func key(name string) string { return cmp.Or(tlsnames.Canonical(name), name) }

// outsideKafka has an entry for the key of every user. It lists the users that can reach the vhost
// with another protocol.
func (u Users) outsideKafka(vhost string) map[string][]string {
	all := map[string]*auth.User{}
	for _, user := range u.Store.Users() {
		all[user.Name] = user
	}
	for _, user := range u.Imported {
		all[user.Name] = &user
	}
	granted := map[string]bool{}
	for _, p := range u.Permissions {
		granted[p.User] = granted[p.User] || p.VHost == vhost
	}
	found := map[string][]string{}
	for name, user := range all {
		_, opens := u.Store.Access(name, vhost)
		reaches := opens || granted[name] || user.HasTag("administrator") || user.HasTag("monitoring")
		k := key(name)
		names := found[k]
		if reaches && !user.HasTag(auth.KafkaOnlyTag) {
			names = append(names, name)
		}
		found[k] = names
	}
	return found
}

var topicActions = []struct {
	operation acl.Operation
	text      string
}{
	{acl.Describe, "listing a denied topic's streams"},
	{acl.Read, "consuming a denied topic, its copies or the firehose"},
	{acl.Write, "publishing or adding a route that can reach a denied topic"},
	{acl.Write, "declaring or binding any queue that dead-letters to the default exchange without a routing key"},
	{acl.Create, "declaring a denied topic's streams"},
	{acl.Delete, "deleting a denied topic's streams"},
	{acl.All, "changing a denied topic's partitions"},
	{acl.All, "changing policies for streams or routes, importing definitions, downloading backups and deleting the vhost"},
}

func (d denied) actions(wildcard bool) string {
	var list []string
	for _, a := range topicActions {
		// In other protocols, every operation includes Describe.
		if d.onTopics.Has(a.operation) || d.onTopics.Has(acl.Describe) {
			list = append(list, a.text)
		}
	}
	if wildcard && len(list) > 0 {
		list[len(list)-1] = "for non-administrators, " + list[len(list)-1]
	}
	if d.onOthers {
		list = append(list, "the denied operations on groups, transactions or ACLs in the HTTP API")
	}
	return strings.Join(list, "; ")
}

func listUsers(names []string) string {
	slices.Sort(names)
	names = slices.Compact(names)
	text := "'" + strings.Join(names[:min(len(names), maxUsers)], "', '") + "'"
	if len(names) > maxUsers {
		text += fmt.Sprintf(" and %d more", len(names)-maxUsers)
	}
	return text
}

func note(vhost, users, actions string) string {
	return fmt.Sprintf("Outside Kafka, a Deny in vhost '%s' affects %s. The broker refuses: %s.", vhost, users, actions)
}
