package kafka

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/test/internal/brokertest"
)

// nodeOptions keep the Kafka address through a restart.
func nodeOptions(flags ...string) brokertest.Options {
	return brokertest.Options{Listeners: []string{"kafka"}, KeepPorts: true, Flags: append(flags, "--shutdown-timeout=1s")}
}

func newNode(t *testing.T, flags ...string) *brokertest.Broker {
	o := nodeOptions()
	o.Flags = flags // a standalone broker has no handover to shorten, and its disk may be busy
	o.Data = t.TempDir()
	return brokertest.New(t, o)
}

func startFireMQ(t *testing.T, flags ...string) *brokertest.Broker {
	n := newNode(t, flags...)
	n.Start(t)
	return n
}

func startCluster(t *testing.T, flags ...string) brokertest.Cluster {
	return brokertest.StartCluster(t, nodeOptions(flags...))
}

func writeFile(t *testing.T, content []byte) string {
	name := filepath.Join(t.TempDir(), "file")
	must.Succeed(t, os.WriteFile(name, content, 0o600))
	return name
}
