package findings

import (
	"reflect"
	"regexp"
	"testing"
	"time"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/internal/ops"
	"github.com/firemq/firemq/mgmt/api"
)

func TestCommandInAFindingCanBePasted(t *testing.T) {
	for _, c := range [][3]string{
		{"/", "billing-1", `firemq ctl verb billing-1`},
		{"my host", "a", `firemq ctl verb --vhost 'my host' a`},
		{"/", "it's $x", `firemq ctl verb 'it'\''s $x'`},
		{"/", "-a", `firemq ctl verb -- -a`},
	} {
		if got := firemq("ctl verb").in(c[0], c[1]).String(); got != c[2] {
			t.Errorf("got %s, want %s", got, c[2])
		}
	}
}

func rendered(action string, args []any) ops.Finding {
	return draft{api.Finding{Action: action}, args}.render()
}

func TestActionAndFixesHaveTheSameCommands(t *testing.T) {
	const text = "firemq ctl set-upstream --vhost shop '%d a' DEFINITION"
	got := rendered("Run %s.", []any{setUpstream.in("shop", "%d a").needs("DEFINITION"), policiesPage})
	want := []ops.Fix{
		{Command: []string{"ctl", "set-upstream", "--vhost", "shop", "%d a", "DEFINITION"}, Placeholders: 1, Text: text},
		{Page: "policies"},
	}
	if got.Action != "Run "+text+"." || !reflect.DeepEqual(got.Fixes, want) {
		t.Errorf("got %+v, want the fixes %+v", got, want)
	}
}

func TestFixesDoNotNameAnotherUsersConnection(t *testing.T) {
	s, b := watchedBroker(t, broker.Options{})
	p := newClient(t, b)
	p.declare("q")
	p.publish("q", 1)
	ok, e := p.ch.Get("q", false, func(*broker.Delivery, int) {})
	if !ok || e != nil {
		t.Fatal(ok, e)
	}
	for user, want := range map[string]int{"guest": 2, "other": 0} {
		r := s.Report(&Reader{VHosts: []string{"/"}, OnlyUser: user}, patience, time.Now().Add(time.Hour))
		if len(r.Findings) != 1 || len(r.Findings[0].Fixes) != want {
			t.Errorf("%s reads %+v, want %d fixes", user, r.Findings, want)
		}
	}
}

// A command that is written into a sentence has no fix, so no test runs it.
func TestNoSentenceSpellsOutACommand(t *testing.T) {
	spelledOut := regexp.MustCompile(`firemq [a-z]|[Rr]un \W*rabbitmq`)
	for _, literal := range literalsReachedFrom(t, "Report") {
		if spelledOut.MatchString(literal) {
			t.Errorf("%s needs a command of fixes.go", literal)
		}
	}
}

func TestOnlyCommandsAfterALeadInCanBecomeLinks(t *testing.T) {
	got := rendered(`Run "%s", then "%s", and check with "%s".`, []any{showMemory, showMemory, showUsage})
	var phrases []string
	for _, fix := range got.Fixes {
		phrases = append(phrases, fix.LeadIn, fix.Phrase)
	}
	want := []string{"Open", `Run "firemq ctl memory"`, "", "", "on", `with "firemq ctl usage"`}
	if !reflect.DeepEqual(phrases, want) {
		t.Errorf("got %q, want %q", phrases, want)
	}
}
