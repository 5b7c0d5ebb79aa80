//go:build linux

package qualify

import (
	"context"
	"fmt"
	"net/url"
	"sync/atomic"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/quota"
	"github.com/firemq/firemq/test/internal/brokertest"
)

// tenant is a vhost of the crowded campaign, with its clients.
type tenant struct {
	*round
	name      string
	nodes     []*node // for its clients
	lanes     []*lane
	consumers *clients

	poisoned atomic.Bool // its retrying consumers reject some messages again and again
	// maxBytes is its highest limit so far, and changes counts how often that was set.
	maxBytes, changes int
	restoredBytes     int // an upper bound; a restore can exceed the limit
}

func (r *round) startTenants() {
	r.quiet = r.newTenant("quiet", "max-bytes", 64<<20)
	r.quiet.startLane(r.quiet.newLane(), r.publishQuietly)

	r.metered = r.newTenant("/", "max-publish-rate", pick(r.campaign, 200, 400)) // Kafka's vhost
	if r.has("streams") {
		r.metered.startStreamLanes()
	}

	r.archival = r.newTenant("archives", "max-bytes", 256<<20)
	r.archival.startDrops()

	for _, name := range []string{"team-a", "team-b"} {
		t := r.newTenant(name, "max-bytes", pick(r.campaign, 2, 4, 8)<<20)
		t.poisoned.Store(true)
		if r.rng.IntN(2) == 0 {
			t.setLimit("max-publish-rate", 100)
		}
		for range 3 {
			t.startRandomLane()
		}
		r.noisy = append(r.noisy, t)
	}
}

func (r *round) newTenant(name, limit string, value int) *tenant {
	t := &tenant{round: r, name: name, consumers: r.load.newClients()}
	r.Cleanup(t.consumers.cancel)
	for _, n := range r.members {
		t.nodes = append(t.nodes, n.inVHost(name))
	}
	t.put("vhosts", "", arguments{})
	t.setLimit(limit, value)
	return t
}

// path returns the API's path of an object in the vhost, or with an empty name of the vhost's list.
func (t *tenant) path(kind, name string) string {
	path := "/api/" + kind + "/" + url.PathEscape(t.name)
	if name != "" {
		path += "/" + name
	}
	return path
}

func (t *tenant) put(kind, name string, body any) { t.healthy().call("PUT", t.path(kind, name), body) }

func (t *tenant) declare(queue string, args arguments) {
	t.put("queues", queue, arguments{"durable": true, "arguments": args})
}

func (t *tenant) bind(exchange, queue, key string) {
	t.healthy().call("POST", t.path("bindings", "e/"+exchange+"/q/"+queue), arguments{"routing_key": key})
}

// ctl returns the arguments of a command in the vhost, which goes through any member.
func (t *tenant) ctl(args ...string) []string {
	entry := pick(t.campaign, t.members...)
	return append(append([]string{"ctl"}, args...), "--vhost", t.name, "--url", entry.url("http", "http"))
}

func (t *tenant) run(args ...string) brokertest.Result {
	return brokertest.Run(t, "", nil, t.ctl(args...)...)
}

func (t *tenant) mustRun(args ...string) brokertest.Result {
	t.Helper()
	result := t.run(args...)
	if result.Code != 0 {
		t.Fatalf("%v: exit status %d: %s", args, result.Code, result.Stderr)
	}
	return result
}

// lengthOf is 0 for a deleted queue.
func (t *tenant) lengthOf(queue string) int {
	var queues []struct {
		Name     string
		Messages int
	}
	t.await("the queues are listed", func() error { return t.healthy().api().TryGet(t.path("queues", ""), &queues) })
	for _, q := range queues {
		if q.Name == queue {
			return q.Messages
		}
	}
	return 0
}

// publishWithinLimit needs a vhost with room for the messages, and no alarm.
func (t *tenant) publishWithinLimit(messages []message) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), *patience)
	defer cancel()
	if err := publishAtOnce(messages)(ctx, pick(t.campaign, t.nodes...)); err != nil {
		t.Fatalf("isolation: the vhost %s is within its limit, but cannot publish: %v", t.name, err)
	}
}

func (t *tenant) setLimit(name string, value int) {
	t.firemq(t.ctl("set-vhost-limit", name, fmt.Sprint(value))...)
	if name == quota.MaxBytes {
		t.maxBytes = max(t.maxBytes, value)
		t.changes++
	}
}

func (t *tenant) resumeConsumers() {
	if t.consumers.ctx.Err() != nil {
		t.consumers.resume(t)
	}
}

// publishQuietly reports each time that the broker blocks it, unless the disks were full.
func (r *round) publishQuietly(s *source) client {
	return func(ctx context.Context, n *node) error {
		conn, err := dialAMQP(ctx, n.url("amqp", "amqp"))
		if err != nil {
			return err
		}
		blocks := conn.NotifyBlocked(make(chan amqp.Blocking, 1))
		go func() {
			for b := range blocks {
				if b.Active && !r.scarce.Load() {
					s.ledger.violate("isolation: the quiet vhost is blocked: %s", b.Reason)
				}
			}
		}()
		ch, err := conn.Channel()
		if err != nil {
			return err
		}
		return publishOn(ctx, ch, s)
	}
}

func (r *round) checkIsolation() {
	if r.freeDisks == nil {
		r.load.awaitProgress("the quiet vhost gets confirms", r.quiet.lanes[0].source)
	}
}
