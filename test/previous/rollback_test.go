package previous

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/test/internal/brokertest"
)

// rollbacks has a test for each row of the manual's table, by its first two cells.
var rollbacks = map[string]func(*rollback){
	"0.4.0 | A standalone broker":                 func(r *rollback) { r.inPlace(r.useEveryFeature) },
	"0.4.0 | A cluster up to version 12":          func(r *rollback) { r.nodeByNode(r.useEveryFormat) },
	"0.4.0 | A cluster with a later version":      (*rollback).fromNewBackup,
	"0.3.0 | A standalone broker up to format 12": func(r *rollback) { r.inPlace(r.useACLs) },
	"0.3.0 | A cluster up to version 9":           func(r *rollback) { r.nodeByNode(r.useACLs) },
	"0.3.0 | A later format or cluster version":   (*rollback).byMigration,
}

// rollbackRows returns the first two cells of each row of the table.
func rollbackRows(t *testing.T) (rows []string) {
	page := string(must.Get(os.ReadFile(filepath.Join(brokertest.Root(), "docs", "upgrading.md")))(t))
	_, table, _ := strings.Cut(page, "| Back to | Deployment | Method |\n| --- | --- | --- |\n")
	table, _, _ = strings.Cut(table, "\n\n")
	for line := range strings.Lines(table) {
		cells := strings.Split(strings.TrimPrefix(line, "| "), " | ")
		rows = append(rows, cells[0]+" | "+cells[1])
	}
	return rows
}

func TestEveryRollbackHasATest(t *testing.T) {
	rows := rollbackRows(t)
	for _, row := range rows {
		if rollbacks[row] == nil {
			t.Errorf("no test follows the row %q", row)
		}
	}
	if len(rows) != len(rollbacks) {
		t.Errorf("the manual has %d rows for %d tests", len(rows), len(rollbacks))
	}
}

func TestPreviousRollback(t *testing.T) {
	earlier, _ := selected(t)
	for _, row := range rollbackRows(t) {
		if deployment, ok := strings.CutPrefix(row, earlier.version+" | "); ok {
			t.Run(deployment, func(t *testing.T) {
				t.Parallel()
				rollbacks[row](&rollback{t: t, old: earlier.binary(t), sent: map[string]int{}})
			})
		}
	}
}

// rollback starts on the earlier release, upgrades, stores more and goes back.
type rollback struct {
	t    *testing.T
	old  string         // the earlier release's binary
	sent map[string]int // confirmed messages, by queue
	acls bool
}

var stream = amqp.Table{"x-queue-type": "stream"}

func (r *rollback) inPlace(useFeatures func(*brokertest.Broker)) {
	t := r.t
	flags := []string{"--bucket", "file://" + t.TempDir(), "--bucket-interval", "1s"}
	b := brokertest.Start(t, brokertest.Options{Binary: r.old, Data: t.TempDir(), Flags: flags})
	r.publishToAll(b)
	r.restart(b, brokertest.Binary(t))
	r.publishToAll(b)
	useFeatures(b)
	r.publish(b, "offloaded", amqp.Table{"x-queue-type": "stream", "x-local-retention-bytes": 0, "x-stream-max-segment-size-bytes": 10_000})
	must.Eventually(t, "segments to be offloaded", func() bool {
		var status struct{ Offload struct{ Segments int } }
		b.API.Get(t, "/api/bucket", &status)
		return status.Offload.Segments > 0
	})
	r.restart(b, r.old)
	r.verify(b)
}

func (r *rollback) nodeByNode(useFeatures func(*brokertest.Broker)) {
	cluster := r.upgradedCluster()
	useFeatures(cluster.Leader(r.t))
	for _, node := range cluster {
		r.restart(node, r.old)
		r.publishToAll(cluster.Leader(r.t))
	}
	r.verify(cluster.Leader(r.t))
}

func (r *rollback) fromNewBackup() {
	t := r.t
	cluster := r.upgradedCluster()
	leader := cluster.Leader(t)
	r.useEveryFeature(leader)
	archive := filepath.Join(t.TempDir(), "backup.tar")
	r.run(brokertest.Binary(t), "ctl", "backup", archive, "--url", leader.HTTPURL)

	for _, node := range cluster {
		node.Stop(t)
		node.Options.Binary = r.old
		node.Options.Data = t.TempDir()
	}
	r.run(r.old, "restore", archive, "--data", cluster[0].Options.Data)
	r.run(r.old, "cluster", "init", "--data", cluster[0].Options.Data)
	cluster.Start(t)
	r.verify(cluster.Leader(t))
}

func (r *rollback) byMigration() {
	t := r.t
	listeners := []string{"stream"}
	source := brokertest.Start(t, brokertest.Options{Data: t.TempDir(), Listeners: listeners})
	r.publishToAll(source)
	r.useEveryFormat(source)
	source.API.Call(t, "DELETE", "/api/vhost-limits/%2F/max-bytes", nil)
	b := brokertest.Start(t, brokertest.Options{Binary: r.old, Data: t.TempDir(), Listeners: listeners})
	from := strings.Replace(source.HTTPURL, "://", "://guest:guest@", 1)
	r.run(r.old, "migrate", "--yes", "--from", from, "--url", b.HTTPURL)
	r.verify(b)
}

func (r *rollback) upgradedCluster() brokertest.Cluster {
	cluster := brokertest.StartCluster(r.t, brokertest.Options{Binary: r.old})
	for _, node := range cluster {
		r.publishToAll(cluster.Leader(r.t))
		r.restart(node, brokertest.Binary(r.t))
	}
	r.publishToAll(cluster.Leader(r.t))
	return cluster
}

func (r *rollback) restart(b *brokertest.Broker, binary string) {
	b.Stop(r.t)
	b.Options.Binary = binary
	b.Start(r.t)
}

func (r *rollback) run(binary string, args ...string) string {
	r.t.Helper()
	out, err := r.try(binary, args...)
	if err != nil {
		r.t.Fatalf("%v: %v\n%s", args, err, out)
	}
	return out
}

func (r *rollback) try(binary string, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(r.t.Context(), must.Timeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, binary, args...)
	cmd.Env = []string{}
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// put waits for success, because a new feature is refused until the leader knows each node's release.
func (r *rollback) put(b *brokertest.Broker, path, body string) {
	must.Eventually(r.t, "PUT "+path, func() bool {
		_, err := b.API.Try("PUT", path, body)
		return err == nil
	})
}

func (r *rollback) useACLs(b *brokertest.Broker) {
	must.Eventually(r.t, "the first ACL", func() bool {
		_, err := r.try(brokertest.Binary(r.t), "ctl", "add-kafka-acl", "shop", "deny", "all", "topic", "payroll", "--url", b.HTTPURL)
		return err == nil
	})
	r.acls = true
}

// useEveryFormat uses each feature that raises the data format. New data also has the trash.
func (r *rollback) useEveryFormat(b *brokertest.Broker) {
	r.useACLs(b)
	r.put(b, "/api/vhost-limits/%2F/max-bytes", `{"value":1000000000}`)
	r.put(b, "/api/queues/%2F/grouped", `{"durable":true,"arguments":{"x-group-by":"routing-key"}}`)
	r.publish(b, "grouped", amqp.Table{"x-group-by": "routing-key"})
	r.publish(b, "purged", nil)
	b.API.Call(r.t, "DELETE", "/api/queues/%2F/purged/contents", nil)
	delete(r.sent, "purged")
}

// useEveryFeature also uses the policy key that 0.4.0 lacks, and removes it as the manual says.
func (r *rollback) useEveryFeature(b *brokertest.Broker) {
	r.useEveryFormat(b)
	r.put(b, "/api/policies/%2F/early", `{"pattern":"^classic$","definition":{"deliver-early":true}}`)
	r.publishToAll(b)
	b.API.Call(r.t, "DELETE", "/api/policies/%2F/early", nil)
}

func (r *rollback) publishToAll(b *brokertest.Broker) {
	r.publish(b, "classic", nil)
	r.publish(b, "quorum", amqp.Table{"x-queue-type": "quorum"})
	r.publish(b, "stream", stream)
}

func body(queue string, i int) string { return fmt.Sprintf("%s %1000d", queue, i) }

func (r *rollback) publish(b *brokertest.Broker, queue string, args amqp.Table) {
	t := r.t
	conn := must.Get(amqp.Dial(b.AMQPURL))(t)
	defer conn.Close()
	ch := must.Get(conn.Channel())(t)
	must.Succeed(t, ch.Confirm(false))
	must.Get(ch.QueueDeclare(queue, true, false, false, false, args))(t)
	for range 30 {
		m := amqp.Publishing{DeliveryMode: amqp.Persistent, Body: []byte(body(queue, r.sent[queue]))}
		if !must.Get(ch.PublishWithDeferredConfirm("", queue, false, false, m))(t).Wait() {
			t.Fatalf("a message for %s was not confirmed", queue)
		}
		r.sent[queue]++
	}
}

// verify expects every confirmed message in its order, and the ACL.
func (r *rollback) verify(b *brokertest.Broker) {
	t := r.t
	conn := must.Get(amqp.Dial(b.AMQPURL))(t)
	defer conn.Close()
	for queue, count := range r.sent {
		ch := must.Get(conn.Channel())(t)
		must.Succeed(t, ch.Qos(100, 0, false))
		var args amqp.Table
		if queue == "stream" || queue == "offloaded" {
			args = amqp.Table{"x-stream-offset": "first"}
		}
		deliveries := must.Get(ch.Consume(queue, "", false, false, false, false, args))(t)
		for i := range count {
			d := must.Receive(t, deliveries)
			if string(d.Body) != body(queue, i) {
				t.Fatalf("message %d of %s is %q", i, queue, strings.Fields(string(d.Body)))
			}
			must.Succeed(t, d.Ack(false))
		}
	}
	if r.acls && !strings.Contains(r.run(r.old, "ctl", "list", "kafka-acls", "--url", b.HTTPURL), "payroll") {
		t.Error("the ACL is gone")
	}
}
