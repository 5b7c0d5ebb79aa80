package findings

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/internal/cluster/status"
	"github.com/firemq/firemq/internal/quota"
	"github.com/firemq/firemq/internal/usage"
	"github.com/firemq/firemq/mgmt/api"
	"github.com/firemq/firemq/mgmt/internal/stats"
)

const mib = 1 << 20

func queueWith(name string, state usage.State, bytes int64) usage.Object {
	o := usage.Object{Kind: usage.Queue, Name: name, Size: usage.Size{Disk: bytes}, Freeable: bytes}
	o.Stored[state] = bytes
	return o
}

func vhostWith(name string, objects ...usage.Object) usage.VHost {
	v := usage.VHost{Owner: usage.Owner{Name: name}, Objects: objects}
	for _, o := range objects {
		v.Size.Add(&o.Size)
	}
	return v
}

func TestRemovalIsAdvisedOnlyIfItEndsTheDiskAlarm(t *testing.T) {
	base, b := watchedBroker(t, broker.Options{})
	newClient(t, b).declare("q")
	alarm := func() *Source {
		s := *base
		s.Machine = stats.Machine{DiskAlarm: true, DiskLimit: 100 * mib, DiskFree: 99 * mib}
		s.Usage = &usage.Report{Disk: usage.Disk{VHosts: 150 * mib}, VHosts: []usage.VHost{
			vhostWith("/", queueWith("q", usage.Ready, 100*mib)),
			vhostWith("payments", queueWith("invoices", usage.Ready, 50*mib)),
		}}
		return &s
	}
	all := []string{"/", "payments"}
	CheckFinding(t, alarm().report(all, patience, time.Now()), "disk-usage", "n")

	store := func(objects ...usage.Object) func(*Source) {
		return func(s *Source) { s.Usage.VHosts[0] = vhostWith("/", objects...) }
	}
	shared := queueWith("q", usage.Ready, 100*mib)
	shared.Shared = true
	shared.Freeable = 0
	follower := status.Node{Name: "b"}
	follower.Reachable = true
	follower.DiskAlarm = true
	follower.DiskFreeLimit = 200 * mib
	for want, change := range map[string]func(*Source){
		"ctl unacked hung":                 store(queueWith("hung", usage.Unacked, 100*mib), queueWith("q", usage.Ready, 90*mib)),
		"295 more with 295.0 MiB.*several": store(slices.Repeat([]usage.Object{queueWith("q", usage.Ready, mib)}, 298)...),
		"until it has left all of them":    store(shared),
		"may not free enough":              func(s *Source) { s.Machine.DiskFree = 20 * mib },
		"removing messages cannot free":    func(s *Source) { s.Machine.DiskLimit = 1000 * mib },
		"No message needs to be removed":   func(s *Source) { s.Usage.Disk.Trash = 70 * mib },
		"inodes.*Follow the action":        func(s *Source) { s.Machine.InodeAlarm = true },
		"set manually.*Follow the action":  func(s *Source) { s.Machine.DiskFree = 1000 * mib },
		"needs 210.0 MiB":                  func(s *Source) { s.Cluster = &status.Cluster{Self: "a", Nodes: []status.Node{follower}} },
		"Another vhost has the most data":  func(s *Source) { s.Usage.VHosts[1] = vhostWith("secret", queueWith("secret", usage.Ready, 101*mib)) },
	} {
		s := alarm()
		change(s)
		text := fmt.Sprint(s.report(all, patience, time.Now()))
		if !regexp.MustCompile(want).MatchString(text) || strings.Contains(text, "purge") || strings.Contains(text, "secret") {
			t.Errorf("want %q, and no purge or hidden name, in %s", want, text)
		}
	}
}

func TestWarningsDoNotDisplaceTheDiskUsage(t *testing.T) {
	d := &doctor{}
	d.find(api.Finding{Code: "disk-usage"})
	for range maxFindings {
		d.find(api.Finding{Code: "queue-without-consumer"})
	}
	if r := d.result(); r.Findings[maxFindings-1].Code != "disk-usage" || r.LeftOut != 1 {
		t.Errorf("the report ends with %+v and omits %d", r.Findings[maxFindings-1], r.LeftOut)
	}
}

func TestLimitsAndBudgetsNameOnlyVisibleOwners(t *testing.T) {
	v := vhostWith("a", queueWith("logs", usage.Unacked, mib), queueWith("other", usage.Ready, 9*mib))
	v.Queues = 1
	v.Exchanges = 9000
	v.DefinitionMemory = 8 * mib
	v.Connections = 8
	v.ByUser = map[string]usage.Clients{"etl": {Connections: 7}, "app": {Connections: 1}}
	v.Limits = []quota.Status{
		{Name: quota.MaxBindings, Max: 100, Used: 79},
		{Name: quota.PrefixBytes + "logs", Max: mib, Used: mib, Reached: true, Blocked: 2},
		{Name: quota.MaxConnections, Max: 10, Used: 8},
		{Name: quota.MaxRate, Max: 1},
	}
	user := usage.Owner{Name: "etl", Limits: []quota.Status{
		{Name: quota.MaxChannels, Max: 9, Used: 9, Reached: true},
		{Name: quota.MaxConnections, Max: 8, Used: 7},
		{Name: quota.MaxRate, Max: 5, Reached: true, Throttled: time.Minute},
	}}
	s, _ := watchedBroker(t, broker.Options{})
	s.Usage = &usage.Report{VHosts: []usage.VHost{v}, Users: []usage.Owner{user}, MaxDefinitionMemory: 10 * mib}
	s.Machine = stats.Machine{Sockets: 8, SocketsMax: 10}
	s.Connections, s.MaxConnections = 8, 10

	r := s.report([]string{"a"}, patience, time.Now())
	want := map[string]string{
		"definitions-near-limit": "n", "open-files-near-limit": "n", "connections-near-limit": "n",
		"vhost-limit-reached": "a", "vhost-near-limit": "a",
		"user-limit-reached": "etl", "user-near-limit": "etl", "publish-rate-limited": "etl",
	}
	for code, name := range want {
		CheckFinding(t, r, code, name)
	}
	if r.Status != api.Warning || len(r.Findings) != len(want) {
		t.Errorf("got %+v, want only %v", r, want)
	}
	for vhost, hidden := range map[string]string{"a": "etl", "/": "etl|'a'|vhost a|logs"} {
		text := fmt.Sprint(s.Report(&Reader{VHosts: []string{vhost}, OnlyUser: "app"}, patience, time.Now()))
		if regexp.MustCompile(hidden).MatchString(text) {
			t.Errorf("a user of %s reads %s", vhost, text)
		}
	}
}

func TestAdviceForClientsThatAFullVHostStalls(t *testing.T) {
	var fix advice
	describeLimit(quota.Status{Name: quota.MaxBytes, Reached: true, LowReserve: true}, &api.Finding{}, &fix)
	action, _ := shovelAction(&api.Shovel{Reason: "the destination blocks publishers: vhost 'a' has reached its limit max-bytes"})
	if !strings.Contains(fix.format, "release those consumers") || !strings.Contains(action, "raise its limit") {
		t.Errorf("the advice is %q for workers, and %q for a shovel", fix.format, action)
	}
}
