package mqttstomp

import (
	"encoding/json"
	"fmt"
	"net/url"
	"strings"
	"testing"

	"github.com/eclipse/paho.golang/packets"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/mgmt/api"
	"github.com/firemq/firemq/test/internal/brokertest"
)

// ctl runs firemq ctl as a user whose password is its name, and returns all of its output.
func (b *target) ctl(t testing.TB, user string, args ...string) string {
	t.Helper()
	env := []string{"FIREMQ_HTTP_URL=" + b.process.HTTPURL, "FIREMQ_USER=" + user, "FIREMQ_PASS=" + user}
	result := brokertest.Run(t, "", env, append([]string{"ctl"}, args...)...)
	return result.Stdout + result.Stderr
}

func (b *target) addManagementUser(t testing.TB, name, write, read string) {
	b.api(t, "PUT", "/api/users/"+name, fmt.Sprintf(`{"password": %q, "tags": "management"}`, name))
	b.api(t, "PUT", "/api/permissions/%2F/"+name, fmt.Sprintf(`{"configure": ".*", "write": %q, "read": %q}`, write, read))
}

func fetch[T any](t testing.TB, b *target, path string) (v T) {
	t.Helper()
	must.Succeed(t, json.Unmarshal([]byte(b.api(t, "GET", path, "")), &v))
	return v
}

func (b *target) retainedTopics(t testing.TB, query string) string {
	t.Helper()
	var topics []string
	for _, m := range fetch[api.Page[api.RetainedMessage]](t, b, "/api/mqtt/retained/%2F?"+query).Items {
		topics = append(topics, m.Topic)
	}
	return strings.Join(topics, " ")
}

func TestSessionIsShownOnlineAndOffline(t *testing.T) {
	t.Parallel()
	b := fireMQ(t)
	const path = "/api/mqtt/sessions/%2F/hall%2Fsensor"
	d := b.device(t, "hall/sensor", persistent, will("status/hall", 600), window(20)).subscribe("$share/g/jobs", 1)
	d.send(subscribe(options{Topic: "commands/+", QoS: 2, NoLocal: true})).expect("SUBACK 02")

	s := fetch[api.MQTTSessionDetail](t, b, path)
	equal(t, *s.Will, api.MQTTWill{Topic: "status/hall", Delay: 600, PayloadBytes: 4})
	equal(t, fmt.Sprint(s.State, " ", s.Protocol, " ", s.Prefetch, s.ExpiryInterval, s.ExpiresAt), "connected MQTT 5-0 20 3600 0")
	equal(t, s.Connection, d.LocalAddr().String()+" -> "+b.mqtt)
	equal(t, len(s.Subscriptions), 2)
	equal(t, s.Subscriptions[0], api.MQTTSubscription{Filter: "$share/g/jobs", QoS: 1, Queue: "mqtt-shared-g/jobs"})
	equal(t, s.Subscriptions[1], api.MQTTSubscription{Filter: "commands/+", QoS: 2, Queue: s.Queue, NoLocal: true})

	d.Close()
	b.await(t, path, `"state":"offline"`)
	b.device(t, "pub").publish("commands/open", "1", "2").leave()
	b.process.Crash(t)
	s = fetch[api.MQTTSessionDetail](t, b, path)
	equal(t, s.ExpiresAt-s.DisconnectedAt, 3_600_000)
	equal(t, fmt.Sprint(s.Messages, s.SubscriptionCount, " ", s.Will.Topic), "2 2 status/hall")
	contains(t, b.ctl(t, "guest", "mqtt-session", "hall/sensor"),
		"offline since", "mqtt-subscription-hall/sensorqos1, 2 messages", "status/hall, 4 bytes, QoS 0, delayed by 10m0s", "commands/+")
	contains(t, b.ctl(t, "guest", "list", "mqtt-sessions"), "hall/sensor  guest  offline  2              2         3600")
}

func TestSessionsOfOtherUsersNeedTheMonitoringTag(t *testing.T) {
	t.Parallel()
	b := fireMQ(t)
	b.addManagementUser(t, "ann", ".*", ".*")
	b.device(t, "hers", as("ann", "ann"))
	b.device(t, "other", will("secret", 0))
	listed := b.ctl(t, "ann", "list", "mqtt-sessions", "--all-vhosts")
	equal(t, strings.Contains(listed, "hers") && !strings.Contains(listed, "other"), true)
	contains(t, b.ctl(t, "ann", "mqtt-session", "hers"), "on disconnect")
	contains(t, b.ctl(t, "ann", "mqtt-session", "other"), "not authorised")
	equal(t, len(fetch[[]api.MQTTSession](t, b, "/api/mqtt/sessions")), 2)
}

func TestRetainedMessagesAreListedAndDeleted(t *testing.T) {
	t.Parallel()
	b := fireMQ(t)
	d := b.device(t, "pub").deliver(retained("a", "1"), retained("a/b", "äöü"), retained("a/b/c", "\xff\x00"),
		retained("$app/x", "4"), retained("z", strings.Repeat("z", 1000)))

	equal(t, b.retainedTopics(t, ""), "$app/x a a/b a/b/c z")
	equal(t, b.retainedTopics(t, "topic_filter="+url.QueryEscape("a/+")), "a/b")
	equal(t, b.retainedTopics(t, "topic_filter="+url.QueryEscape("a/#")), "a a/b a/b/c")
	equal(t, b.retainedTopics(t, "page=2&page_size=2"), "a/b a/b/c")
	equal(t, b.retainedTopics(t, "sort=payload_bytes&sort_reverse=true&page_size=2"), "z a/b")
	items := fetch[api.Page[api.RetainedMessage]](t, b, "/api/mqtt/retained/%2F?search=a/b&truncate=3").Items
	equal(t, items[0], api.RetainedMessage{Topic: "a/b", VHost: "/", QoS: 1, ClientID: "pub", PayloadBytes: 6, Payload: "ä", PayloadEncoding: "string"})
	equal(t, items[1].PayloadEncoding+" "+items[1].Payload, "base64 /wA=")
	contains(t, b.ctl(t, "guest", "retained", "--largest", "--count", "1"), "z      1000", "page 1 of 5, 5 retained messages")

	// A publish with an empty payload would reach this subscriber.
	d.subscribe("a/b", 0).expect("a/b=äöü q0 retained")
	equal(t, b.ctl(t, "guest", "delete-retained", "a/+"), "1 retained message deleted\n")
	d.idle()
	equal(t, b.ctl(t, "guest", "delete-retained", "absent"), "0 retained messages deleted\n")
	contains(t, b.process.Output(), "body.topic_filter=a/+")
	b.api(t, "POST", "/api/mqtt/retained/%2F/delete", `{"topic_filter": "z"}`)
	b.process.Crash(t)
	equal(t, b.retainedTopics(t, ""), "$app/x a a/b/c")
	equal(t, b.ctl(t, "guest", "delete-retained", "#"), "3 retained messages deleted\n")
	b.device(t, "late").subscribe("#", 0).idle()
	contains(t, b.api(t, "GET", "/metrics", ""), "firemq_mqtt_retained_bytes 0\n")
}

func TestRetainedMessagesNeedTheirPermissions(t *testing.T) {
	t.Parallel()
	b := fireMQ(t)
	b.device(t, "pub").deliver(retained("own/a", "1"), retained("own/locked", "2"), retained("other", "3"), retained("$app", "4"))
	b.addManagementUser(t, "blind", ".*", "^$")
	b.addManagementUser(t, "reader", "^$", ".*")
	b.addManagementUser(t, "narrow", ".*", ".*")
	b.addManagementUser(t, "plain", ".*", ".*")
	b.ctl(t, "guest", "set-topic-permissions", "narrow", "amq.topic", "--read", `^own\.`, "--write", `^own\.a$`)
	b.ctl(t, "guest", "set-topic-permissions", "plain", "amq.topic", "--read", `^[^$]`)

	for _, refused := range [][]string{
		{"blind", "retained"}, {"blind", "delete-retained", "other"}, {"reader", "delete-retained", "#"},
		{"narrow", "retained"}, {"narrow", "delete-retained", "own/locked"}, {"plain", "retained", "$app"},
	} {
		contains(t, b.ctl(t, refused[0], refused[1:]...), "Access refused")
	}
	listed := b.ctl(t, "plain", "retained")
	equal(t, strings.Contains(listed, "other") && !strings.Contains(listed, "$app"), true)
	contains(t, b.ctl(t, "narrow", "delete-retained", "own/#"), "1 retained message deleted, 1 kept")
	equal(t, b.ctl(t, "plain", "delete-retained", "#"), "2 retained messages deleted\n")
	equal(t, b.retainedTopics(t, ""), "$app")
}

// With RabbitMQ's mapping, "*" is a wildcard in a subscription, but it must not be one in a deletion.
func TestDeletingATopicWithAStarKeepsItsSiblings(t *testing.T) {
	t.Parallel()
	b := fireMQ(t, "--mqtt-topic-mapping", "rabbitmq")
	b.device(t, "pub").deliver(retained("a/*", "1"), retained("a/b", "2"), retained("v1.2", "3"))
	b.ctl(t, "guest", "delete-retained", "a/*")
	b.ctl(t, "guest", "delete-retained", "v1.2")
	equal(t, b.retainedTopics(t, ""), "a/b")
}

// retainMany publishes n retained messages below prefix, and waits until they are stored.
func retainMany(d *device, prefix string, n int) {
	for i := range n {
		p := retained(fmt.Sprintf("%s/%d/%d", prefix, i%100, i), "21.5")
		p.QoS = 0
		d.send(p)
	}
	d.send(&packets.Pingreq{}).expect("PINGRESP")
}

// Listing releases the lock of the topic tree in the middle of its maps.
func TestRetainedListIsCompleteWhileTopicsChange(t *testing.T) {
	t.Parallel()
	b := fireMQ(t)
	const stable = 3000
	d := b.device(t, "pub")
	retainMany(d, "t", stable)
	for round := range 10 {
		for i := range 2000 { // the broker is still working on these during the request
			p := retained(fmt.Sprintf("t/%d/churn%d", i%100, i), strings.Repeat("x", (round+1)%2))
			p.QoS = 0
			d.send(p)
		}
		page := fetch[api.Page[api.RetainedMessage]](t, b, "/api/mqtt/retained/%2F?use_regex=true&search="+url.QueryEscape(`/\d+$`))
		equal(t, page.FilteredCount, stable)
	}
	d.idle()
	equal(t, b.ctl(t, "guest", "delete-retained", "t/#"), "3000 retained messages deleted\n")
}
