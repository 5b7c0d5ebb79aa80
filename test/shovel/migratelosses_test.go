//go:build linux

package shovel_test

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"math"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"reflect"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	amqp10 "github.com/Azure/go-amqp"
	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/test/internal/brokertest"
)

// tenant is one vhost of a broker. Its node's AMQP URL names the vhost.
type tenant struct {
	node
	vhost string
}

func newTenant(n *node, vhost string) *tenant {
	v := &tenant{*n, vhost}
	if vhost != "/" {
		v.call("PUT", "/api/vhosts/"+vhost, object{})
		v.call("PUT", v.path("permissions", "guest"), object{"configure": ".*", "write": ".*", "read": ".*"})
		v.amqp += "/" + vhost
	}
	return v
}

func (v *tenant) path(resource, name string) string {
	return "/api/" + resource + "/" + url.PathEscape(v.vhost) + "/" + url.PathEscape(name)
}

func (v *tenant) declare(queue string, args object) {
	v.call("PUT", v.path("queues", queue), object{"durable": true, "arguments": args})
}

// govern sets one of the "policies" or "operator-policies" for one queue.
func (v *tenant) govern(kind, queue string, definition object) {
	v.call("PUT", v.path(kind, queue), object{"pattern": "^" + queue + "$", "apply-to": "queues", "definition": definition})
}

func (v *tenant) rejectBeyond(queue string, length int) {
	v.govern("operator-policies", queue, object{"max-length": length, "overflow": "reject-publish"})
}

func (v *tenant) session10() *amqp10.Session {
	c := must.Get(amqp10.Dial(v.t.Context(), v.amqp, &amqp10.ConnOptions{HostName: "vhost:" + v.vhost}))(v.t)
	v.t.Cleanup(func() { c.Close() })
	return must.Get(c.NewSession(v.t.Context(), nil))(v.t)
}

func numbered(i, size int) []byte {
	body := make([]byte, size)
	binary.BigEndian.PutUint32(body, uint32(i))
	return body
}

// message10 has fields that AMQP 0-9-1 lacks. RabbitMQ cannot convert a UUID at all.
func message10(i int, withUUID bool) *amqp10.Message {
	m := amqp10.NewMessage(numbered(i, 16))
	m.Header = &amqp10.MessageHeader{Durable: true, Priority: 4}
	m.Properties = &amqp10.MessageProperties{Subject: new("s"), GroupSequence: new(uint32(7)), ReplyTo: new("/exchanges/e/k"), UserID: []byte("guest")}
	m.ApplicationProperties = object{"x-deduplication-header": "same"}
	if withUUID {
		m.ApplicationProperties["id"] = amqp10.UUID{1}
	}
	return m
}

func (v *tenant) fill10(address string, count int, withUUID func(i int) bool) {
	sender := must.Get(v.session10().NewSender(v.t.Context(), address, nil))(v.t)
	for i := range count {
		must.Succeed(v.t, sender.Send(v.t.Context(), message10(i, withUUID(i)), nil))
	}
}

// fillDuplicates publishes numbered messages with one deduplication key.
func (v *tenant) fillDuplicates(queue string, count int) {
	ch := v.channel()
	must.Succeed(v.t, ch.Confirm(false))
	for i := range count {
		m := amqp.Publishing{DeliveryMode: 2, Headers: amqp.Table{"x-deduplication-header": "same"}, Body: numbered(i, 16)}
		equal(v.t, "confirmed", must.Get(ch.PublishWithDeferredConfirm("", queue, false, false, m))(v.t).Wait(), true)
	}
}

// relocation is the migration of one vhost to a broker of its own.
type relocation struct {
	*testing.T
	src, dest *tenant
}

func newRelocation(t *testing.T, src tenant) relocation {
	src.t = t
	return relocation{t, &src, newTenant(startWithStreams(t), src.vhost)}
}

func (r relocation) migrate(code int, flags ...string) string {
	r.Helper()
	return r.dest.migrateFrom(&r.src.node, code, append(flags, "--vhost", r.src.vhost)...)
}

func (r relocation) start(flags ...string) *brokertest.Process {
	return startMigration(&r.src.node, &r.dest.node, append(flags, "--vhost", r.src.vhost)...)
}

func (r relocation) wantDepths(queue string, src, dest int) {
	r.Helper()
	equal(r, queue+" on the source and the destination", [2]int{r.src.depth(queue), r.dest.depth(queue)}, [2]int{src, dest})
}

// startStalled returns when the network has stopped a migration after some bytes from the source, or
// when the command has ended before that.
func (r relocation) startStalled(bytes int64, flags ...string) (*brokertest.Process, *proxy) {
	network := startProxy(r, "amqp://guest:guest@"+r.src.addr("amqp"))
	network.allow(bytes)
	command := r.start(append(flags, "--from-amqp", network.url)...)
	must.Within(r, 2*timeout, "the stall", func() bool { return network.total() >= bytes || !command.Running() })
	return command, network
}

func (r relocation) setAlarm(on bool) {
	var nodes []struct{ Name string }
	r.dest.api.Get(r, "/api/nodes", &nodes)
	r.dest.call("PUT", "/api/nodes/"+nodes[0].Name+"/limits", object{"disk_alarm": on})
}

// wantBalance expects a row of the final table, with single spaces.
func wantBalance(t testing.TB, out, row string) {
	t.Helper()
	contains(t, strings.Join(strings.Fields(out), " "), " "+row)
}

func quorum(deliveryLimit int) object {
	return object{"x-queue-type": "quorum", "x-delivery-limit": deliveryLimit}
}

// relocateAll runs its cases at once, because they mostly wait for the source's statistics.
func relocateAll(t *testing.T, src *node, cases map[string]func(relocation)) {
	tenants := map[string]*tenant{}
	for name := range cases { // first, because an export is no snapshot
		tenants[name] = newTenant(src, name)
	}
	var wg sync.WaitGroup
	for name, run := range cases {
		wg.Go(func() { t.Run(name, func(t *testing.T) { run(newRelocation(t, *tenants[name])) }) })
	}
	wg.Wait()
}

var lossCases = map[string]func(relocation){
	"delay-queue": delayQueueOutlivesItsMessages, "import": importKeepsMessages, "late-ttl": lateTTLIsRefused,
	"duplicates": duplicatesArrive, "amqp10": amqp10ArrivesUnchanged, "purged-source": shortfallFails,
	"purged-destination": dropsFail, "expiry": expiryExplainsShortfall, "young": youngMessagesDoNotExpire,
	"used": usedQueueDoesNotExpire, "expired-behind": expiryBehindTheHeadIsNamed,
}

func TestMigrateLosesNothing(t *testing.T) {
	t.Parallel()
	relocateAll(t, startFireMQ(t), lossCases)
}

func TestInteropMigrateLosesNothing(t *testing.T) {
	src := startRabbitMQ(t)
	relocateAll(t, src, lossCases)
	relocateAll(t, src, map[string]func(relocation){
		"all-unconvertible":  func(r relocation) { conversionFails(r, 5, func(int) bool { return true }) },
		"one-unconvertible":  func(r relocation) { conversionFails(r, 10, func(i int) bool { return i == 9 }) },
		"limit-1":            repeatedRunsRequeueNothing,
		"limit-0":            limitZeroIsRefused,
		"interrupt":          func(r relocation) { interruptRequeuesNothing(r) },
		"interrupt-amqp10":   func(r relocation) { interruptRequeuesNothing(r, "--amqp10-queues", "q") },
		"alarm":              blockedPassKeepsRunning,
		"redelivered":        func(r relocation) { redeliveriesMoveSingly(r) },
		"redelivered-amqp10": func(r relocation) { redeliveriesMoveSingly(r, "--amqp10-queues", "q") },
		"crash":              crashUsesUpTheLimit,
	})
}

func conversionFails(r relocation, count int, withUUID func(int) bool) {
	r.src.declare("q", object{"x-queue-type": "quorum"})
	r.src.fill10("/queues/q", count, withUUID)
	if strings.HasPrefix(brokertest.RabbitMQVersion(), "4.2.") {
		contains(r, r.migrate(1), "INTERNAL_ERROR", "select the queue with --amqp10-queues")
	}
	r.migrate(0, "--amqp10-queues", "q")
	r.dest.drain("q", count)
	equal(r, "a count of attempts remains", strings.Contains(r.dest.call("GET", "/api/global-parameters", nil), "firemq-migrate"), false)
}

func amqp10ArrivesUnchanged(r relocation) {
	const name = "a/b c+"
	r.src.declare(name, object{})
	must.Succeed(r, r.src.channel().QueueBind(name, "k", "amq.direct", false, nil))
	r.src.fill10("/exchanges/amq.direct/k", 3, func(int) bool { return true })
	r.dest.declare(name, object{"x-message-deduplication": true})
	contains(r, r.migrate(0, "--dry-run"), "warning: the source has had AMQP 1.0 clients", "--amqp10-queues")
	r.migrate(0, "--amqp10-queues", ".")
	r.wantDepths(name, 0, 3)
	arrived := r.dest.depth(name)
	receiver := must.Get(r.dest.session10().NewReceiver(r.Context(), "/queues/a%2Fb%20c%2B", nil))(r)
	for i := range arrived {
		got, want := must.Get(receiver.Receive(r.Context(), nil))(r), message10(i, true)
		must.Succeed(r, receiver.AcceptMessage(r.Context(), got))
		equal(r, "routing", fmt.Sprintln(got.Annotations["x-exchange"], got.Annotations["x-routing-key"]), "amq.direct k\n")
		if !reflect.DeepEqual([]any{got.Properties, got.ApplicationProperties, got.Data}, []any{want.Properties, want.ApplicationProperties, want.Data}) {
			r.Errorf("got %+v with %+v", got, got.Properties)
		}
	}
}

func repeatedRunsRequeueNothing(r relocation) {
	r.src.declare("q", quorum(1))
	r.src.fill("q", 50, 16)
	r.src.govern("policies", "q", object{"max-length": 10, "overflow": "reject-publish"}) // as after a burst
	out := r.migrate(1, "--timeout", "1s")
	contains(r, out, "has room for 10 of 50")
	wantBalance(r, out, "50 10 0 40 0 0 queue 'q'")
	r.migrate(1, "--timeout", "1s")
	r.migrate(1, "--timeout", "1s")
	r.wantDepths("q", 40, 10)
}

func limitZeroIsRefused(r relocation) {
	r.src.declare("q", quorum(0))
	r.src.fill("q", 50, 16)
	r.dest.rejectBeyond("q", 10)
	contains(r, r.migrate(1, "--timeout", "1s"), "is not moved: its delivery limit on the source is 0")
	r.wantDepths("q", 50, 0)
	r.migrate(1, "--timeout", "1s", "--allow-drops")
	r.wantDepths("q", 40, 10)
}

// With a delivery limit of 0, the source drops every message that is requeued.
func interruptRequeuesNothing(r relocation, flags ...string) {
	const count = 10_000
	r.src.declare("q", quorum(0))
	r.src.fill("q", count, 16)
	command, network := r.startStalled(20_000, append(flags, "--allow-drops")...)
	must.Succeed(r, command.Signal(syscall.SIGINT))
	network.allow(math.MaxInt64)
	equal(r, "status", command.Wait(r), 1)
	r.dest.awaitDeleted()
	equal(r, "messages on both brokers", r.src.depth("q")+r.dest.depth("q"), count)
}

func blockedPassKeepsRunning(r relocation) {
	const count = 3000
	r.src.declare("q", quorum(0))
	r.src.fill("q", count, 16)
	command, network := r.startStalled(20_000, "--allow-drops")
	r.setAlarm(true)
	network.allow(math.MaxInt64)
	r.dest.awaitReason("low on disk")
	must.Succeed(r, command.Signal(syscall.SIGINT))
	equal(r, "status", command.Wait(r), 1)
	r.setAlarm(false)
	r.migrate(0, "--allow-drops")
	r.wantDepths("q", 0, count)
}

func crashUsesUpTheLimit(r relocation) {
	const count = 3000
	r.src.declare("q", quorum(1))
	r.src.fill("q", count, 16)
	command, network := r.startStalled(20_000)
	command.Kill()
	r.dest.kill()
	network.cut()
	r.dest.launch()
	contains(r, r.migrate(1), "failed attempts have used 1")
	r.migrate(0, "--allow-drops")
	r.dest.drain("q", count)
}

func redeliveriesMoveSingly(r relocation, flags ...string) {
	r.src.declare("q", quorum(1))
	r.src.fill("q", 200, 16)
	must.Succeed(r, r.src.take("q", 100).Close())
	must.Eventually(r, "the requeue", func() bool { return r.src.depth("q") == 200 })
	command, network := r.startStalled(6000, flags...)
	if held := 200 - r.src.depth("q") - r.dest.depth("q"); held > 1 {
		r.Errorf("the shovel holds %d messages that are at their delivery limit", held)
	}
	network.allow(math.MaxInt64)
	<-command.Exited()
	r.wantDepths("q", 0, 200)
}

func delayQueueOutlivesItsMessages(r relocation) {
	r.src.declare("work", object{})
	r.src.declare("delay", object{"x-message-ttl": 12_000, "x-expires": 14_000, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "work"})
	r.migrate(0, "--definitions-only")
	time.Sleep(3 * time.Second) // longer than the margin between the two timers
	r.src.fill("delay", 20, 16)
	contains(r, r.migrate(0, "--messages-only"), "the command renews it")
	must.Eventually(r, "the dead letters", func() bool { return r.dest.depth("work") == 20 })
}

func importKeepsMessages(r relocation) {
	r.dest.declare("audit", object{})
	r.dest.fill("audit", 100, 16)
	r.src.call("PUT", r.src.path("policies", "short"), object{"pattern": ".*", "definition": object{"max-length": 10}})
	contains(r, r.migrate(0, "--dry-run"), "Queue 'audit'", "loses 90 messages")
	contains(r, r.migrate(1), "--allow-drops")
	r.wantDepths("audit", -1, 100)
	r.migrate(0, "--allow-drops")
	r.wantDepths("audit", -1, 10)
}

func lateTTLIsRefused(r relocation) {
	r.src.declare("q", object{})
	r.src.fill("q", 100, 16)
	r.src.govern("policies", "q", object{"message-ttl": 3000})
	must.Eventually(r, "the policy in the statistics", func() bool {
		return strings.Contains(r.src.call("GET", r.src.path("queues", "q"), nil), "message-ttl")
	})
	contains(r, r.migrate(0, "--dry-run"), "is not moved", "message-ttl of 3000 ms comes from a policy")
	r.migrate(1)
	r.wantDepths("q", 100, 0)
	r.dest.call("DELETE", r.dest.path("policies", "q"), nil) // as the error advises
	r.migrate(0, "--messages-only")
	r.wantDepths("q", 0, 100)
}

func duplicatesArrive(r relocation) {
	r.src.declare("q", object{})
	r.src.fillDuplicates("q", 20)
	r.dest.declare("q", object{"x-message-deduplication": true})
	out := r.migrate(0)
	contains(r, out, "bypasses", "\n20 messages moved")
	wantBalance(r, out, "20 20 0 0 0 0 queue 'q'")
	r.wantDepths("q", 0, 20)
}

// migrateAround calls event while the queue q is full at a length.
func (r relocation) migrateAround(length, code int, event func(), flags ...string) string {
	r.dest.rejectBeyond("q", length)
	out := make(chan string, 1)
	go func() {
		defer close(out)
		out <- r.migrate(code, flags...)
	}()
	r.dest.awaitReason("rejects messages")
	event()
	r.dest.call("DELETE", r.dest.path("operator-policies", "q"), nil)
	return <-out
}

func shortfallFails(r relocation) {
	r.src.declare("q", object{})
	r.src.fill("q", 50, 16)
	out := r.migrateAround(0, 1, func() { r.src.call("DELETE", r.src.path("queues", "q")+"/contents", nil) })
	wantBalance(r, out, "50 1 0 0 0 49 queue 'q'")
}

func dropsFail(r relocation) {
	r.src.declare("q", object{})
	r.src.fill("q", 50, 16)
	out := r.migrateAround(10, 1, func() { r.dest.call("DELETE", r.dest.path("queues", "q")+"/contents", nil) })
	wantBalance(r, out, "50 50 10 0 0 0 queue 'q'")
}

func expiryExplainsShortfall(r relocation) {
	r.src.declare("q", object{"x-message-ttl": 12_000})
	r.src.fill("q", 50, 16)
	out := r.migrateAround(0, 0, func() { must.Eventually(r, "the expiry", func() bool { return r.src.depth("q") == 0 }) })
	wantBalance(r, out, "50 1 0 0 49 0 queue 'q'")
}

func youngMessagesDoNotExpire(r relocation) {
	r.src.declare("q", object{"x-message-ttl": 7 * 24 * anHour})
	r.src.fill("q", 50, 16)
	out := r.migrateAround(0, 1, func() { r.src.call("DELETE", r.src.path("queues", "q")+"/contents", nil) })
	wantBalance(r, out, "50 1 0 0 0 49 queue 'q'")
}

func usedQueueDoesNotExpire(r relocation) {
	r.src.declare("q", object{"x-expires": anHour})
	r.src.fill("q", 3000, 16) // more than a shovel prefetches
	out := r.migrateAround(10, 1, func() { r.src.call("DELETE", r.src.path("queues", "q"), nil) })
	contains(r, out, "are not known to have arrived")
}

func expiryBehindTheHeadIsNamed(r relocation) {
	r.src.declare("q", object{})
	r.src.fill("q", 1, 16)
	ch := r.src.channel()
	must.Succeed(r, ch.Confirm(false))
	for range 10 { // the command takes longer than 1 ms to start
		confirmation := must.Get(ch.PublishWithDeferredConfirm("", "q", false, false, amqp.Publishing{DeliveryMode: 2, Expiration: "1"}))(r)
		equal(r, "confirmed", confirmation.Wait(), true)
	}
	out := r.migrate(1)
	wantBalance(r, out, "11 1 0 0 0 10 queue 'q'")
	contains(r, out, "an expiration that had passed")
}

func TestMigrateOutput(t *testing.T) {
	t.Parallel()
	src, dest := startWithStreams(t, "--stomp", brokertest.AnyPort), startWithStreams(t)
	src.declare("q", nil)
	src.declare("log", streamType)
	src.fill("q", 2, 16)
	if out := dest.run("migrate", "--from", src.http); strings.Contains(out, "RabbitMQ") || !strings.Contains(out, "removed from the source FireMQ") {
		t.Errorf("the source has another name in:\n%s", out)
	}
	out := dest.migrateFrom(src, 0, "--json")
	contains(t, out, `"name":"q","had":2,"arrived":2,"dropped":0,"remaining":0,`, `{"result":"2 messages moved"}`)
	for line := range strings.Lines(out) {
		equal(t, "valid JSON: "+line, json.Valid([]byte(line)), true)
	}
}

func TestMovesNeedAnAdministratorAndValidInput(t *testing.T) {
	t.Parallel()
	n := startFireMQ(t)
	n.declare("q", nil)
	const move = "/api/moves/%2F/q"
	maker := n.addUser("maker", "policymaker", ".*")
	for _, route := range [][2]string{{"GET", move}, {"PUT", move}, {"POST", move + "/stop"}, {"POST", move + "/renew"}, {"POST", "/api/check-moves"}} {
		status, _ := maker.api.Request(route[0], route[1], nil)
		equal(t, fmt.Sprint(route), status, 401)
	}
	valid := object{"id": "1", "uri": maker.amqp, "messages": 1}
	for _, step := range []struct {
		body   object
		status int
	}{{object{"uri": maker.amqp}, 400}, {object{"uri": "amqp://", "messages": 1}, 400}, {valid, 201}, {valid, 409}} {
		status, text := n.api.Request("PUT", move, step.body)
		equal(t, text, status, step.status)
	}
	contains(t, n.call("GET", move, nil), `"id":"1"`)
	contains(t, n.run("ctl", "delete-shovel", "firemq-migrate.q"), "deleted")
	contains(t, n.call("GET", move, nil), `"pass":null`)
}

func TestMigrateRefusesAnOlderDestination(t *testing.T) {
	t.Parallel()
	src, dest := startFireMQ(t), startFireMQ(t)
	src.declare("q", nil)
	src.fill("q", 2, 16)
	dest.addUser("admin", "administrator", ".*") // guest cannot log in through a proxy
	routes := http.NewServeMux()
	routes.Handle("/api/check-moves", http.NotFoundHandler())
	routes.Handle("/", httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: dest.addr("http")}))
	server := httptest.NewServer(routes)
	defer server.Close()
	older := &node{t: t, http: "http://admin:hunter2@" + server.Listener.Addr().String()}
	contains(t, older.migrateFrom(src, 1), "nothing was changed; upgrade it")
	equal(t, "depths", [2]int{src.depth("q"), dest.depth("q")}, [2]int{2, -1})
}
