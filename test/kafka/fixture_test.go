package kafka

import (
	"archive/zip"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/test/internal/brokertest"
)

// openFixture starts a broker on the directory of a killed one. The archives are never rewritten. To add
// one, set FIREMQ_WRITE_FIXTURES to its name, and FIREMQ_BIN to the binary that writes it.
//
// The archives grow older, so state that expires must be checked with openFixtureAtItsTime.
func openFixture(t *testing.T, name string, populate func(*testing.T, *brokertest.Broker)) *brokertest.Broker {
	if os.Getenv("FIREMQ_WRITE_FIXTURES") == name {
		n := startFireMQ(t)
		populate(t, n)
		n.Kill()
		writeArchive(t, fixturePath(name), n.Options.Data)
	}
	n, _ := extractFixture(t, name)
	n.Start(t)
	return n
}

func fixturePath(name string) string { return "../crash/testdata/" + name + ".zip" }

// extractFixture returns a broker that has not started yet, and the time of its last write.
func extractFixture(t *testing.T, name string) (n *brokertest.Broker, written time.Time) {
	archive := must.Get(zip.OpenReader(fixturePath(name)))(t)
	defer archive.Close()
	for _, f := range archive.File {
		if f.Modified.After(written) {
			written = f.Modified
		}
	}
	n = newNode(t)
	must.Succeed(t, os.CopyFS(n.Options.Data, archive))
	return n, written
}

func writeArchive(t testing.TB, path, data string) {
	for _, unused := range []string{"journal/reserve", "journal/spare", "run/admin.sock"} {
		os.Remove(filepath.Join(data, unused))
	}
	f := must.Get(os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o644))(t)
	archive := zip.NewWriter(f)
	must.Succeed(t, archive.AddFS(os.DirFS(data)))
	must.Succeed(t, archive.Close())
	must.Succeed(t, f.Close())
}

func TestFormat5OpensWhole(t *testing.T) {
	t.Parallel()
	n := openFixture(t, "format5-kafka", populateFormat5)
	s := newScene(t, n.Addr("kafka"), "events")
	s.awaitEnds(int64(len(allCodecs)+2), 0)
	s.awaitConfigs("retention.bytes=50000000")
	for i, r := range s.read(0, 0, len(allCodecs))[:len(allCodecs)] {
		s.equal("codec and value", []any{r.Attrs.CompressionType(), string(r.Value)}, []any{i, compressible(i)})
	}
	s.equal("committed offsets", s.committed(s.name), "map[0:1]")
	g := s.group()
	s.equal("state and members", []any{g.State, len(g.Members)}, "[Stable 1]")
}

// populateFormat5 uses all that the Kafka protocol stores in a topic and a group.
func populateFormat5(t *testing.T, n *brokertest.Broker) {
	s := newScene(t, n.Addr("kafka"), "events")
	s.create(1)
	for i, codec := range allCodecs {
		s.produceBatch(codec, kgo.StringRecord(compressible(i)))
	}
	c := s.dial()
	c.produce(produceRequest(s.name, 0, sequenced(7, 0, 0, "a b")))
	member := c.joinAndSync(10 * timeout)
	c.commit(member.MemberID, member.Generation, 0, "")
	must.Succeed(t, s.alter(set("retention.bytes", "50000000")))
	must.Succeed(t, must.Get(s.admin.UpdatePartitions(s.ctx, 2, s.name))(t).Error())
}

func TestFormat8OpensWhole(t *testing.T) {
	t.Parallel()
	n := openFixture(t, "format8-kafka", populateFormat8)
	s := newScene(t, n.Addr("kafka"), "events")
	s.awaitCommitted(0, 6, "committed") // the open transaction has timed out
	s.equal("committed offsets", s.committed(s.name), "map[0:1]")
	s.equal("epoch of a known transactional ID", s.transactor("a", timeout).epoch, 1)
	s.equal("values after the start offset", values(s.poll(s.client(kgo.ConsumeTopics(s.name+"-1")), 1)), "kept")
	s.equal("mechanisms of a user from Kafka's tools", s.mechanisms("app", "secret"), "[512]")

	table := newScene(t, n.Addr("kafka"), "table")
	table.awaitConfigs("cleanup.policy=compact", "retention.ms=1500", "segment.ms=1", "min.cleanable.dirty.ratio=0.0")
	table.equal("last value of a compacted topic", values(table.read(0, 3, 1)), "new")
}

// populateFormat8 uses transactions, a start offset, compaction, a renamed partition and SCRAM.
func populateFormat8(t *testing.T, n *brokertest.Broker) {
	table := newScene(t, n.Addr("kafka"), "table")
	table.create(1, "cleanup.policy=compact", "retention.ms=1500", "segment.ms=1", "min.cleanable.dirty.ratio=0")
	table.produceBatch(kgo.GzipCompression(), kgo.KeyStringRecord("deleted", "old"), kgo.KeyStringRecord("kept", "old"),
		&kgo.Record{Key: []byte("deleted")}, kgo.KeyStringRecord("kept", "new"))
	table.awaitCompacted(n.API, 2, 4)

	s := newScene(t, n.Addr("kafka"), "events")
	s.upsert("app", "secret")
	n.API.Call(t, "PUT", "/api/permissions/%2F/app", `{"configure": "^$", "write": "^$", "read": "^events$"}`)
	s.create(2)
	renamed := newScene(t, n.Addr("kafka"), "events-1")
	renamed.create(1)
	renamed.produce(0, "deleted kept")
	must.Get(s.admin.DeleteRecords(s.ctx, offsetOf(renamed.name, 0, 1)))(t)
	x, open := s.transactor("a", timeout), s.transactor("open", 5*time.Second)
	x.write(0, "aborted")
	s.wantCode("abort", x.end(false), nil)
	x.write(0, "committed")
	s.wantCode("AddOffsetsToTxn", x.addGroup(), nil)
	s.wantCode("TxnOffsetCommit", x.sendOffset(1, "", -1), nil)
	s.wantCode("commit", x.end(true), nil)
	open.write(0, "open")
	s.wantCode("AddOffsetsToTxn", open.addGroup(), nil)
	s.wantCode("TxnOffsetCommit", open.sendOffset(2, "", -1), nil)
}

func TestFormat10OpensWhole(t *testing.T) {
	t.Parallel()
	n := openFixture(t, "format10-kafka", populateFormat10)
	s := newScene(t, n.Addr("kafka"), "events")
	member := s.member("m", new("static"))
	member.MemberEpoch = 1
	s.equal("error, partitions and heartbeat interval", []any{member.beat(), member.partitions(), member.interval}, "[0 [0 1] 7000]")
	s.equal("committed offsets", s.committed(s.name), "map[0:1]")
	s.awaitCommitted(0, 2, "committed")
	s.awaitConfigs("retention.ms=-1", "retention.bytes=50000000", "segment.ms=60000")
	s.equal("epoch of a known transactional ID", s.transactor("a", timeout).epoch, 2)
	s.equal("a paused queue", strings.TrimSpace(n.API.Call(t, "GET", "/api/queues/%2F/jobs?columns=state", nil)), `{"state":"paused"}`)
}

// populateFormat10 uses the consumer protocol, transaction version 2, a default retention and a
// paused queue.
func populateFormat10(t *testing.T, n *brokertest.Broker) {
	n.API.Call(t, "PUT", "/api/queues/%2F/jobs", `{"durable": true}`)
	n.API.Call(t, "PUT", "/api/queues/%2F/jobs/pause", nil)
	setPolicy(t, n, `{"retention-ms": 1000, "segment-ms": 60000, "max-length-bytes": 1}`)
	s := newScene(t, n.Addr("kafka"), "events")
	s.create(2, "retention.ms=-1", "retention.bytes=50000000")
	s.wantCode("session timeout", s.configureGroup("consumer.session.timeout.ms", "1800000"), nil)
	s.wantCode("heartbeat interval", s.configureGroup("consumer.heartbeat.interval.ms", "7000"), nil)
	s.member("m", new("static")).awaitPartitions(2)
	x := s.epochTransactor("a", timeout)
	x.writeImplicitly(0, "committed")
	s.wantCode("TxnOffsetCommit", x.sendOffset(1, "m", 1), nil)
	s.wantCode("commit", x.end(true), nil)
}

// populateTopics creates topics in every way. Those from "unsaved" on are only in the journal.
func populateTopics(t *testing.T, n *brokertest.Broker) {
	topic := func(name string, partitions int) *scene {
		s := newScene(t, n.Addr("kafka"), name)
		s.create(partitions)
		return s
	}
	topic("orders", 3).fill(3)
	topic("solo", 1).fill(1)
	grown := topic("grown", 1)
	must.Succeed(t, must.Get(grown.admin.UpdatePartitions(grown.ctx, 2, grown.name))(t).Error())
	grown.fill(2)
	ch := grown.channel(n.AMQPURL)
	must.Succeed(t, ch.ExchangeDeclare("bound", "direct", true, false, false, false, nil))
	for stream, order := range map[string]any{"z": 1, "b": "10", "a": 20} {
		must.Get(ch.QueueDeclare(stream, true, false, false, false, amqp.Table{"x-queue-type": "stream"}))(t)
		must.Succeed(t, ch.QueueBind(stream, stream, "bound", false, amqp.Table{orderArgument: order}))
	}
	newScene(t, n.Addr("kafka"), "bound").fill(3)
	n.Stop(t)
	n.Start(t)
	must.Get(topic("deleted", 2).admin.DeleteTopic(grown.ctx, "deleted"))(t)
	topic("unsaved", 2).fill(2)
}

func verifyTopics(t *testing.T, n *brokertest.Broker) {
	for name, partitions := range map[string]int{"solo": 1, "grown": 2, "bound": 3, "unsaved": 2} {
		s, offsets := newScene(t, n.Addr("kafka"), name), map[int]int{}
		for i := range partitions {
			offsets[i] = 1
		}
		s.equal("partitions of "+name, s.shape(), []string{"p0", "p1", "p2"}[:partitions])
		s.equal("offsets of "+name, s.committed(name), offsets)
	}
	s := newScene(t, n.Addr("kafka"), "orders")
	s.equal("topics", must.Get(s.admin.ListTopics(s.ctx))(t).Names(), "[bound grown orders solo unsaved]")
	s.equal("partitions", s.shape(), reshaped)
	s.equal("offsets", s.committed(s.name), "map[0:1 2:1]")
	s.equal("topic ID", fmt.Sprintf("%x", s.metadata().TopicID), "07a7cae7da2653ba0000000000000001")
}

// Format 5 has only the bindings, so the lists of partitions must be stored before those change.
func TestTopicsOfFormat5AreMigrated(t *testing.T) {
	t.Parallel()
	n := openFixture(t, "format5-topics", populateTopics)
	newScene(t, n.Addr("kafka"), "orders").reshape(n)
	n.Kill()
	n.Start(t)
	verifyTopics(t, n)
}

func TestTopicsOfFormat7OpenWhole(t *testing.T) {
	t.Parallel()
	verifyTopics(t, openFixture(t, "format7-topics", func(t *testing.T, n *brokertest.Broker) {
		populateTopics(t, n)
		newScene(t, n.Addr("kafka"), "orders").reshape(n)
	}))
}
