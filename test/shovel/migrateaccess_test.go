//go:build linux

package shovel_test

import (
	"fmt"
	"net/http"
	"testing"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/test/internal/brokertest"
)

// accessCases run in this order on one source, because its users belong to no vhost.
func accessCases(t *testing.T, src *node) {
	for _, c := range []struct {
		name string
		run  func(src, dest *node)
	}{
		{"changes on the destination", destinationKeepsItsChanges},
		{"changes on the source", sourceChangesAreNamed},
		{"no history", runWithoutHistoryNamesChanges},
		{"many rules", historyHasNoSizeLimit},
		{"deleted guest", extraLoginsAreNamed},
	} {
		t.Run(c.name, func(t *testing.T) {
			own := *src
			own.t = t
			c.run(&own, startFireMQ(t, "--loopback-users", ""))
		})
	}
}

func TestMigrateNeverWidensAccessSilently(t *testing.T) {
	t.Parallel()
	accessCases(t, startFireMQ(t))
}

func TestInteropMigrateNeverWidensAccessSilently(t *testing.T) {
	accessCases(t, startRabbitMQ(t))
}

func patterns(p string) object { return object{"configure": p, "write": p, "read": p} }

func maxLength(n int) object {
	return object{"pattern": "^q$", "apply-to": "queues", "definition": object{"max-length": n}}
}

// defineAccess creates the vhosts a and b, with a rule of each kind in a.
func (n *node) defineAccess() {
	newTenant(n, "a")
	newTenant(n, "b")
	for _, user := range []string{"app", "retired"} {
		n.call("PUT", "/api/users/"+user, object{"password": "hunter2", "tags": "management,monitoring"})
		n.call("PUT", "/api/permissions/a/"+user, patterns(".*"))
		n.call("PUT", "/api/topic-permissions/a/"+user, object{"exchange": "amq.topic", "write": "^w", "read": "^r"})
	}
	n.call("PUT", "/api/user-limits/app/max-connections", object{"value": 100})
	n.call("PUT", "/api/vhost-limits/a/max-queues", object{"value": 100})
	n.call("PUT", "/api/policies/a/p", maxLength(100))
	n.call("PUT", "/api/operator-policies/a/o", maxLength(100))
}

// narrowAccess changes or deletes each rule of defineAccess.
func (n *node) narrowAccess() {
	n.call("PUT", "/api/users/app", object{"password": "changed", "tags": "management"})
	n.call("DELETE", "/api/users/retired", nil)
	n.call("PUT", "/api/permissions/a/app", patterns("^own"))
	n.call("PUT", "/api/topic-permissions/a/app", object{"exchange": "amq.topic", "write": "^$", "read": "^$"})
	n.call("PUT", "/api/user-limits/app/max-connections", object{"value": 5})
	n.call("PUT", "/api/vhost-limits/a/max-queues", object{"value": 5})
	n.call("DELETE", "/api/policies/a/p", nil)
	n.call("PUT", "/api/operator-policies/a/o", maxLength(5))
}

func (n *node) accepts(user, password string) bool {
	status, _ := n.api.As(user, password).Request("GET", "/api/whoami", nil)
	return status == http.StatusOK
}

func (n *node) passwordHash(user string) string {
	var u struct {
		Hash string `json:"password_hash"`
	}
	n.api.Get(n.t, "/api/users/"+user, &u)
	return u.Hash
}

func destinationKeepsItsChanges(src, dest *node) {
	t := src.t
	src.defineAccess()
	lacks(t, dest.migrateFrom(src, 0, "--vhost", "a"), "on the destination")
	lacks(t, dest.migrateFrom(src, 0, "--dry-run"), "on the destination")
	dest.narrowAccess()
	src.call("PUT", "/api/permissions/b/retired", patterns(".*")) // new, but its user is gone
	defer src.call("DELETE", "/api/permissions/b/retired", nil)
	narrowed := dest.call("GET", "/api/definitions/a", nil)
	for _, flag := range []string{"--dry-run", "--yes"} {
		out := dest.migrateFrom(src, 0, "--vhost", "b", flag)
		contains(t, out, "user 'app' is not copied again", "differs in password hash, limits", "user 'retired' is not copied",
			"the permission of user 'app' in vhost 'a' is not copied again", "policy 'p' in vhost 'a' is not copied")
		lacks(t, out, src.passwordHash("app"), dest.passwordHash("app"), "is replaced", "is created")
	}
	logins := [3]bool{dest.accepts("app", "changed"), dest.accepts("app", "hunter2"), dest.accepts("retired", "hunter2")}
	equal(t, "the new password, the old one and the deleted user", logins, [3]bool{true, false, false})
	equal(t, "policies and limits", dest.call("GET", "/api/definitions/a", nil), narrowed)
	contains(t, dest.call("GET", "/api/permissions/a/app", nil), `"write":"^own"`)
	contains(t, dest.call("GET", "/api/topic-permissions/a/app", nil), `"write":"^$"`)
	contains(t, dest.call("GET", "/api/user-limits/app", nil), `"max-connections":5`)
}

func sourceChangesAreNamed(src, dest *node) {
	t := src.t
	src.defineAccess()
	dest.migrateFrom(src, 0, "--definitions-only")
	dest.call("DELETE", "/api/users/retired", nil)
	src.call("PUT", "/api/users/retired", object{"password": "rotated", "tags": "management"})
	src.call("PUT", "/api/permissions/a/app", patterns("^own"))
	src.call("PUT", "/api/policies/b/new", maxLength(1))
	for _, flag := range []string{"--dry-run", "--definitions-only"} {
		contains(t, dest.migrateFrom(src, 0, flag), "warning: user 'retired' is created", "warning: policy 'new' in vhost 'b' is created",
			`warning: the permission of user 'app' in vhost 'a' is replaced on the destination, where it differs in configure (source: "^own", destination: ".*")`)
	}
	contains(t, dest.call("GET", "/api/permissions/a/app", nil), `"write":"^own"`)
	contains(t, dest.call("GET", "/api/topic-permissions/a/retired", nil), `"write":"^w"`) // returns with its user

	dest.call("DELETE", "/api/vhosts/a", nil) // as after a rehearsal
	contains(t, dest.migrateFrom(src, 0, "--definitions-only"), "warning: policy 'p' in vhost 'a' is created")
	contains(t, dest.call("GET", "/api/vhost-limits/a", nil), `"max-queues":100`)
}

// An earlier release has stored no history.
func runWithoutHistoryNamesChanges(src, dest *node) {
	src.defineAccess()
	dest.migrateFrom(src, 0, "--definitions-only")
	dest.call("DELETE", "/api/global-parameters/firemq-copied.0", nil)
	dest.narrowAccess()
	for _, flag := range []string{"--dry-run", "--definitions-only"} {
		contains(src.t, dest.migrateFrom(src, 0, flag), "warning: user 'app' is replaced", "warning: user 'retired' is created",
			"warning: the permission of user 'app' in vhost 'a' is replaced", "warning: policy 'p' in vhost 'a' is created",
			"warning: the topic permission of user 'app' on exchange 'amq.topic' in vhost 'a' is replaced",
			"warning: the set of limits of vhost 'a' is replaced", "warning: operator policy 'o' in vhost 'a' is replaced")
	}
	equal(src.t, "the source's password", dest.accepts("app", "hunter2"), true)
}

func historyHasNoSizeLimit(src, dest *node) {
	const count = 1100 // more than one global parameter holds
	var users []object
	var names []string
	for i := range count {
		names = append(names, fmt.Sprint("u", i))
		users = append(users, object{"name": names[i], "password_hash": "", "tags": ""})
	}
	src.call("POST", "/api/definitions", object{"users": users})
	dest.migrateFrom(src, 0, "--definitions-only")
	dest.call("POST", "/api/users/bulk-delete", object{"users": names})
	lacks(src.t, dest.migrateFrom(src, 0, "--definitions-only"), "is created")
	lacks(src.t, dest.call("GET", "/api/users", nil), `"name":"u`)
}

func extraLoginsAreNamed(src, dest *node) {
	t := src.t
	admin := src.addUser("admin", "administrator", ".*")
	migrate := func(flag string) string { // over the admin socket
		result := brokertest.Run(t, "", nil, "migrate", "--from", admin.http, "--data", dest.process.Options.Data, "--vhost", "/", "--yes", flag)
		equal(t, result.Stderr, result.Code, 0)
		return result.Stdout
	}
	admin.call("DELETE", "/api/permissions/%2F/guest", nil)
	contains(t, migrate("--dry-run"), "warning: user 'guest' is replaced",
		"warning: the permission of user 'guest' in vhost '/' exists only on the destination")
	admin.call("DELETE", "/api/users/guest", nil)
	for _, flag := range []string{"--dry-run", "--yes", "--messages-only"} {
		contains(t, migrate(flag), "warning: user 'guest' exists only on the destination")
	}
	must.Succeed(t, dest.channel().Close()) // the command only names the user
}
