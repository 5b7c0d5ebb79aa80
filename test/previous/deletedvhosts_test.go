package previous

import (
	"fmt"
	"strings"
	"testing"

	"github.com/firemq/firemq/test/internal/brokertest"
)

// Each release deletes vhosts that the other one loads and restores.
func TestPreviousRollbackKeepsDeletedVHosts(t *testing.T) {
	earlier, _ := selected(t)
	if earlier.version == "0.3.0" {
		t.Skip("this release has no trash")
	}
	old, current := earlier.binary(t), brokertest.Binary(t)
	exchange := func(t *testing.T, run func(binary string) brokertest.API) {
		deleteVHost(t, run(old), "old")
		api := run(current)
		deleteVHost(t, api, "new")
		deleteVHost(t, api, "passed")
		api = run(old)
		restoreVHost(t, api, "old")
		restoreVHost(t, api, "new")
		restoreVHost(t, run(current), "passed")
	}
	t.Run("standalone", func(t *testing.T) {
		b := brokertest.Start(t, brokertest.Options{Binary: old, Data: t.TempDir()})
		exchange(t, func(binary string) brokertest.API {
			b.Stop(t)
			b.Options.Binary = binary
			b.Start(t)
			return b.API
		})
	})
	t.Run("mixed cluster", func(t *testing.T) {
		nodes := brokertest.StartCluster(t, brokertest.Options{Binary: old, Flags: []string{"--trash-keep", "1h"}})
		exchange(t, func(binary string) brokertest.API {
			for _, n := range nodes.Followers(t) {
				n.Stop(t)
				n.Options.Binary = binary
				n.Start(t)
				nodes.Leader(t)
			}
			former := nodes.Leader(t)
			former.Kill()
			leader := nodes.Leader(t)
			former.Start(t)
			if nodes.Leader(t) != leader {
				t.Fatal("the former leader has taken over again")
			}
			return leader.API
		})
	})
}

func deleteVHost(t *testing.T, api brokertest.API, name string) {
	api.Call(t, "PUT", "/api/vhosts/"+name, "{}")
	for _, queue := range []string{"idle", "full"} {
		api.Call(t, "PUT", fmt.Sprintf("/api/queues/%s/%s", name, queue), `{"durable":true}`)
		api.Call(t, "POST", fmt.Sprintf("/api/bindings/%s/e/amq.direct/q/%s", name, queue), map[string]string{"routing_key": queue})
	}
	api.Call(t, "POST", "/api/exchanges/"+name+"/amq.direct/publish",
		`{"routing_key":"full","payload":"kept","payload_encoding":"string","properties":{"delivery_mode":2}}`)
	api.Call(t, "DELETE", "/api/vhosts/"+name, nil)
}

func restoreVHost(t *testing.T, api brokertest.API, name string) {
	api.Call(t, "POST", "/api/trash/"+name+"/restore-vhost", "{}")
	for path, want := range map[string]string{"/idle/bindings": "amq.direct", "/full/messages": "kept"} {
		if got := api.Call(t, "GET", "/api/queues/"+name+path, nil); !strings.Contains(got, want) {
			t.Errorf("%s of vhost %s lacks %q: %s", path, name, want, got)
		}
	}
}
