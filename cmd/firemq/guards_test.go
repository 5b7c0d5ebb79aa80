package main

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/rabbitmq/amqp091-go"

	core "github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/internal/apiclient"
	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/private"
	"github.com/firemq/firemq/mgmt/api"
	"github.com/firemq/firemq/server"
)

// guardedBroker is a ctlScript whose broker also has clients.
type guardedBroker struct {
	ctlScript
	server     *server.Server
	amqp, fire string
}

func newGuardedBroker(t *testing.T, o server.Options) guardedBroker {
	const free = "127.0.0.1:0"
	o.AMQP, o.Fire, o.HTTP, o.Ephemeral = free, free, free, o.Data == ""
	s := must.Get(server.Start(t.Context(), o))(t)
	t.Cleanup(func() { s.Shutdown(context.Background()) })
	script := ctlScript{t: t, url: "http://" + s.HTTPAddr().String()}
	return guardedBroker{script, s, "amqp://" + s.AMQPAddr().String(), "fire://" + s.FireAddr().String()}
}

func (s guardedBroker) await(line, text string) {
	s.t.Helper()
	must.Eventually(s.t, text+" from "+line, func() bool { return strings.Contains(s.want(0, line).out, text) })
}

// hang starts a consumer of q that holds n messages. It returns the name of its connection.
func (s guardedBroker) hang(n int) string {
	conn := must.Get(amqp091.Dial(s.amqp))(s.t)
	s.t.Cleanup(func() { conn.Close() })
	ch := must.Get(conn.Channel())(s.t)
	deliveries := must.Get(ch.Consume("q", "", false, false, false, false, nil))(s.t)
	for range n {
		must.Succeed(s.t, ch.Publish("", "q", false, false, amqp091.Publishing{}))
		<-deliveries
	}
	return fmt.Sprint(conn.LocalAddr(), " -> ", conn.RemoteAddr())
}

// expect is want for any command. It adds the last arguments unsplit.
func (s guardedBroker) expect(succeeds bool, text, line string, last ...string) {
	s.t.Helper()
	r := runWith(s.t.Context(), map[string]string{"FIREMQ_HTTP_URL": s.url}, s.in, append(strings.Fields(line), last...)...)
	if (r.status == 0) != succeeds || !strings.Contains(r.out+r.err, text) {
		s.t.Errorf("%s %s: got %+v, want success %t and %q", line, last, r, succeeds, text)
	}
}

var guardClosing = func() (rules core.Rules) {
	*private.Of(&rules).GuardClosing() = true
	return rules
}()

func TestClosingReportsDropsByDefault(t *testing.T) {
	for _, c := range []struct{ line, want string }{
		{"ctl close-connection NAME", "up to 2 messages may be lost"},
		{"rabbitmqctl close_connection NAME why", "loses up to 2 messages"},
		{"rabbitmqctl close_all_connections why", "loses up to 2 messages"},
		{"rabbitmqctl close_all_user_connections guest why", "loses up to 2 messages"},
		{"rabbitmqadmin close connection name=NAME", "loses up to 2 messages"},
	} {
		s := newGuardedBroker(t, server.Options{})
		s.want(0, "declare-queue q --arg x-max-length=1")
		name := s.hang(3)
		s.expect(false, "would drop 2", "ctl close-connection --allow-drops=false", name)
		s.expect(false, "would lose 2", "ctl close-connection --max-lost 1", name)
		words := strings.Fields(c.line)
		for i := range words {
			words[i] = strings.ReplaceAll(words[i], "NAME", name)
		}
		s.expect(true, c.want, "", words...)
		s.await("list connections --json", "[]")
		s.await("inventory q", "1 ready")
	}
}

func TestCloseThatLosesNothingReportsNoLoss(t *testing.T) {
	s := newGuardedBroker(t, server.Options{Data: t.TempDir(), Rules: guardClosing})
	const fullTo = " --arg x-max-length=1 --arg x-dead-letter-exchange= --arg x-dead-letter-routing-key="
	s.want(0, "declare-queue last")
	s.want(0, "declare-queue relay"+fullTo+"last")
	s.want(0, "declare-queue q --arg x-message-ttl=3600000"+fullTo+"relay") // which puts one message at risk
	s.want(0, "publish amq.default relay x")
	r := runWith(t.Context(), map[string]string{"FIREMQ_HTTP_URL": s.url}, "", "ctl", "close-connection", s.hang(6))
	if r.status != 0 || r.err != "" {
		t.Errorf("got %+v, want neither a loss nor an undo command", r)
	}
	s.await("inventory last", "5 ready")
}

func TestRefusedCloseEndsTheOtherConnectionsOfAUser(t *testing.T) {
	for _, query := range []string{"?allow-drops=false", "?max-lost=1"} {
		s := newGuardedBroker(t, server.Options{})
		s.want(0, "declare-queue q --arg x-max-length=1")
		s.hang(3)
		idle := must.Get(amqp091.Dial(s.amqp))(t)
		closed := idle.NotifyClose(make(chan *amqp091.Error, 1))
		client := apiclient.Client{URL: s.url, User: "guest", Password: "guest"}
		_, _, err := client.Do(t.Context(), apiclient.Request{Method: "DELETE", Path: api.Path("connections", "username", "guest") + query})
		if apiclient.Status(err) != http.StatusConflict || !strings.Contains(err.Error(), "only 1 of the 2 connections were closed") {
			t.Fatalf("%s: got %v, want a conflict", query, err)
		}
		if e := <-closed; e.Code != amqp091.ConnectionForced {
			t.Errorf("%s: the idle connection ended with %v", query, e)
		}
		s.want(0, "inventory q", "3 unacknowledged")
	}
}

func TestClosingStopsBeforeDrops(t *testing.T) {
	s := newGuardedBroker(t, server.Options{Rules: guardClosing})
	s.want(0, "declare-queue q --arg x-max-length=100")
	name := s.hang(1000)
	client := apiclient.Client{URL: s.url, User: "guest", Password: "guest"}
	report, _, err := client.Do(t.Context(), apiclient.Request{Method: "GET", Path: api.Path("health", "report") + "?patience=0"})
	if !strings.Contains(string(report), `would lose 900 messages. Preview that with \"firemq ctl close-connection --dry-run`) {
		t.Errorf("the finding omits the loss: %v %s", err, report)
	}
	s.expect(true, "900 messages would be lost", "ctl close-connection --dry-run", name)
	s.expect(false, "would drop 900", "ctl close-connection", name)
	s.expect(false, "would lose 900", "ctl close-connection --max-lost 899", name)
	s.expect(false, "would drop 900", "rabbitmqctl close_connection", name, "why")
	s.expect(false, "would drop 900", "rabbitmqctl close_all_connections why")
	s.expect(false, "would drop 900", "rabbitmqctl close_all_user_connections guest why")
	s.want(0, "inventory q", "1000 unacknowledged")
	s.expect(true, "up to 900 messages may be lost", "ctl close-connection --allow-drops", name)
	s.await("inventory q", "100 ready")
}

func TestClosingCountsAllConnectionsOfAUser(t *testing.T) {
	s := newGuardedBroker(t, server.Options{Rules: guardClosing})
	s.want(0, "declare-queue q --arg x-max-length=1")
	for range 2 {
		conn := must.Get(amqp091.Dial(s.amqp))(t)
		defer conn.Close()
		s.want(0, "publish amq.default q x")
		_, _, err := must.Get(conn.Channel())(t).Get("q", false)
		must.Succeed(t, err)
	}
	client := apiclient.Client{URL: s.url, User: "guest", Password: "guest"}
	_, _, err := client.Do(t.Context(), apiclient.Request{Method: "DELETE", Path: api.Path("connections", "username", "guest")})
	if apiclient.Status(err) != http.StatusConflict {
		t.Errorf("got %v, want a conflict", err)
	}
	s.expect(true, "", "rabbitmqctl close_all_user_connections --allow-drops guest why")
	s.await("inventory q --json", `{"ready":1}`)
}

func TestGuardOffAllowsDropsByDefault(t *testing.T) {
	newGuardedBroker(t, server.Options{TransferGuard: core.GuardOff, Rules: guardClosing}).expectDropsByDefault()
	newGuardedBroker(t, server.Options{TransferGuard: core.GuardLimits, GuardOnlyTransfers: true, Rules: guardClosing}).expectDropsByDefault()
}

func (s guardedBroker) expectDropsByDefault() {
	s.want(0, "declare-queue q --arg x-max-length=1")
	name := s.hang(3)
	s.expect(false, "would drop 2", "ctl close-connection --allow-drops=false", name)
	s.expect(true, "up to 2 messages may be lost", "ctl close-connection", name)
	s.await("inventory q", "1 ready")
	s.in = `{"body":"new"}`
	s.expect(false, "would drop", "pub --json --queue q --allow-drops=false --url", s.fire)
	s.expect(true, "1 message confirmed", "pub --json --queue q --url", s.fire)
}

func TestPubJSONStopsBeforeDrops(t *testing.T) {
	s := newGuardedBroker(t, server.Options{})
	s.in = strings.Repeat(`{"body":"new"}`+"\n", 1500)
	s.want(0, "declare-queue q --arg x-max-length=100")
	s.want(0, "bind amq.fanout q")
	for _, url := range []string{s.fire, s.amqp} {
		for _, to := range []string{"--queue q", "amq.fanout key"} {
			s.want(0, "purge q")
			s.expect(true, "", "pub --queue q --count 50 old --url", url)
			s.expect(false, "confirmed: 50 of 1500 messages; unconfirmed lines: 51-1500", "pub --json "+to+" --url", url)
			s.want(0, "browse q", "old")
			s.expect(false, "--allow-drops", "pub --json "+to+" --url", url)
			s.expect(true, "1500 messages confirmed", "pub --json --allow-drops "+to+" --url", url)
		}
	}
	s.want(0, "declare-queue dead --arg x-max-length=200")
	for i, c := range []struct{ args, want string }{
		{"x-max-length=100 --arg x-dead-letter-exchange= --arg x-dead-letter-routing-key=dead", "confirmed: 300 of"},
		{"x-max-length=100 --arg x-dead-letter-exchange=missing", "confirmed: 100 of"},
		{"x-max-length-bytes=30", "confirmed: 10 of"},
		{"x-message-ttl=0", "its TTL is 0"},
		{"x-queue-type=stream --arg x-max-length-bytes=5000 --arg x-stream-max-segment-size-bytes=1000", "size limit"},
	} {
		s.want(0, fmt.Sprintf("declare-queue q%d --arg %s", i, c.args))
		s.expect(false, c.want, fmt.Sprintf("pub --json --queue q%d --url", i), s.fire)
	}
}

func TestImportPreviewCountsCancelledConsumers(t *testing.T) {
	s := newGuardedBroker(t, server.Options{})
	s.want(0, "declare-queue q --auto-delete")
	s.hang(100)
	for _, c := range []struct {
		read   string
		atRisk int
	}{{".*", 0}, {"^q$", 0}, {"^other$", 100}} {
		s.in = `{"permissions": [{"user": "guest", "vhost": "/", "configure": ".*", "write": ".*", "read": "` + c.read + `"}]}`
		var preview api.Preview
		must.Succeed(t, json.Unmarshal([]byte(s.want(0, "import --dry-run --json").out), &preview))
		if preview.AtRisk != c.atRisk {
			t.Errorf("read %s: got %+v, want %d messages at risk", c.read, preview, c.atRisk)
		}
	}
	s.want(0, "import")
	s.await("list queues --json", "[]")
}

func TestPreviewCountsTheBacklogOfALink(t *testing.T) {
	up, s := newGuardedBroker(t, server.Options{}), newGuardedBroker(t, server.Options{})
	for _, line := range []string{
		"declare-exchange x fanout", "declare-queue q", "bind x q", `set-policy full ^q$ {"max-length":10,"overflow":"reject-publish"}`,
		`set-upstream east {"uri":"` + up.amqp + `","prefetch-count":100}`, `set-upstream-set some [{"upstream":"east"}]`,
		`set-policy fed ^x$ {"federation-upstream-set":"some"}`,
	} {
		s.want(0, line)
	}
	s.await("list federation-links", "running")
	up.expect(true, "", "pub x key m --count 500 --url", up.fire)
	up.await("inventory", "390 ready, 100 unacknowledged")
	s.await("delete-policy fed --dry-run", "490 messages would be lost")

	s.in = `{"parameters": [{"vhost": "/", "component": "federation-upstream-set", "name": "some", "value": [{"upstream": "west"}]}]}`
	for _, line := range []string{
		"delete-policy fed", `set-policy other ^x$ {"alternate-exchange":"y"} --priority 1`, "delete-exchange x", "delete-vhost /",
		"delete-upstream east", "delete-upstream-set some", "import", "unbind x q", "delete-queue q",
	} {
		s.want(0, line+" --dry-run", "A federation link of exchange 'x' in vhost '/' loses 490 messages")
		s.want(1, line+" --max-lost 489", "would lose")
	}
	s.want(0, `set-policy full ^q$ {"max-length":10} --dry-run`, "490 more messages can be lost later")
	s.want(0, `set-policy other ^x$ {"federation-upstream":"east"} --priority 1 --dry-run --max-lost 0`)

	must.Succeed(t, up.server.Shutdown(t.Context()))
	s.want(0, "delete-policy fed --dry-run", "Upstream 'east' cannot be asked", "The loss is unknown")
	s.want(1, "delete-policy fed --max-lost 1000", "cannot be counted")
	s.want(0, "delete-policy fed")
}

func TestPreviewCannotCountTheBacklogOfAShovel(t *testing.T) {
	s := newCtlScript(t)
	s.in = `{"parameters": [{"vhost": "/", "component": "shovel", "name": "s",
		"value": {"src-uri": "amqp://", "src-exchange": "amq.fanout", "dest-uri": "amqp://", "dest-queue": "q"}}]}`
	s.want(0, "import --max-lost 0")
	s.want(0, "import --max-lost 0") // an unchanged shovel keeps running
	s.in = strings.Replace(s.in, "amq.fanout", "amq.topic", 1)
	s.want(1, "import --max-lost 0", "cannot be counted")
	s.want(0, "delete-vhost / --dry-run", "Shovel 's' in vhost '/' can lose an unknown number of messages")
}
