//go:build linux

package cluster

import (
	"bytes"
	"fmt"
	"os"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/test/internal/brokertest"
)

func TestRecoverKeepsTheMessagesAfterADamagedEntry(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	c.nodes = c.nodes[:2]
	leader := c.start().healthy()[0]
	leader.fillQuorumQueue("early", 100, nil)
	applied := leader.own().Log.Applied
	// The next state follows in five seconds, so it lacks the remaining messages.
	c.await("the state has the first messages", func() bool { return brokertest.ReadRaftState(t, leader.data).Index >= applied })
	const marker = "the message of the damaged entry"
	leader.retry(func(ch *amqp.Channel) error { return publish(ch, "early", []byte(marker)) })
	leader.fillQuorumQueue("late", 10, nil)
	leader.fillQuorumQueue("events", 10, amqp.Table{"x-queue-type": "stream"})
	for _, n := range c.nodes {
		n.kill()
	}
	for _, name := range leader.files("wal/*.wal") {
		log := must.Get(os.ReadFile(name))(t)
		if at := bytes.Index(log, []byte(marker)); at >= 0 {
			clear(log[max(at-256, 0):][:512])
			must.Succeed(t, os.WriteFile(name, log, 0o600))
		}
	}

	r := brokertest.Run(t, "", nil, "cluster", "recover", "--data", leader.data)
	if r.Code != 0 || !strings.Contains(r.Stderr, "the last usable entry") {
		t.Fatalf("recover: %+v", r)
	}
	t.Log(r.Stderr)
	r = brokertest.Run(t, "", nil, "doctor", "--data", leader.data)
	if r.Code != 1 || !strings.Contains(r.Stdout, "cluster recover reported") {
		t.Errorf("doctor: %+v", r)
	}
	t.Log(r.Stdout)
	r = brokertest.Run(t, "", nil, "cluster", "init", "--data", leader.data)
	if r.Code != 0 {
		t.Fatalf("init: %+v", r)
	}
	c.nodes = []*node{leader}
	c.start().healthy()
	if got := leader.length("early"); got != 101 {
		t.Fatalf("%d of 101 messages are left", got)
	}
	leader.prefetchAll("late", 10)
	if got := leader.length("events"); got != 10 {
		t.Errorf("the stream has %d of 10 messages", got)
	}
	for _, want := range []bool{true, false} {
		var report any
		leader.api("GET", "/health/report", "", &report)
		if strings.Contains(fmt.Sprint(report), "cluster recover reported") != want {
			t.Errorf("the finding should exist: %v; report: %v", want, report)
		}
		leader.api("DELETE", "/losses", "", nil)
	}
}
