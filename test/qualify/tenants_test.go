//go:build linux

package qualify

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"regexp"
	"strconv"
	"sync/atomic"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/quota"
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

var evictedMetric = regexp.MustCompile(`(?m)^firemq_trash_messages_removed_total{cause="(?:queue_size|size|disk|memory)"} (\d+)$`)

// checkBounds compares what each vhost stores with the manual's bound. It returns the trash's evictions
// since the leader's start.
func (r *round) checkBounds() (evictions int) {
	leader := r.healthy()
	for _, t := range r.noisy {
		var usage struct {
			Stored int `json:"stored_bytes"`
		}
		r.await("the usage is known", func() error { return leader.api().TryGet(t.path("usage", ""), &usage) })
		if bound := t.storageBound(); usage.Stored > bound {
			r.Errorf("bounds: the vhost %s stores %d bytes, and the manual allows %d", t.name, usage.Stored, bound)
		}
	}
	r.await("the metrics are known", func() error {
		text, err := leader.api().Try("GET", "/metrics", nil)
		matches := evictedMetric.FindAllStringSubmatch(text, -1)
		if len(matches) == 0 {
			return errors.Join(err, errors.New("they do not count evictions"))
		}
		for _, match := range matches {
			n, _ := strconv.Atoi(match[1]) // the pattern has only digits
			evictions += n
		}
		return nil
	})
	return evictions
}

// storageBound follows "Size the disk" in docs/sharing.md.
func (t *tenant) storageBound() int {
	const publishersPerLane = 3 // with a worker's second connection and an open transaction
	reserve := int(quota.Reserve(int64(t.maxBytes)))
	inFlight := len(t.lanes) * publishersPerLane * (2*maxPadding + 256<<10)
	openTransactions := t.maxBytes
	return t.maxBytes + openTransactions + inFlight + reserve*t.changes + reserve/2*t.restarts
}
