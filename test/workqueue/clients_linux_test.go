package workqueue

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/firemq/firemq/internal/must"
	fire "github.com/firemq/firemq/sdk/go"
	"github.com/firemq/firemq/test/internal/brokertest"
)

// Each client publishes these messages to its queue, and processes them with six workers. A worker
// prints "KEY NUMBER" before it acknowledges. At the number gateAt, it first waits for the file $GATE.
const (
	keyCount = 4
	perKey   = 30
	gateAt   = 15
)

func TestInteropClientsKeepOrderAcrossFailover(t *testing.T) {
	python := brokertest.Need(t, ".cache", "venv", "bin", "python")
	jars := filepath.Dir(brokertest.Need(t, ".cache", "java-jms", ".installed"))
	cluster := brokertest.StartCluster(t, brokertest.Options{})
	node, gate := cluster.Followers(t)[0], filepath.Join(t.TempDir(), "gate")
	declare(t, node, "jms", arguments{"x-group-by": "group-id", "x-queue-type": "quorum", "x-delivery-rate": 200})
	// Celery cannot remove its temporary directory, because the test kills it.
	environment := []string{"AMQP_URL=" + node.AMQPURL, "GATE=" + gate, "C_FORCE_ROOT=1", "TMPDIR=" + t.TempDir()}
	lines := map[string]<-chan string{
		"pika":   brokertest.StartProgram(t, environment, python, "workers.py", "pika"),
		"celery": brokertest.StartProgram(t, environment, python, "workers.py", "celery"),
		"jms":    brokertest.StartProgram(t, environment, "java", "-XX:TieredStopAtLevel=1", "-cp", jars+"/*", "Workers.java"),
		"go":     startGoWorkers(t, node, gate),
	}
	seen := map[string]progress{"pika": {}, "celery": {}, "jms": {}, "go": {}}
	awaitAll := func(each int) {
		for client, p := range seen {
			t.Log("waiting for", client)
			for !p.reached(keyCount, each) {
				p.add(t, must.Receive(t, lines[client]))
			}
		}
	}
	awaitAll(gateAt)
	for queue := range lines {
		await(t, node, queue, func(s queueState) bool { return s.Unacked == keyCount && s.Messages == keyCount*(perKey-gateAt) })
	}
	leader := cluster.Leader(t)
	leader.Kill()
	cluster.Without(leader).Leader(t)
	must.Succeed(t, os.WriteFile(gate, nil, 0o600))
	awaitAll(perKey)
}

func startGoWorkers(t *testing.T, node *brokertest.Broker, gate string) <-chan string {
	client, ctx := dialFire(t, node), t.Context()
	must.Get(client.DeclareQueue(ctx, "go", fire.QueueOptions{Args: byCustomer}))(t)
	must.Succeed(t, fill(ctx, client, "go", keyCount*perKey, func(i int) (string, []byte) {
		return fmt.Sprint(i / perKey), fmt.Append(nil, i/perKey, i%perKey)
	}))
	lines := make(chan string, 10*keyCount*perKey)
	for range 6 {
		sub := must.Get(client.Subscribe(ctx, "go", fire.SubscribeOptions{Prefetch: 1}))(t)
		go sub.Handle(ctx, func(d *fire.Delivery) error {
			for strings.HasSuffix(string(d.Body), fmt.Sprint(" ", gateAt)) && !exists(gate) && ctx.Err() == nil {
				time.Sleep(20 * time.Millisecond) // as the other clients do
			}
			time.Sleep(time.Duration(d.Tag*7%10) * time.Millisecond) // jobs take different times
			lines <- string(d.Body)
			return d.Ack()
		})
	}
	return lines
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

// The commands of the tutorial print what its text blocks show.
func TestInteropTutorial(t *testing.T) {
	python := brokertest.Need(t, ".cache", "venv", "bin", "python")
	steps := brokertest.ManualSteps(t, "docs/tutorials.md", "Order, fairness and a rate limit\n", "\n## ")
	if len(steps) != 5 {
		t.Fatalf("the tutorial has %d steps", len(steps))
	}
	start(t).RunManual(t, brokertest.Root(), steps, filepath.Dir(python))
}
