package catalog

import (
	"fmt"
	"reflect"
	"testing"

	"github.com/firemq/firemq/broker/auth"
	"github.com/firemq/firemq/broker/policy"
	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/seeded"
)

// The broker reconfigures only the objects that a change affects. That must give the same result as
// selecting again for every object.
func TestAffectsMissesNoObject(t *testing.T) {
	random := seeded.Rand(t)
	var policies Policies
	applied := map[string]Governing{"a": {}, "ab": {}, "b": {}, "c": {}}
	for i := range 1000 {
		c := &PolicyChange{Name: fmt.Sprint("p", random.IntN(4)), Operator: random.IntN(2) == 0}
		put := random.IntN(2) == 0
		if put {
			pattern := []string{"^a", "b$", ".", "^z"}[random.IntN(4)]
			definition := table.Table{{Name: "max-length", Value: table.IntValue(int64(i))}}
			p := must.Get(policy.Restore(c.Name, pattern, definition, random.Int64N(3), "queues", c.Operator, false))(t)
			c = throughJournal(t, Change[int]{Op: OpPutPolicy, Policy: PutPolicy(PolicyDef{"/", c.Operator, p})}).Policy
		}
		existed := policies.Find(c.Name, c.Operator) != nil
		changed := policies.Apply(c)
		if changed != (put || existed) || (policies.Find(c.Name, c.Operator) != nil) != put {
			t.Fatalf("Apply(%+v) = %t, leaving %v", c, changed, policies.AppendDefs(nil, "/"))
		}
		for name, before := range applied {
			target := policy.Target(policy.Quorum)
			after := must.Get(policies.Select(target, name, true))(t)
			if (after.User != before.User || after.Operator != before.Operator) && !c.Affects(&before, target, name, true) {
				t.Fatalf("%+v changes the policies of %s unnoticed", c, name)
			}
			applied[name] = after
		}
	}
}

func TestParameterRevisions(t *testing.T) {
	changes := 0
	s := Parameters{OnChange: func() { changes++ }}
	p := Parameter{Component: "shovel", Name: "s", Value: "1"}
	s.Put("b", p)
	s.Put("a", p)
	first := s.Sorted()[0]
	repeated := s.Put("a", p)
	current := s.Delete("a", first)
	s.Put("a", p)
	stale := s.Delete("a", first)
	if repeated || !current || stale {
		t.Errorf("changed by a repeated put: %t, by a current delete: %t, by a stale delete: %t", repeated, current, stale)
	}
	s.DeleteVHost("a")
	if left := s.Sorted(); len(left) != 1 || left[0].VHost != "b" || changes != 5 {
		t.Errorf("%v remain after %d changes", left, changes)
	}
}

func TestUserRecordsRebuildTheStore(t *testing.T) {
	users, replayed := auth.NewStore(), auth.NewStore()
	for _, name := range []string{"alice", "bob"} {
		must.Get(users.PutUser(auth.User{Name: name, Hash: auth.HashPassword("secret"), Tags: []string{"monitoring"}}))(t)
		must.Get(users.SetPermissions(auth.Permission{User: name, VHost: "/", Read: name}))(t)
		must.Get(users.SetTopicPermission(auth.TopicPermission{User: name, VHost: "/", Exchange: "x", Write: name}))(t)
	}
	changes := UserChanges(users, []string{"alice", "deleted"})
	if u, listed := changes["deleted"]; u != nil || !listed {
		t.Errorf("the changes lack the deletion: %v", changes)
	}
	must.Succeed(t, ImportUsers(replayed, throughJournal(t, Change[int]{Op: OpUser, User: changes["alice"]}).User.Defs()))
	users.DeleteUser("bob")
	if got, want := ExportUsers(replayed), ExportUsers(users); !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}
