package conformance

import (
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/test/internal/brokertest"
)

// These settings give the behaviour of release 0.2.0.

func TestSettingForThePlainDeliveryLimit(t *testing.T) {
	t.Parallel()
	b := startLimited(t, "--oversized-messages=drop")
	must.Get(b.ch.QueueDeclare("q", true, false, false, false, amqp091.Table{"x-queue-type": "quorum", "x-delivery-limit": 2}))(t)
	b.fill(t, "", "q")
	b.disconnectWith(t, 2, 2)
	b.disconnectWith(t, 2, 2)
	b.disconnectWith(t, 2, 0)
	must.Eventually(t, "both drops", func() bool {
		return strings.Contains(b.findingOf(t, "delivery-limit-drops", "q").Cause, "dropped 2 messages")
	})
}

func TestSettingAllowsDropsUnlessTheCommandRefuses(t *testing.T) {
	t.Parallel()
	b := brokertest.Start(t, brokertest.Options{Flags: []string{"--transfer-guard=off"}})
	for _, c := range []struct {
		command string
		status  int
		output  string
	}{
		{"declare-queue q", 0, ""},
		{"declare-queue newest --arg x-max-length=1", 0, ""},
		{"publish amq.default q first", 0, ""},
		{"publish amq.default q second", 0, ""},
		{"copy q newest --all --allow-drops=false", 1, "1 message was copied"},
		{"copy q newest --all", 0, "2 messages copied, 2 dropped"},
		{"browse newest", 0, "second"},
	} {
		r := brokertest.Run(t, "", []string{"FIREMQ_HTTP_URL=" + b.HTTPURL}, strings.Fields("ctl "+c.command)...)
		if r.Code != c.status || !strings.Contains(r.Stdout+r.Stderr, c.output) {
			t.Fatalf("%+v: got %+v", c, r)
		}
	}
}
