package main

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

var (
	clusterNodes     = []string{"a", "b", "c"}
	clusterScenarios = []scenario{
		timed("cluster", "--persistent"),
		timed("cluster-latency", "--persistent", "--rate", "200"),
	}
)

func clusterColumns(s settings) []column {
	return []column{
		{name: "firemq-cluster", kind: fireMQCluster(s), scheme: "amqp", queueType: "quorum"},
		{name: "rabbitmq-cluster", kind: rabbitMQCluster(s), scheme: "amqp", queueType: "quorum"},
	}
}

// nodePorts returns the ports of the ith node.
func nodePorts(ports []int, i int) []int { return ports[i*portsPerNode:][:portsPerNode] }

// underOneShell starts all nodes as children of one shell, so that they are measured and signalled
// as one process tree.
func underOneShell(command func(i int) []string) []string {
	var script strings.Builder
	for i := range clusterNodes {
		for _, word := range command(i) {
			script.WriteString("'" + strings.ReplaceAll(word, "'", `'\''`) + "' ")
		}
		script.WriteString("& ")
	}
	return []string{"sh", "-c", script.String() + "wait"}
}

func fireMQCluster(s settings) *kind {
	return &kind{
		name:  "firemq-cluster",
		found: fireMQ(s).found,
		prepare: func(_, dir string, _ []int) error {
			return os.WriteFile(filepath.Join(dir, "secret"), []byte(rand.Text()+rand.Text()), 0o600)
		},
		command: func(dir string, ports []int) ([]string, []string) {
			var peers []string
			for i, name := range clusterNodes {
				peers = append(peers, name+"="+local(nodePorts(ports, i)[1]))
			}
			return underOneShell(func(i int) []string {
				own := nodePorts(ports, i)
				return []string{
					s.firemq, "--amqp", local(own[0]), "--fire", "off", "--http", local(own[2]), "--log-level", "warn",
					"--data", filepath.Join(dir, clusterNodes[i]), "--node-name", clusterNodes[i],
					"--cluster-listen", local(own[1]), "--cluster-peers", strings.Join(peers, ","),
					"--cluster-secret-file", filepath.Join(dir, "secret"),
				}
			}), nil
		},
		leader: func(ctx context.Context, _ string, ports []int) (leader int, err error) {
			for i := range clusterNodes { // every node must have joined
				if leader, err = askLeader(ctx, nodePorts(ports, i)[2]); err != nil {
					break
				}
			}
			return leader, err
		},
	}
}

func askLeader(ctx context.Context, port int) (int, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://guest:guest@"+local(port)+"/api/cluster", nil)
	if err != nil {
		return 0, err
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return 0, err
	}
	defer response.Body.Close()
	var status struct{ Leader string }
	if json.NewDecoder(response.Body).Decode(&status) != nil || !slices.Contains(clusterNodes, status.Leader) {
		return 0, fmt.Errorf("GET /api/cluster names no leader (%s)", response.Status)
	}
	return slices.Index(clusterNodes, status.Leader), nil
}

func rabbitMQCluster(s settings) *kind {
	single := rabbitMQ("", "", s.rabbitDir)
	// The nodes share the first node's port mapper, and the cookie in their common home directory.
	node := func(dir string, ports []int, i int) (server string, env []string) {
		command, env := single.command(filepath.Join(dir, clusterNodes[i]), nodePorts(ports, i))
		return command[0], append(env, fmt.Sprint("ERL_EPMD_PORT=", ports[2]), "HOME="+dir)
	}
	return &kind{
		name: "rabbitmq-cluster", slow: true, found: single.found, cleanup: single.cleanup,
		prepare: func(_, dir string, ports []int) error {
			discovery := "cluster_formation.peer_discovery_backend = classic_config\n"
			for i := range clusterNodes {
				discovery += fmt.Sprintf("cluster_formation.classic_config.nodes.%d = %s\n", i+1, rabbitNodeName(nodePorts(ports, i)))
			}
			for i, name := range clusterNodes {
				if err := configureRabbitMQ(filepath.Join(dir, name), nodePorts(ports, i), discovery); err != nil {
					return err
				}
			}
			return os.WriteFile(filepath.Join(dir, ".erlang.cookie"), []byte(rand.Text()), 0o400)
		},
		command: func(dir string, ports []int) ([]string, []string) {
			return underOneShell(func(i int) []string {
				server, env := node(dir, ports, i)
				return slices.Concat([]string{"env"}, env, []string{server})
			}), nil
		},
		// A quorum queue's leader is the node on which it is declared.
		leader: func(ctx context.Context, dir string, ports []int) (int, error) {
			for i := range clusterNodes {
				if err := awaitReady(ctx, "amqp://"+local(nodePorts(ports, i)[0]), nil); err != nil {
					return 0, err
				}
			}
			server, env := node(dir, ports, 0)
			ctl := filepath.Join(filepath.Dir(server), "rabbitmqctl")
			cmd := exec.CommandContext(ctx, ctl, "await_online_nodes", fmt.Sprint(len(clusterNodes)))
			cmd.Env = append(os.Environ(), env...)
			if out, err := cmd.CombinedOutput(); err != nil {
				return 0, fmt.Errorf("rabbitmqctl await_online_nodes: %w: %s", err, lastLine(out))
			}
			return 0, nil
		},
	}
}

// awaitLeader waits until the cluster has formed, and directs the load to its leader.
func (n *native) awaitLeader(ctx context.Context) (err error) {
	for {
		if n.leader, err = n.kind.leader(ctx, n.dir, n.ports); err == nil || ctx.Err() != nil {
			return err
		}
		time.Sleep(100 * time.Millisecond)
	}
}

// clusterTables reports the newest cluster run, which has a results directory of its own.
func clusterTables(_ *report, s settings) (string, error) {
	dir, err := newest(s.results, clusterFile)
	if err != nil {
		return "", nil
	}
	r, err := readRuns(dir, clusterFile)
	if err != nil {
		return "", err
	}
	text, err := method(r, s)
	const ours, theirs = "firemq-cluster", "rabbitmq-cluster"
	var rows [][]string
	add := func(label, scenario string, of metric, lead, target float64) {
		rows = append(rows, []string{label, r.spread(scenario, ours, of), r.spread(scenario, theirs, of), number(lead), atLeast(lead, target)})
	}
	add("CPU per message over all nodes, µs", "cluster", cpu, r.ratio("cluster", theirs, ours, cpu), 20)
	add("Messages per second", "cluster", rate, r.ratio("cluster", ours, theirs, rate), 12)
	add("Confirm p50 at 200/s, ms", "cluster-latency", confirmP50, r.ratio("cluster-latency", theirs, ours, confirmP50), 1)
	add("Confirm p99 at 200/s, ms", "cluster-latency", confirmP99, r.ratio("cluster-latency", theirs, ours, confirmP99), 1)
	return text + "\n" + markdownTable(rows, "", r.name(ours), r.name(theirs), "FireMQ's lead", "Target"), err
}
