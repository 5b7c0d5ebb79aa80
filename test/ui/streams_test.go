package ui

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"regexp"
	"testing"

	wire "github.com/firemq/firemq/internal/frames/stream"
	"github.com/firemq/firemq/test/internal/brokertest"
	"github.com/firemq/firemq/test/internal/rawstream"
)

// TestStreams runs streams.test.js with 60 messages and a consumer that has received 20.
func TestStreams(t *testing.T) {
	t.Parallel()
	brokertest.Need(t, "/usr/bin/chromium")
	brokertest.Need(t, "test", "ui", "node_modules", "axe-core")
	broker := brokertest.Start(t, brokertest.Options{Flags: []string{"--stream=127.0.0.1:0"}})
	addr := regexp.MustCompile(`Stream +(\S+)`).FindStringSubmatch(broker.Banner)[1]
	c, ledger := rawstream.Dial(addr, "guest"), rawstream.Ledger{Stream: "events"}
	defer c.Close()
	c.Call(rawstream.Request(wire.Create).Text("events").Map(), wire.OK)
	err := ledger.Append(rawstream.Dial(addr, "guest"), func() bool { return ledger.Confirmed < 60 })
	c.Send(wire.Begin(nil, wire.StoreOffset, 1).Text("<b>billing").Text("events").U64(7))
	c.Call(rawstream.Request(wire.Subscribe).U8(0).Text("events").U16(1).U16(1), wire.OK)
	if err = errors.Join(err, c.Err); err != nil {
		t.Fatal(err)
	}

	ctx, cancel := context.WithTimeout(t.Context(), limit)
	defer cancel()
	cmd := exec.CommandContext(ctx, "node", "--test", "--test-reporter=tap", "streams.test.js")
	cmd.Env = append(os.Environ(), "FIREMQ_HTTP_URL="+broker.HTTPURL)
	if out, err := cmd.CombinedOutput(); err != nil || failed.Match(out) {
		t.Fatalf("%v\n%s", err, out)
	}
}
