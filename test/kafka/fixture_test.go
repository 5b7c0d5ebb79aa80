package kafka

import (
	"archive/zip"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/firemq/firemq/test/internal/brokertest"
	"github.com/firemq/firemq/test/internal/must"
)

// openFixture starts a broker on the directory of a killed one. The archives are never rewritten. To add
// one, set FIREMQ_WRITE_FIXTURES to its name, and FIREMQ_BIN to the binary that writes it.
func openFixture(t *testing.T, name string, populate func(*testing.T, *brokertest.Broker)) *brokertest.Broker {
	path := "../crash/testdata/" + name + ".zip"
	if os.Getenv("FIREMQ_WRITE_FIXTURES") == name {
		n := startFireMQ(t)
		populate(t, n)
		n.Kill()
		writeArchive(t, path, n.Options.Data)
	}
	archive := must.Get(zip.OpenReader(path))(t)
	defer archive.Close()
	n := newNode(t)
	must.Succeed(t, os.CopyFS(n.Options.Data, archive))
	n.Start(t)
	return n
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
	s.equal("offset of a repeated batch", s.dial().produce(produceRequest(s.name, 0, sequenced(7, 0, 0, "a b"))).BaseOffset, len(allCodecs))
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
