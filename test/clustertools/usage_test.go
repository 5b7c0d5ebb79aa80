//go:build linux

package clustertools

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/ops"
	"github.com/firemq/firemq/test/internal/brokertest"
)

func onOneNodeAndThree(t *testing.T, o brokertest.Options, test func(*testing.T, *brokertest.Broker)) {
	t.Run("node", func(t *testing.T) {
		o := o
		o.Data = t.TempDir()
		test(t, brokertest.Start(t, o))
	})
	t.Run("cluster", func(t *testing.T) { test(t, brokertest.StartCluster(t, o).Leader(t)) })
}

func TestDefaultLimitsFromTheFirstStart(t *testing.T) {
	conf := filepath.Join(t.TempDir(), "rabbitmq.conf")
	must.Succeed(t, os.WriteFile(conf, []byte("default_limits.vhosts.a.pattern = ^iot\ndefault_limits.vhosts.a.max_bytes = 5MB\n"), 0o600))
	definitions := filepath.Join(t.TempDir(), "definitions.json")
	must.Succeed(t, os.WriteFile(definitions, []byte(`{"vhosts":[{"name":"imported","limits":{"max-bindings":3}}]}`), 0o600))
	o := brokertest.Options{
		Flags: []string{"--default-vhost-limits", "max-bytes=1GB,max-bindings=7", "--import", definitions},
		Env:   []string{"RABBITMQ_CONFIG_FILE=" + conf},
	}
	onOneNodeAndThree(t, o, func(t *testing.T, b *brokertest.Broker) {
		b.API.Call(t, "PUT", "/api/vhosts/iot", nil)
		var limits []ops.LimitsOfVHost
		b.API.Get(t, "/api/vhost-limits", &limits)
		const want = "[{/ map[max-bindings:7 max-bytes:1000000000]} {imported map[max-bindings:3 max-bytes:1000000000]} " +
			"{iot map[max-bindings:7 max-bytes:5000000]}]"
		if fmt.Sprint(limits) != want {
			t.Errorf("the limits are %v, want %s", limits, want)
		}
	})
}

func TestDiskUsageMatchesDu(t *testing.T) {
	du := brokertest.Need(t, "/usr/bin/du")
	onOneNodeAndThree(t, brokertest.Options{}, func(t *testing.T, b *brokertest.Broker) {
		type object = map[string]any
		const size = 2 << 20
		for _, kind := range []string{"classic", "quorum", "stream"} {
			b.API.Call(t, "PUT", "/api/queues/%2F/"+kind, object{"durable": true, "arguments": object{"x-queue-type": kind}})
			b.API.Call(t, "POST", "/api/exchanges/%2F/amq.default/publish", object{
				"routing_key": kind, "payload": strings.Repeat("x", size), "payload_encoding": "string", "properties": object{"delivery_mode": 2},
			})
		}
		var u ops.Usage
		must.Eventually(t, "the total matches du", func() bool { // the broker prepares files in the background
			b.API.Get(t, "/api/usage", &u)
			out, _ := exec.Command(du, "-sk", b.Options.Data).Output()
			return strings.HasPrefix(string(out), fmt.Sprint((u.Disk.Total+1023)/1024, "\t"))
		})
		if d := u.Disk; d.VHosts/size != 3 || d.VHosts+d.Trash+d.Reclaimable+d.Journal+d.Other != d.Total {
			t.Errorf("the disk's usage is %+v", d)
		}
	})
}
