package conformance

import (
	"io"
	"net"
	"strings"
	"testing"

	"golang.org/x/time/rate"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/test/internal/brokertest"
)

// WebSocket libraries report only whole messages. A delivery that takes longer than the heartbeat
// timeout must not end the connection, because it would then end each later one too.
func TestInteropSlowWebSocketDelivery(t *testing.T) {
	t.Parallel()
	const bytesPerSecond, seconds = 4 * linkBurst, 6
	for name, driver := range map[string]string{"TypeScript": typeScript(t, "node.js"), "Python": pythonDriver(t, "asyncio")} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b := brokertest.Start(t, brokertest.Options{Flags: []string{"--heartbeat", "2"}})
			b.API.Call(t, "PUT", "/api/queues/%2F/q", map[string]any{"durable": true})
			brokertest.Run(t, strings.Repeat("x", bytesPerSecond*seconds), nil, "pub", "--url", b.FireURL, "--queue", "q")
			send, stop := startDriver(t, "sh", "-c", driver)
			defer stop()
			send(`"op":"connect","reconnect":false,"url":"ws://` + slowProxy(t, b.Addr("http"), bytesPerSecond) + `"`)
			send(`"op":"subscribe","sub":"q","queue":"q","prefetch":1,"no_ack":false,"exclusive":false,"tag":"","args":{}`)
			send(`"op":"work","sub":"q","count":1,"stop":"unsubscribe"`)
			send(`"op":"delete_queue","name":"q","if_unused":true,"if_empty":true`)
		})
	}
}

// slowProxy returns an address that forwards one connection.
func slowProxy(t *testing.T, target string, bytesPerSecond rate.Limit) string {
	listener := must.Get(net.Listen("tcp", "127.0.0.1:0"))(t)
	t.Cleanup(func() { listener.Close() })
	go func() {
		client, err := listener.Accept()
		if err != nil {
			return
		}
		defer client.Close()
		server, err := net.Dial("tcp", target)
		if err != nil {
			return
		}
		defer server.Close()
		go io.Copy(client, &meteredLink{Conn: server, down: rate.NewLimiter(bytesPerSecond, linkBurst)})
		io.Copy(server, client)
	}()
	return listener.Addr().String()
}
