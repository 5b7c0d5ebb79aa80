package ui

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"testing"
	"time"

	wire "github.com/firemq/firemq/internal/frames/stream"
	"github.com/firemq/firemq/test/internal/brokertest"
	"github.com/firemq/firemq/test/internal/rawstream"
)

// TestStreams runs streams.test.js with 60 messages, a publisher, and a consumer that has received 20.
func TestStreams(t *testing.T) {
	t.Parallel()
	brokertest.Need(t, "/usr/bin/chromium")
	brokertest.Need(t, "test", "ui", "node_modules", "axe-core")
	data := t.TempDir()
	broker := brokertest.Start(t, brokertest.Options{Data: data, Listeners: []string{"stream"}})
	addr := broker.Addr("stream")
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	defer cancel()

	c, ledger := rawstream.Dial(addr, "guest"), rawstream.Ledger{Stream: "events"}
	defer c.Close()
	c.SetDeadline(time.Now().Add(limit))
	c.Call(rawstream.Request(wire.Create).Text("events").Map(), wire.OK)
	err := ledger.Append(rawstream.Dial(addr, "guest"), func() bool { return ledger.Confirmed < 60 })
	c.Send(wire.Begin(nil, wire.StoreOffset, 1).Text("<b>billing").Text("events").U64(7))
	c.Call(rawstream.Request(wire.DeclarePublisher).U8(0).Text("<b>checkout").Text("events"), wire.OK)
	c.Call(rawstream.Request(wire.Subscribe).U8(0).Text("events").U16(3).U16(5), wire.OK)
	c.Call(rawstream.Request(wire.Subscribe).U8(1).Text("events").U16(1).U16(1).Map("name", "<i>analytics"), wire.OK)
	err = errors.Join(err, c.Err)
	if err != nil {
		t.Fatal(err)
	}

	cmd := exec.CommandContext(ctx, "node", "--test", "--test-reporter=tap", "streams.test.js")
	cmd.Env = append(os.Environ(), "FIREMQ_HTTP_URL="+broker.HTTPURL, "BROKER_DATA="+data)
	out, err := cmd.CombinedOutput()
	if err != nil || failed.Match(out) {
		t.Fatalf("%v\n%s", err, out)
	}
}
