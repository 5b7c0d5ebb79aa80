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
		{"default password", defaultPasswordIsNamed},
		{"migrating user", migratingUserKeepsItsChanges},
		{"messages only", messagesOnlyNamesDifferences},
		{"parameters", parametersKeepTheirChanges},
		{"topology", recreatedTopologyIsNamed},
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

func defaultPasswordIsNamed(src, dest *node) {
	t := src.t
	const warning = "' is copied with the default password, which the destination may accept from remote clients"
	src.call("PUT", "/api/users/weak", object{"password": "guest", "tags": ""})
	defer src.call("DELETE", "/api/users/weak", nil)
	out := dest.migrateFrom(src, 0, "--dry-run")
	contains(t, out, "warning: user 'weak"+warning)
	lacks(t, out, "is created", "user 'app"+warning, "user 'guest"+warning)

	admin := dest.addUser("own", "administrator", ".*")
	admin.call("DELETE", "/api/users/guest", nil)
	for _, flag := range []string{"--dry-run", "--definitions-only"} {
		contains(t, admin.migrateFrom(src, 0, flag), "warning: user 'guest' is created", "warning: user 'guest"+warning)
	}
	lacks(t, admin.migrateFrom(src, 0, "--dry-run"), warning)
}

func migratingUserKeepsItsChanges(src, dest *node) {
	t := src.t
	other := dest.addUser("own", "administrator", ".*")
	dest.migrateFrom(src, 0, "--definitions-only")
	other.call("PUT", "/api/users/guest", object{"password": "changed", "tags": "administrator"})
	contains(t, other.migrateFrom(src, 0, "--definitions-only"), "note: user 'guest' is not copied again")
	equal(t, "the old password", dest.accepts("guest", "guest"), false)
	other.call("DELETE", "/api/users/guest", nil)
	contains(t, other.migrateFrom(src, 0, "--definitions-only"), "note: user 'guest' is not copied, because")
	lacks(t, other.call("GET", "/api/users", nil), `"name":"guest"`)
}

func messagesOnlyNamesDifferences(src, dest *node) {
	t := src.t
	src.defineAccess()
	dest.migrateFrom(src, 0, "--definitions-only")
	lacks(t, dest.migrateFrom(src, 0, "--messages-only", "--dry-run"), "differs in", "exists only")
	src.call("PUT", "/api/users/app", object{"password": "rotated", "tags": "management,monitoring"})
	src.call("PUT", "/api/permissions/a/app", patterns("^own"))
	src.call("PUT", "/api/topic-permissions/a/app", object{"exchange": "amq.direct", "write": "^$", "read": "^$"})
	defer src.call("DELETE", "/api/topic-permissions/a/app", nil)
	src.call("DELETE", "/api/topic-permissions/a/retired", nil)
	dest.call("PUT", "/api/permissions/a/retired", patterns("^$"))
	before := dest.call("GET", "/api/definitions", nil)
	for _, flag := range []string{"--dry-run", "--yes"} {
		out := dest.migrateFrom(src, 0, "--messages-only", flag)
		contains(t, out, "warning: user 'app' stays as it is on the destination, although it differs in password hash",
			"warning: the permission of user 'app' in vhost 'a' stays as it is",
			"warning: the topic permission of user 'app' on exchange 'amq.direct' in vhost 'a' exists only on the source",
			"warning: the topic permission of user 'retired' on exchange 'amq.topic' in vhost 'a' was deleted on the source",
			"note: the permission of user 'retired' in vhost 'a' is not copied again")
		lacks(t, out, "warning: the permission of user 'retired'", "user 'guest'")
	}
	equal(t, "definitions", dest.call("GET", "/api/definitions", nil), before)
}

func parametersKeepTheirChanges(src, dest *node) {
	t := src.t
	const global, deleted = "/api/global-parameters/mqtt_port_to_vhost_mapping", "/api/global-parameters/mqtt_default_vhosts"
	const upstream, vhost = "/api/parameters/federation-upstream/a/up", "/api/vhosts/a"
	define := func(n *node, mark string) {
		n.call("PUT", vhost, object{"description": mark, "tags": mark})
		n.call("PUT", global, object{"value": object{"1883": mark}})
		n.call("PUT", upstream, object{"value": object{"uri": "amqp://user:secret-" + mark + "@localhost"}}) // no policy starts a link
	}
	want := func(mark string) {
		for _, path := range []string{vhost, global, upstream} {
			contains(t, dest.call("GET", path, nil), mark)
		}
	}
	define(src, "first")
	src.call("PUT", deleted, object{"value": object{"CN=client": "a"}})
	for _, path := range []string{global, deleted, upstream} {
		defer src.call("DELETE", path, nil)
	}
	dest.migrateFrom(src, 0, "--definitions-only")
	lacks(t, dest.migrateFrom(src, 0, "--dry-run"), "on the destination")
	define(dest, "edited")
	dest.call("DELETE", deleted, nil)
	names := []string{"vhost 'a'", "global parameter 'mqtt_port_to_vhost_mapping'", "federation-upstream 'up' in vhost 'a'"}
	out := dest.migrateFrom(src, 0, "--definitions-only")
	for _, name := range names {
		contains(t, out, "note: "+name+" is not copied again")
	}
	want("edited")
	lacks(t, dest.call("GET", "/api/global-parameters", nil), "mqtt_default_vhosts")

	define(src, "second")
	out += dest.migrateFrom(src, 0, "--definitions-only")
	for _, name := range names {
		contains(t, out, "warning: "+name+" is replaced")
	}
	want("second")
	lacks(t, out, "secret-")
}

func recreatedTopologyIsNamed(src, dest *node) {
	t := src.t
	v := newTenant(src, "t")
	defer src.call("DELETE", "/api/vhosts/t", nil)
	v.declare("q", object{})
	v.call("PUT", v.path("exchanges", "x"), object{"type": "topic", "durable": true})
	for i := range 12 {
		v.call("POST", "/api/bindings/t/e/x/q/q", object{"routing_key": fmt.Sprintf("k%02d", i)})
	}
	v.call("POST", "/api/bindings/t/e/amq.match/e/x", object{"arguments": object{"a": 1}})
	for range 2 {
		lacks(t, dest.migrateFrom(src, 0, "--definitions-only"), "the import creates")
	}
	dest.call("DELETE", v.path("queues", "q"), nil)
	dest.call("DELETE", v.path("exchanges", "x"), nil)
	const lacking = " that the destination lacks, even if they were deleted there "
	for _, flag := range []string{"--dry-run", "--definitions-only"} {
		contains(t, dest.migrateFrom(src, 0, flag), "queues"+lacking+"(found: 1): 'q' in vhost 't'", "exchanges"+lacking+"(found: 1): 'x' in vhost 't'",
			"bindings"+lacking+`(found: 13): 'amq.match' to exchange 'x' with key '' and arguments {"a":1} in vhost 't', `,
			"'x' to queue 'q' with key 'k08' in vhost 't', and 3 more")
	}
	contains(t, dest.call("GET", "/api/bindings/t", nil), "k11")
}
