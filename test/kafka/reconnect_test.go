package kafka

import (
	"bufio"
	"context"
	"fmt"
	"os/exec"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/firemq/firemq/internal/harness"
	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/test/internal/brokertest"
)

const echoSessionMillis = 6000 // the broker's minimum

// An echo client has a producer and a group consumer of the scene's topic. Unless it uses the
// addresses in nodes, the scene's address is its only bootstrap server. It sends the values that it
// consumes to output.
type echoClient func(s *scene, nodes brokertest.Cluster, output chan<- string) (produce func(value string))

func TestGoClientLeavesDeadNode(t *testing.T) {
	testDeadNode(t, map[string]echoClient{"franz-go": echoFranz}, false)
}

func TestInteropClientsLeaveDeadNode(t *testing.T) {
	clients := map[string]echoClient{
		"franz-go":                  echoFranz,
		"java":                      echoJava,
		"kafka-python":              echoPython,
		"confluent-kafka":           echoPython,
		"confluent-kafka-connected": echoPython,
		"confluent-kafka-all-nodes": echoPythonWithAllNodes,
	}
	testDeadNode(t, clients, true)
}

// testDeadNode kills the clients' bootstrap node and leaves it down. A consumer that has lost its
// coordinator can keep fetching until its session ends, which outlastSession waits for.
func testDeadNode(t *testing.T, clients map[string]echoClient, outlastSession bool) {
	t.Parallel()
	for _, role := range []string{"follower", "leader"} {
		t.Run(role, func(t *testing.T) {
			t.Parallel()
			c := startCluster(t)
			own := c.Leader(t)
			if role == "follower" {
				own = c.Without(own)[0]
			}
			var echoes []func(string)
			for name, start := range clients {
				echoes = append(echoes, startEcho(newScene(t, own.Addr("kafka"), name), c, start))
			}
			echo := func(value string) {
				for _, e := range echoes {
					e(value)
				}
			}
			echo("before the kill")
			own.Kill()
			echo("after the kill")
			if outlastSession {
				awaitSessionTimeout(newScene(t, c.Without(own).Leader(t).Addr("kafka"), "silent"))
				echo("after the session timeout")
			}
		})
	}
}

// startEcho returns a function that produces a value and waits until the client has consumed it.
func startEcho(s *scene, nodes brokertest.Cluster, start echoClient) func(value string) {
	s.create(1)
	s.awaitBrokers(nodes, len(nodes)) // Metadata lists a node shortly after it has joined
	output := make(chan string, 100)
	produce := start(s, nodes, output)
	return func(value string) {
		produce(value)
		for got := ""; got != value; { // earlier values can be repeated
			got = receive(s, s.name+" "+value, output)
		}
	}
}

// awaitSessionTimeout waits until the broker has removed a silent member, whose session is longer
// than those of the echo clients.
func awaitSessionTimeout(s *scene) {
	join := kmsg.NewPtrJoinGroupRequest()
	join.Group, join.InstanceID, join.ProtocolType = s.name, &s.name, "consumer"
	join.SessionTimeoutMillis, join.RebalanceTimeoutMillis = 2*echoSessionMillis, 2*echoSessionMillis
	join.Protocols = []kmsg.JoinGroupRequestProtocol{{Name: "range"}}
	s.wantCode("join", call[*kmsg.JoinGroupResponse](s.dial(), join).ErrorCode, nil)
	s.await("silent members", 0, func() any { return len(s.group().Members) })
}

func echoFranz(s *scene, _ brokertest.Cluster, output chan<- string) func(string) {
	return echoWith(s, s.join(append(quickRetries, kgo.SessionTimeout(echoSessionMillis*time.Millisecond))...), output)
}

func echoWith(s *scene, c *kgo.Client, output chan<- string) func(string) {
	var consuming sync.WaitGroup
	s.Cleanup(consuming.Wait)
	consuming.Go(func() {
		for ctx := s.Context(); ctx.Err() == nil; {
			c.PollFetches(ctx).EachRecord(func(r *kgo.Record) { output <- string(r.Value) })
		}
	})
	return func(value string) { c.Produce(context.Background(), kgo.StringRecord(value), nil) }
}

func echoJava(s *scene, _ brokertest.Cluster, output chan<- string) func(string) {
	return runEcho(s, s.java("java/Echo.java"), s.addr, output)
}

func echoPython(s *scene, _ brokertest.Cluster, output chan<- string) func(string) {
	return runEcho(s, pythonEchoCommand(s), s.addr, output)
}

func echoPythonWithAllNodes(s *scene, nodes brokertest.Cluster, output chan<- string) func(string) {
	var addresses []string
	for _, n := range nodes {
		addresses = append(addresses, n.Addr("kafka"))
	}
	return runEcho(s, pythonEchoCommand(s), strings.Join(addresses, ","), output)
}

// pythonEchoCommand runs the client that has the scene's name.
func pythonEchoCommand(s *scene) *exec.Cmd {
	python := brokertest.Need(s, ".cache", "python-kafka", "bin", "python")
	return exec.Command(python, "python/echo.py", s.name)
}

// runEcho starts a program that produces the lines of its input and prints the values that it
// consumes.
func runEcho(s *scene, cmd *exec.Cmd, bootstrap string, output chan<- string) func(string) {
	cmd.Args = append(cmd.Args, bootstrap, s.name, fmt.Sprint(echoSessionMillis))
	cmd.Stderr, cmd.SysProcAttr = s.Output(), harness.DieWithParent(syscall.SIGKILL)
	input, lines := must.Get(cmd.StdinPipe())(s), bufio.NewScanner(must.Get(cmd.StdoutPipe())(s))
	must.Succeed(s, cmd.Start())
	s.Cleanup(func() {
		cmd.Process.Kill()
		cmd.Wait()
	})
	go func() {
		for lines.Scan() {
			output <- lines.Text()
		}
	}()
	return func(value string) { must.Get(fmt.Fprintln(input, value))(s) }
}
