package acl

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/firemq/firemq/internal/seeded"
)

func pick[T any](t *rapid.T, values ...T) T { return rapid.SampledFrom(values).Draw(t, "value") }

func randomACL(t *rapid.T) ACL {
	return ACL{
		pick(t, Topic, Group), pick(t, "a", "ab", "*"), pick(t, Literal, Prefixed), pick(t, "User:u", "User:v", "User:*"),
		pick(t, "*", "10.0.0.1"), pick(t, All, Read, Describe), pick(t, Allow, Deny),
	}
}

func TestTableAgreesWithAList(t *testing.T) {
	seeded.Check(t, func(t *rapid.T) {
		var table Table
		var list []ACL
		for range 40 {
			a := randomACL(t)
			if table.Add(a) {
				list = append(list, a)
			}
			if old := pick(t, list...); pick(t, true, false) && table.Remove(old) {
				list = slices.DeleteFunc(list, func(a ACL) bool { return a == old })
			}
			name, host := pick(t, "a", "ab", "abc", "b", "*"), pick(t, "10.0.0.1", "10.0.0.2")
			filter := Filter{pick(t, Any, Topic), pick(t, nil, &name), pick(t, Any, Match, Literal), pick(t, nil, &a.Principal), nil, Any, Any}
			var want Decision
			matches, denies := 0, false
			for _, a := range list {
				applies := a.Resource == Topic && a.covers(name) && a.Principal != "User:v" && (a.Host == "*" || a.Host == host)
				if applies && a.Permission == Allow {
					want.Allowed |= a.Operation.implied()
				} else if applies {
					want.Denied |= a.Operation.Set()
				}
				if filter.Matches(&a) {
					matches++
				}
				denies = denies || a.Resource == Topic && a.Permission == Deny
			}
			got := table.Decide(Subject{User: "u", Host: netip.MustParseAddr(host)}, Topic, name)
			if got != want || len(table.List(filter)) != matches || table.Len() != len(list) || table.DeniesTopics() != denies {
				t.Fatalf("%s from %s: %v, want %v; filter %+v; ACLs %v", name, host, got, want, filter, list)
			}
		}
	})
}

func TestHosts(t *testing.T) {
	for _, c := range []struct {
		host, client string
		allow, deny  bool
	}{
		{"10.1.0.0/16", "10.1.2.3", true, true},
		{"10.1.0.0/16", "10.2.2.3", false, false},
		{"0:0:0:0:0:0:0:1", "::1", true, true},
		{"::ffff:10.0.0.1", "10.0.0.1", true, true},
		{"::ffff:10.0.0.0/120", "10.0.0.1", true, true},
		{"10.0.0.1", "no address", false, true},
	} {
		var table Table
		table.Add(ACL{Topic, "t", Literal, "User:u", c.host, Read, Allow})
		table.Add(ACL{Topic, "t", Literal, "User:u", c.host, Write, Deny})
		client, _ := netip.ParseAddr(c.client)
		if d := table.Decide(Subject{User: "u", Host: client}, Topic, "t"); d.Allowed.Has(Read) != c.allow || d.Denied.Has(Write) != c.deny {
			t.Errorf("%+v: %v", c, d)
		}
	}
}

func TestDecisionDoesNotAllocate(t *testing.T) {
	var table Table
	table.Add(ACL{Topic, "or", Prefixed, "User:*", "*", Read, Allow})
	s := table.SubjectOf("u", Aliases{Exact: []string{"CN=u"}, Loose: []string{"v"}}, nil)
	if n := testing.AllocsPerRun(10, func() { table.Decide(s, Topic, "orders") }); n != 0 {
		t.Errorf("%v allocations", n)
	}
}

func TestLooseNamesGetOnlyDenies(t *testing.T) {
	var table Table
	deny := ACL{Topic, "t", Literal, "User:cn=a, o=b", "*", Write, Deny}
	allow := ACL{Topic, "t", Literal, deny.Principal, "*", Read, Allow}
	table.Add(deny)
	table.Add(allow)
	for _, s := range []Subject{table.SubjectOf("CN=a,O=b", Aliases{}, nil), table.SubjectOf("a", Aliases{Exact: []string{"CN=a,O=b"}}, nil)} {
		d, summary := table.Decide(s, Topic, "t"), table.Summarize(s)
		if d != (Decision{Denied: Write.Set()}) || summary.Allow || summary.DeniedByName == 0 || table.AllowsAny(s, Topic, Read) {
			t.Errorf("%+v: %+v, %+v", s, d, summary)
		}
	}
	table.Remove(deny)
	table.Remove(allow)
	if len(table.spellings) != 0 {
		t.Errorf("an empty table has the spellings %v", table.spellings)
	}
}

const listing = "Current ACLs for resource `ResourcePattern(resourceType=TRANSACTIONAL_ID, name=a, b, patternType=PREFIXED)`: \n" +
	" \t(principal=User:CN=app, O=example, host=*, operation=DESCRIBE_CONFIGS, permissionType=DENY) \n\n"

func TestParseListing(t *testing.T) {
	const want = "[deny describe-configs on prefixed transactional-id 'a, b' for User:CN=app, O=example from *]"
	for _, text := range []string{listing, strings.TrimSpace(listing), "\ufeff# saved on Windows\r\n" + strings.ReplaceAll(listing, "\n", "\r\n")} {
		if list, err := ParseListing(text); err != nil || fmt.Sprint(list) != want {
			t.Errorf("%q: %v, %v", text, list, err)
		}
	}
	for _, c := range []struct{ old, new, want string }{
		{"DENY)", "DEN", `line 2: "(principal=`},
		{"Current", "# Current", "line 2: the ACL has no resource"},
		{"(principal", "# (principal", "the text is cut off"},
		{"Current", "\xff\xfeC\x00", "UTF-16"},
		{"DENY) ", "DENY) (principal=User:b, host=*, operation=READ, permissionType=ALLOW)", "line 2: a line break is missing"},
		{"(principal", "ACLs for principal `User:a` (principal", "line 2: a line break is missing"},
		{"(principal", "# old\r(principal", "line 2: a line break is missing"},
		{"User:", "Group:", "line 2: invalid principal"},
		{"host=*", "host=db.example.com", "line 2: invalid host"},
		{"DESCRIBE_CONFIGS", "ANY", "line 2: invalid operation"},
		{"PREFIXED", "MATCH", "must be literal or prefixed"},
		{"TRANSACTIONAL_ID", "CLUSTER", "must be kafka-cluster"},
		{"TRANSACTIONAL_ID", "QUEUE", "line 1: invalid resource type"},
		{"a, b", strings.Repeat("a", MaxText+1), "1 to 1024 bytes"},
	} {
		if _, err := ParseListing(strings.Replace(listing, c.old, c.new, 1)); !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%.20s: %v, want %s", c.new, err, c.want)
		}
	}
}

func FuzzParseListing(f *testing.F) {
	f.Add(listing)
	f.Fuzz(func(t *testing.T, text string) {
		list, _ := ParseListing(text)
		for _, a := range list {
			var table Table
			if err := a.Validate(); err != nil || !table.Add(*a) || !table.Remove(*a) {
				t.Fatalf("%v: %v", a, err)
			}
		}
	})
}
