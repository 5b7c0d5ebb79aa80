package prometheus

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/mgmt/api"
	"github.com/firemq/firemq/test/internal/brokertest"
)

func rulesText(t *testing.T) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(brokertest.Root(), "deploy", "prometheus", "alerts.yml"))
	must.Succeed(t, err)
	return string(text)
}

// warmUp is the condition that ends a failover in the rules.
const warmUp = "firemq_serving_seconds > 120"

// shortened replaces every window, offset and "for" of the rules with two seconds. The thresholds
// stay, and TestAlerts covers the real durations.
func shortened(rules string) string {
	rules = strings.Replace(rules, warmUp, "firemq_serving_seconds > 2", 1)
	return regexp.MustCompile(`(\[|offset |for: )\d+[mh]\b`).ReplaceAllString(rules, "${1}2s")
}

// series returns the label sets of a query's result.
func (p *prometheus) series(expr string) (list []map[string]string, err error) {
	var data struct {
		Result []struct{ Metric map[string]string }
	}
	err = p.ask("/api/v1/query?query="+url.QueryEscape(expr), &data)
	for _, r := range data.Result {
		list = append(list, r.Metric)
	}
	return list, err
}

// await waits until a query has a result.
func (p *prometheus) await(t *testing.T, expr string) {
	t.Helper()
	err := must.Poll(every, limit, func() error {
		if why := p.check(expectation{expr: expr}); why != "" {
			return errors.New(why)
		}
		return nil
	})
	if err != nil {
		alerts, _ := p.series("ALERTS")
		t.Fatalf("%s: %v; alerts: %v", expr, err, alerts)
	}
}

// fires waits until an alert with the given labels fires, and its summary matches a pattern.
func (p *prometheus) fires(t *testing.T, name, labels, summary string) {
	t.Helper()
	p.await(t, fmt.Sprintf(`ALERTS{alertname=%q, alertstate="firing", %s}`, name, labels))
	want := regexp.MustCompile("^" + summary + "$")
	must.Within(t, limit, name+" says "+summary, func() bool {
		var data struct {
			Alerts []struct{ Annotations map[string]string }
		}
		must.Succeed(t, p.ask("/api/v1/alerts", &data))
		for _, a := range data.Alerts {
			if want.MatchString(a.Annotations["summary"]) {
				return true
			}
		}
		return false
	})
}

func findings(t *testing.T, b *brokertest.Broker, patience int) []api.Finding {
	t.Helper()
	var r api.Report
	b.API.Get(t, fmt.Sprint("/api/health/report?patience=", patience), &r)
	// The tests may run in a container.
	return slices.DeleteFunc(r.Findings, func(f api.Finding) bool { return f.Code == "data-not-on-volume" })
}

// reports waits for a health finding whose cause matches a pattern.
func reports(t *testing.T, b *brokertest.Broker, code, cause string) {
	t.Helper()
	want := regexp.MustCompile(cause)
	must.Succeed(t, must.Poll(every, limit, func() error {
		all := findings(t, b, 1)
		if !slices.ContainsFunc(all, func(f api.Finding) bool { return f.Code == code && want.MatchString(f.Cause) }) {
			return fmt.Errorf("no finding %s with %q in %+v", code, cause, all)
		}
		return nil
	}))
}

// startHealthy starts a broker on which clients use every protocol until the test ends.
func startHealthy(t *testing.T) *site {
	t.Helper()
	s := startSite(t, 90*day, "--bucket", "file://"+t.TempDir())
	for _, name := range []string{"max-bytes", "max-publish-rate"} {
		s.API.Call(t, "PUT", "/api/vhost-limits/%2F/"+name, map[string]int{"value": 1 << 30})
	}
	secure, err := amqp.DialTLS("amqps://guest:guest@"+s.Addr("amqps"), &tls.Config{InsecureSkipVerify: true})
	must.Succeed(t, err)
	t.Cleanup(func() { secure.Close() })
	ch := channel(t, dial(t, strings.Replace(s.AMQPURL, "guest:guest", "external:secret", 1)))

	// These keep growing by design: streams without consumers, and sessions that are offline.
	declare(t, ch, "archive", "stream")
	declare(t, ch, "shovelled", "stream")
	must.Succeed(t, fill(ch, "", "archive", 10_001))
	s.commitOffset(t, "billing", "shovelled", 0)
	offlineSession(t, s.addresses, "sleeper", "news")
	offlineSession(t, s.addresses, "member", "$share/group/news")
	device := dialMQTT(t, s.addresses, "device", true)
	declare(t, ch, "move", "classic")
	s.tlsShovel(t, "move", 90*day)
	s.federate(t, "east", "amqp://")
	must.Succeed(t, ch.QueueBind("archive", "federated", "amq.fanout", false, nil))

	trips := []roundTrip{
		amqpClient(t, secure, "classic"), amqpClient(t, secure, "quorum"), amqpClient(t, secure, "stream"),
		amqp10Client(t, s.addresses, "quorum"), mqttClient(t, s.addresses), stompClient(t, s.addresses, "classic"),
		streamClient(t, s.addresses), fireClient(t, s, "classic"),
	}
	repeat(t, func() error {
		err := errors.Join(fill(ch, "", "archive", 10), fill(ch, "", "move", 1), fill(ch, "amq.direct", "federated", 1),
			done(device.Publish("nobody/listens", 1, true, "x")))
		for _, trip := range trips {
			err = errors.Join(err, trip())
		}
		return err
	})
	must.Within(t, limit, "the links run and the sessions are offline", func() bool {
		metrics := string(get(t, s.HTTPURL+"/metrics"))
		return strings.Contains(metrics, `firemq_shovel_up{vhost="/",shovel="move"} 1`) &&
			strings.Contains(metrics, `rabbitmq_federation_links{status="running"} 1`) &&
			strings.Contains(metrics, "firemq_mqtt_offline_sessions 2")
	})
	return s
}

func TestHealthyBrokerRaisesNoAlert(t *testing.T) {
	t.Parallel()
	s := startHealthy(t)
	p := startPrometheus(t, s.Broker)
	for _, protocol := range []string{"amqp091", "amqp10", "mqtt311", "stomp12", "stream", "fire1"} {
		p.await(t, fmt.Sprintf(`sum(rate(rabbitmq_global_messages_delivered_total{protocol=%q}[%s])) > 0`, protocol, span))
	}
	for _, expr := range []string{
		`firemq_mqtt_offline_session_messages{client_id="sleeper"} > 0`,
		`firemq_mqtt_offline_session_messages{client_id=""} > 0`,
		`firemq_mqtt_retained_messages == 1`,
		`rate(firemq_shovel_forwarded_total[2s]) > 0`,
		`rate(firemq_federation_link_forwarded_total[2s]) > 0`,
		`count(firemq_certificate_expiry_timestamp_seconds) == 3`,
		`firemq_auth_backend_up == 1`,
		`firemq_bucket_points > 0`,
		`firemq_queue_messages_ready{queue="archive"} offset 6s > 10000`, // three of the rules' windows have passed
	} {
		p.await(t, expr)
	}
	// The two exceptions depend on the speed of the machine: a scrape times out after 250 ms here.
	alerts, err := p.series(`count_over_time(ALERTS{alertname!~"FireMQDown|FireMQSyncSlow"}[1h])`)
	if err != nil || len(alerts) > 0 {
		t.Errorf("pending or firing alerts: %v, %v", alerts, err)
	}
	var rules struct {
		Groups []struct {
			Rules []struct{ Name, Health, LastError string }
		}
	}
	must.Succeed(t, p.ask("/api/v1/rules", &rules))
	for _, r := range rules.Groups[0].Rules {
		if r.Health != "ok" {
			t.Errorf("rule %s is %s: %s", r.Name, r.Health, r.LastError)
		}
	}
	if list := findings(t, s.Broker, 5); len(list) > 0 {
		t.Errorf("health findings: %+v", list)
	}
}

func TestAlertsFireOnFaults(t *testing.T) {
	t.Parallel()
	s := startSite(t, 3*day, "--mqtt-max-sessions", "2", "--mqtt-max-retained", "100KiB")
	p := startPrometheus(t, s.Broker)
	ch := channel(t, dial(t, s.AMQPURL))

	// One stream consumer runs out of credit, and the other is slower than the publisher.
	declare(t, ch, "events", "stream")
	must.Succeed(t, fill(ch, "", "events", 11_000))
	subscribeStream(t, s.addresses, "events", "analytics", 1)
	must.Succeed(t, ch.Qos(1, 0, false))
	slow, err := ch.Consume("events", "slow", false, false, false, false, fromStart("stream"))
	must.Succeed(t, err)

	declare(t, ch, "orders", "classic")
	must.Succeed(t, fill(ch, "", "orders", 10_001))
	offlineSession(t, s.addresses, "sleeper", "news")
	offlineSession(t, s.addresses, "idle", "other")
	must.Succeed(t, fill(ch, "amq.topic", "news", 10_000))
	must.Succeed(t, done(dialMQTT(t, s.addresses, "device", true).Publish("image", 1, true, make([]byte, 90<<10))))

	declare(t, ch, "shovelled", "stream")
	refuses := brokertest.FreeAddress(t)
	s.shovel(t, "broken", "amqp://app:secret@"+refuses)
	s.tlsShovel(t, "expired", -day)
	s.federate(t, "east", "amqps://app:secret@"+refuses+"?certfile="+s.certificate(t, "east", -day))
	s.certificate(t, "server", 90*day, 5*day) // the listener reloads a chain whose CA expires first
	s.backendDown.Store(true)
	repeat(t, func() error {
		ctx, cancel := context.WithTimeout(context.Background(), every)
		defer cancel()
		if c, err := brokertest.DialFire(ctx, strings.Replace(s.FireURL, "guest:guest", "external:secret", 1)); err == nil {
			c.Close()
			return errors.New("a user logged in while the backend was down")
		}
		d, err := receive(slow)
		if err != nil {
			return err
		}
		return errors.Join(d.Ack(false), fill(ch, "", "events", 50), fill(ch, "", "orders", 50))
	})

	for _, c := range []struct{ alert, labels, summary, code, cause string }{
		{"StreamConsumerStalled", `consumer="analytics"`, `Consumer analytics of stream events in vhost / has stopped, \d+ messages behind`,
			"stream-consumer-stalled", `'analytics'.* no credit left`},
		{"StreamConsumerLagging", `consumer="slow"`, `Consumer slow of stream events .* its lag is growing`,
			"stream-consumer-lagging", `'slow'`},
		{"QueueGrows", `queue="orders"`, `Queue orders in vhost / grows .*`, "queue-without-consumer", `messages are waiting`},
		{"QueueWithoutConsumers", `queue="orders"`, `Queue orders in vhost / has messages but no consumers`, "queue-without-consumer", ``},
		{"ShovelDown", `shovel="broken"`, `Shovel broken in vhost / cannot forward messages`,
			"shovel-failing", `^Cannot connect to the destination ` + refuses + `: connection refused\.$`},
		{"FederationLinkDown", `upstream="east"`, `Federated exchange amq.fanout in vhost / cannot receive messages from upstream east`,
			"federation-link-failing", refuses + `: connection refused\.$`},
		{"MQTTOfflineBacklog", `client_id="sleeper"`, `Offline MQTT client sleeper in vhost / has 10000 queued messages`,
			"mqtt-offline-backlog", `^Client 'sleeper' .* expires in 23 hours`},
		{"MQTTSessionsHigh", `vhost="/"`, `Vhost / uses 100% of its limit of persistent MQTT sessions`, "mqtt-sessions-near-limit", `2 of 2`},
		{"MQTTRetainedHigh", `vhost="/"`, `Retained MQTT messages in vhost / on \S+ use 90\.\d+% of their quota`,
			"mqtt-retained-near-limit", `90 percent`},
		{"CertificateExpiring", `use="listener"`, `The listener certificate CN=server-ca on \S+ expires in 4d 23h .*`,
			"certificate-expiring", `'CN=server-ca' .* the amqps listener`},
		{"CertificateExpiring", `use="auth_backend"`, `The auth_backend certificate CN=backend on \S+ expires in 2d 23h .*`,
			"certificate-expiring", `the http authentication backend`},
		{"CertificateExpired", `use="shovel"`, `The shovel certificate CN=expired on \S+ has expired`,
			"certificate-expired", `shovel 'expired' in vhost '/'`},
		{"CertificateExpired", `use="upstream"`, `The upstream certificate CN=east on \S+ has expired`,
			"certificate-expired", `upstream 'east' in vhost '/'`},
		{"AuthBackendFailing", `backend="http"`, `Requests from \S+ to its http authentication backend are failing`, "auth-backend-failing", `http`},
	} {
		p.fires(t, "FireMQ"+c.alert, c.labels, c.summary)
		reports(t, s.Broker, c.code, c.cause)
	}
	p.await(t, `firemq_auth_backend_up == 0`)
	wrong, err := p.series(`ALERTS{alertname=~"FireMQQueue.*", queue!="orders"}`)
	if err != nil || len(wrong) > 0 {
		t.Errorf("queue alerts match streams or MQTT sessions: %v, %v", wrong, err)
	}

	s.certificate(t, "server", 90*day)
	s.certificate(t, "expired", 90*day)
	s.certificate(t, "east", 90*day)
	p.await(t, `count(firemq_certificate_expiry_timestamp_seconds > time() + 80 * 86400) == 3
		and absent(ALERTS{alertname=~"FireMQCertificate.*", use!="auth_backend"})`)

	// FireMQMemoryHigh divides the alarm's own figure by the alarm's limit.
	setLimit(t, s.Broker, "", "memory", "1MB")
	defer setLimit(t, s.Broker, "", "memory", "1GB") // a blocked connection cannot close
	p.fires(t, "FireMQMemoryAlarm", "", `\S+ has reached its memory limit and blocks publishers`)
	p.fires(t, "FireMQMemoryHigh", "", `\S+ uses \S+ of its memory limit`)
}

// TestRunbookLinks checks that every alert links to an existing page and heading of the manual.
func TestRunbookLinks(t *testing.T) {
	rules := rulesText(t)
	links := regexp.MustCompile(`runbook_url: https://github.com/firemq/firemq/blob/main/(docs/[a-z-]+\.md)(?:#(\S+))?\n`).FindAllStringSubmatch(rules, -1)
	if alerts := strings.Count(rules, "- alert:"); len(links) != alerts {
		t.Errorf("%d alerts have %d links", alerts, len(links))
	}
	heading, punctuation := regexp.MustCompile(`(?m)^#+ (.+)$`), regexp.MustCompile(`[^a-z0-9 _-]`)
	for _, link := range links {
		page, err := os.ReadFile(filepath.Join(brokertest.Root(), link[1]))
		must.Succeed(t, err)
		anchors := []string{""}
		for _, h := range heading.FindAllStringSubmatch(string(page), -1) {
			anchors = append(anchors, strings.ReplaceAll(punctuation.ReplaceAllString(strings.ToLower(h[1]), ""), " ", "-"))
		}
		if !slices.Contains(anchors, link[2]) {
			t.Errorf("%s has no heading #%s", link[1], link[2])
		}
	}
}
