package forecast

import (
	"fmt"
	"iter"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/firemq/firemq/broker/internal/inventory"
	"github.com/firemq/firemq/route"
)

// fakeVHost is a Topology. The names of exchanges begin with x.
type fakeVHost struct {
	all       map[string]*fake
	exchanges map[string]Exchange
	bindings  []route.Binding
	noExpiry  bool
}

// vhostOf takes the text of topology, and bindings such as "x>a x>b:key x>x2".
func vhostOf(queues, bindings string) *fakeVHost {
	v := &fakeVHost{all: topology(queues), exchanges: map[string]Exchange{
		"xdirect": {Direct: true}, "xalt": {Alternate: "x"}, "xauto": {AutoDelete: true, Alternate: "x"},
	}}
	for word := range strings.FieldsSeq(bindings) {
		v.bindings = append(v.bindings, *bindingOf(word))
	}
	return v
}

func bindingOf(word string) *route.Binding {
	source, rest, _ := strings.Cut(word, ">")
	dest, key, _ := strings.Cut(rest, ":")
	return &route.Binding{Source: source, Dest: dest, Key: key, ToExchange: dest[0] == 'x'}
}

func (v *fakeVHost) Queues() []Source              { return v.list(false) }
func (v *fakeVHost) Holders() []Source             { return v.list(true) }
func (v *fakeVHost) Exchange(name string) Exchange { return v.exchanges[name] }
func (v *fakeVHost) ExpiryDisabled() bool          { return v.noExpiry }

func (v *fakeVHost) list(holders bool) (list []Source) {
	for _, name := range slices.Sorted(maps.Keys(v.all)) {
		if q := v.all[name]; q.holds > 0 == holders {
			list = append(list, q)
		}
	}
	return list
}

func (v *fakeVHost) Queue(name string) (Source, bool) { return v.all[name], v.all[name] != nil }

func (v *fakeVHost) Bindings(exchange string) iter.Seq[route.Binding] {
	return slices.Values(slices.DeleteFunc(slices.Clone(v.bindings), func(b route.Binding) bool { return b.Source != exchange }))
}

func namesOf(queues []Source) string {
	var names []string
	for _, q := range queues {
		names = append(names, q.Object().Name)
	}
	slices.Sort(names)
	return strings.Join(names, " ")
}

func TestRoutes(t *testing.T) {
	for _, c := range []struct {
		name, settings, bindings string
		change                   Change
		want                     string
		cut                      bool
	}{
		{name: "no exchange", bindings: "x>a"},
		{name: "any binding can match", settings: "dlx=x key=k", bindings: "x>a:k x>b:other", want: "a b"},
		{name: "direct with a key", settings: "dlx=xdirect key=k", bindings: "xdirect>a:k xdirect>b:other", want: "a"},
		{name: "direct without a key", settings: "dlx=xdirect", bindings: "xdirect>a:k xdirect>b:other", want: "a b"},
		{name: "default with a key", settings: "dlx= key=b", want: "b"},
		{name: "default without a key", settings: "dlx=", want: "a b"},
		{name: "missing queue", settings: "dlx= key=missing"},
		{name: "cycle of exchanges", settings: "dlx=x", bindings: "x>x2 x2>x x2>a", want: "a"},
		{name: "merging paths", settings: "dlx=x", bindings: "x>x2 x>x3 x2>a x3>a", want: "a"},
		{name: "alternate", settings: "dlx=xalt", bindings: "xalt>a x>b", want: "a b"},
		{"deleted queue", "dlx=x", "x>a x>b", Change{Queues: []string{"z", "a"}}, "b", true},
		{"deleted queue of the default", "dlx= key=b", "", Change{Queues: []string{"b"}}, "", true},
		{"deleted exchange", "dlx=x", "x>x2 x2>a x>b", Change{Exchange: "x2"}, "b", true},
		{"deleted binding", "dlx=x", "x>a:k x>a:other", Change{Binding: bindingOf("x>a:k")}, "a", true},
		{"unrelated deletion", "dlx=x", "x>a x2>b", Change{Queues: []string{"b"}}, "a", false},
		{"last binding of an auto-delete", "dlx=xauto", "xauto>a x>b", Change{Queues: []string{"a"}}, "", true},
		{"new alternate", "dlx=xalt", "x>a x2>b", Change{Alternates: map[string]string{"xalt": "x2"}}, "b", true},
	} {
		found := NewRoutes(vhostOf("a; b", c.bindings), c.change).reachOf(routeOf(settingsOf(c.settings)))
		if got := namesOf(found.queues); got != c.want || found.cut != c.cut {
			t.Errorf("%s: got %q and cut %t, want %q and %t", c.name, got, found.cut, c.want, c.cut)
		}
	}
}

func TestRelays(t *testing.T) {
	for queues, want := range map[string]string{
		"b max=1 dlx= key=c; c max=1 dlx= key=d; d max=1":                "b c",
		"b max=1 dlx= key=a":                                             "a b",
		"b dlx= key=c; c max=1 dlx= key=d":                               "",
		"b max=1 overflow=reject-publish dlx= key=c; c max=1 dlx= key=d": "",
	} {
		v := vhostOf("a max=1 dlx= key=b; "+queues, "")
		if got := namesOf(NewRoutes(v, Change{}).Relays(v.all["a"])); got != want {
			t.Errorf("%s: got %q, want %q", queues, got, want)
		}
	}
}

func risksOf(effects []inventory.Effect) string {
	var parts []string
	for _, e := range effects {
		if n := e.Lost.Total(); n > 0 {
			parts = append(parts, fmt.Sprint(e.Name, " loses ", n))
		}
		if e.AtRisk > 0 {
			parts = append(parts, fmt.Sprint(e.Name, " risks ", e.AtRisk))
		}
	}
	return strings.Join(parts, ", ")
}

func outlookOf(v *fakeVHost, c Change) string {
	f := New(1)
	routes := NewRoutes(v, c)
	f.Outlook(routes).AddEffects()
	effects := routes.StrandedHolders()
	f.Report(func(e inventory.Effect) { effects = append(effects, e) })
	return risksOf(effects)
}

func TestOutlookOfADeletedQueue(t *testing.T) {
	const waiting = "a has=uvw ttl=9 dlx=x; gone; "
	for _, c := range []struct{ name, queues, bindings, want string }{
		{"last target", "b", "x>gone", "a loses 3"},
		{"one of two targets", "b", "x>gone x>b", "a risks 3"},
		{"another route", "b", "x>b x2>gone", ""},
		{"chain", "b ttl=9 dlx=x2", "x>b x2>gone", "b risks 3"},
		{"chain that keeps them", "b dlx=x2", "x>b x2>gone", ""},
		{"merging paths", "b has=uv ttl=9 dlx=x; c ttl=9 dlx=x2", "x>c x2>gone", "c risks 5"},
		{"cycle", "b ttl=9 dlx=x2", "x>b x2>a x2>gone", "b risks 3"},
		{"held messages", "b; xheld holds=2 dlx=xheld", "x>b xheld>gone", "xheld loses 2"},
		{"held messages in a chain", "b dlx=x2; xheld holds=2 dlx=xheld", "x>b xheld>b x2>gone", "b risks 2"},
	} {
		if got := outlookOf(vhostOf(waiting+c.queues, c.bindings), Change{Queues: []string{"gone"}}); got != c.want {
			t.Errorf("%s: got %q, want %q", c.name, got, c.want)
		}
	}
}

func TestOutlookOmitsMessagesThatCannotExpire(t *testing.T) {
	for name, prepare := range map[string]func(*fakeVHost){
		"queue deleted meanwhile": func(v *fakeVHost) { v.all["a"].deleted = true },
		"expiry disabled":         func(v *fakeVHost) { v.noExpiry = true },
	} {
		v := vhostOf("a has=uvw ttl=9 dlx=x; b", "x>b")
		prepare(v)
		if got := outlookOf(v, Change{Exchange: "x"}); got != "" {
			t.Errorf("%s: got %q", name, got)
		}
	}
}

func TestStrandedQueues(t *testing.T) {
	v := vhostOf("a has=uvw ttl=9 dlx=x; b has=u dlx=x; c has=u ttl=9 dlx=x2; d has=u ttl=9 dlx=x", "x>b x2>b")
	v.all["d"].deleted = true
	if got := risksOf(NewRoutes(v, Change{Exchange: "x"}).StrandedQueues()); got != "a risks 3" {
		t.Errorf("got %q", got)
	}
}
