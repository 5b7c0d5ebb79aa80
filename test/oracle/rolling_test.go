package oracle

import (
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/test/internal/brokertest"
)

// TestRollingRestart plays the cases with a clean restart, and random scripts, on three nodes of each
// broker. They share one restart of all nodes in turn, which begins with the node of the clients.
func TestRollingRestart(t *testing.T) {
	scripts := slices.DeleteFunc(loadScripts(t), func(sc *script) bool { return sc.restarts() != "clean" })
	scripts = append(scripts, randomRestarts(t, workers, "clean")...)
	known := map[string]*difference{}
	for _, d := range readDifferences(t, filepath.Join("testdata", "rolling", differencesFile)) {
		if len(d.reason) == 0 || !slices.ContainsFunc(scripts, func(sc *script) bool { return sc.name == d.name }) {
			t.Errorf("the difference %q needs a reason and a case", d.name)
		}
		known[d.name] = d
	}

	rabbits := startRabbitCluster(t)
	fires := brokertest.StartCluster(t, brokertest.Options{Flags: []string{"--rabbitmq-compatibility", series.String()}})
	leader := fires.Leader(t)
	r := &rabbit{amqp: rabbits[0].Addr("amqp"), http: rabbits[0].Addr("http")}
	f := &fireProcess{rabbit{amqp: leader.Addr("amqp"), http: leader.Addr("http")}}
	must.Succeed(t, r.addVHosts(len(scripts)))
	must.Succeed(t, f.addVHosts(len(scripts)))

	restart := func(string) {
		for _, node := range rabbits {
			must.Succeed(t, must.Poll(time.Second, answerLimit, func() error {
				_, err := node.API.Try("GET", "/api/health/checks/node-is-quorum-critical", nil)
				return err
			}))
			must.Succeed(t, node.Stop())
			must.Succeed(t, node.Start())
		}
		for _, node := range slices.Insert(fires.Without(leader), 0, leader) {
			node.Stop(t)
			node.Start(t)
			fires.Leader(t)
		}
	}
	shareRestarts(t, scripts, restart, func(t *testing.T, sc *script, worker int) {
		must.Get(run(sc, r, f, vhost(worker), vhost(worker), grace))(t).expect(t, known[sc.name])
	})
}

func startRabbitCluster(t *testing.T) (nodes []*brokertest.RabbitMQ) {
	for range 3 {
		options := rabbitOptions("")
		options.Join = nodes
		nodes = append(nodes, brokertest.StartRabbitMQ(t, options))
	}
	var members []struct{ Name string }
	must.Succeed(t, nodes[0].API.TryGet("/api/nodes", &members))
	if len(members) != len(nodes) {
		t.Fatalf("the RabbitMQ cluster has only the members %v", members)
	}
	return nodes
}
