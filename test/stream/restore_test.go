//go:build linux

package stream

import (
	"fmt"
	"testing"

	"github.com/firemq/firemq/test/internal/brokertest"
)

// The client resumes at its last offset, and the restored stream has more new messages than it has lost.
func TestInteropJavaClientOutlastsARestore(t *testing.T) {
	t.Parallel()
	b := brokertest.Start(t, brokertest.Options{Data: t.TempDir(), Listeners: []string{"stream"}, KeepPorts: true})
	e := startEcho(t, &target{addr: b.Addr("stream"), fire: b}, "events", echoCommands["java"](t))
	e.send(10)
	e.await(t, "the start")
	archive := b.API.Call(t, "POST", "/api/backup", "")
	e.send(5)
	e.await(t, "the backup")

	data := t.TempDir()
	if result := brokertest.Run(t, archive, nil, "restore", "-", "--data", data); result.Code != 0 {
		t.Fatalf("restore: %+v", result)
	}
	hidden := brokertest.Start(t, brokertest.Options{Data: data}) // has other ports
	for range 8 {
		hidden.API.Call(t, "POST", "/api/exchanges/%2F/amq.default/publish",
			fmt.Sprintf(`{"routing_key": "events", "properties": {}, "payload": "%d", "payload_encoding": "string"}`, e.sent))
		e.sent++
	}
	hidden.Stop(t)
	b.Kill()
	b.Options.Data = data
	b.Start(t)
	e.await(t, "the restore")
	e.send(5)
	e.await(t, "its own publishes")
}
