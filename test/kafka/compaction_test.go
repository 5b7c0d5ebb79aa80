package kafka

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/IBM/sarama"
	"github.com/rabbitmq/rabbitmq-stream-go-client/pkg/stream"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/mgmt/api"
	"github.com/firemq/firemq/test/internal/brokertest"
)

// declareCompacted declares the scene's stream. Its segments close at once, but a pass needs a policy
// from startCompaction.
func (s *scene) declareCompacted(node brokertest.API) {
	node.Call(s, "PUT", "/api/queues/%2F/"+s.name, `{"durable": true, "arguments": {
		"x-queue-type": "stream", "x-segment-ms": 1, "x-min-cleanable-dirty-ratio": 0.0, "x-delete-retention-ms": 0}}`)
}

func (s *scene) startCompaction(node brokertest.API) {
	node.Call(s, "PUT", "/api/policies/%2F/"+s.name,
		`{"pattern": "^`+s.name+`$", "apply-to": "streams", "definition": {"cleanup-policy": "compact"}}`)
}

// awaitCompacted waits until the passes have covered the stream and left a number of messages.
func (s *scene) awaitCompacted(node brokertest.API, messages, end int) {
	s.Helper()
	s.await("messages, clean offset and error", []any{messages, end, ""}, func() any {
		var q api.Queue
		if err := node.TryGet("/api/queues/%2F/"+s.name, &q); err != nil || q.Compaction == nil {
			return err
		}
		return []any{q.Messages, q.Compaction.CleanOffset, q.Compaction.Error}
	})
}

// Batches of each codec and of another protocol lose their first, a middle and their last message.
func TestCompactionWithClients(t *testing.T) {
	t.Parallel()
	n := startFireMQ(t, "--stream", brokertest.AnyPort)
	streamAddr := n.Addr("stream")
	run := func(connect func(*scene) peer) func(*scene) {
		return func(s *scene) {
			s.declareCompacted(n.API)
			compactEvents(s, n.API, connect(s))
		}
	}
	var compress stream.Compression
	scenarios{
		"amqp091":     run(func(s *scene) peer { return amqp091Peer(s, n.AMQPURL) }),
		"amqp10":      run(func(s *scene) peer { return amqp10Peer(s, n.AMQPURL) }),
		"stream":      run(func(s *scene) peer { return streamPeer(s, streamAddr, 1, compress.None()) }),
		"stream-gzip": run(func(s *scene) peer { return streamPeer(s, streamAddr, 10, compress.Gzip()) }),
	}.run(t, n.Addr("kafka"))

	metrics := n.API.Call(t, "GET", "/metrics", nil)
	if want := "\nfiremq_stream_compaction_removed_messages_total 124\n"; !strings.Contains(metrics, want) {
		t.Errorf("the metrics lack %q", want)
	}
}

func compactEvents(s *scene, node brokertest.API, p peer) {
	var want []event
	var offsets []int
	end := 0
	next := func() (batch []event) {
		for i := range 5 {
			e := event{key: "deleted", header: "h", body: compressible(end)}
			if i%2 == 1 {
				e.key = fmt.Sprint("k", end)
				want, offsets = append(want, e), append(offsets, end)
			}
			batch = append(batch, e)
			end++
		}
		return batch
	}
	record := func(e event) *kgo.Record {
		return &kgo.Record{Key: []byte(e.key), Value: []byte(e.body), Headers: []kgo.RecordHeader{{Key: "h", Value: []byte(e.header)}}}
	}
	for _, codec := range allCodecs {
		p.publish(next())
		s.awaitEnds(int64(end))
		var batch []*kgo.Record
		for _, e := range next() {
			batch = append(batch, record(e))
		}
		s.produceBatch(codec, batch...)
	}
	last := event{"last", "h", "value"}
	s.produceBatch(kgo.NoCompression(), &kgo.Record{Key: []byte("deleted")}, record(last))
	want, offsets, end = append(want, last), append(offsets, end+1), end+2
	s.startCompaction(node)
	s.awaitCompacted(node, len(want), end)
	s.awaitEnds(int64(end))
	s.wantError("a record without a key", s.client().ProduceSync(s.ctx, kgo.StringRecord("v")).FirstErr(), kerr.InvalidRecord)

	consumer := must.Get(sarama.NewConsumer([]string{s.addr}, sarama.NewConfig()))(s)
	defer consumer.Close()
	for _, start := range []int{0, 7, 9} { // in the gaps before, within and after a batch
		skipped, _ := slices.BinarySearch(offsets, start)
		partition := must.Get(consumer.ConsumePartition(s.name, 0, int64(start)))(s)
		for i, r := range s.read(0, int64(start), len(want)-skipped) {
			m := receive(s, "a message of Sarama", partition.Messages())
			expected := []any{offsets[skipped+i], want[skipped+i].key, want[skipped+i].body}
			s.equal("record of franz-go", []any{r.Offset, string(r.Key), string(r.Value)}, expected)
			s.equal("record of Sarama", []any{m.Offset, string(m.Key), string(m.Value)}, expected)
		}
		must.Succeed(s, partition.Close())
	}
	received := make(chan event, 2*len(want))
	p.subscribe(received)
	for _, e := range want {
		s.equal("message", receive(s, "a message", received), e)
	}
	var page api.Browse
	node.Get(s, "/api/queues/%2F/"+s.name+"/messages?offset=0&count=100", &page)
	var browsed []uint64
	for _, m := range page.Messages {
		browsed = append(browsed, m.Sequence)
	}
	s.equal("browsed offsets and gaps", []any{browsed, page.Stream.Gaps}, []any{offsets, "[]"})
}

// Aborted records supersede nothing, and a marker outlasts only the records of its own transaction.
func TestCompactionOfTransactions(t *testing.T) {
	t.Parallel()
	n := startFireMQ(t)
	s := newScene(t, n.Addr("kafka"), "table")
	s.declareCompacted(n.API)
	c := s.client(kgo.TransactionalID(s.name))
	for _, value := range []string{"superseded", "aborted", "committed", "aborted"} {
		must.Succeed(t, c.BeginTransaction())
		must.Succeed(t, c.ProduceSync(s.ctx, kgo.KeyStringRecord("k", value)).FirstErr())
		must.Succeed(t, c.EndTransaction(s.ctx, value != "aborted"))
	}
	s.startCompaction(n.API)
	s.awaitCompacted(n.API, 3, 8) // the value, its marker and the last marker
	s.awaitCommitted(0, 8, "committed")
	s.equal("uncommitted values", values(s.read(0, 0, 1)), "committed")
}

// Java's decompressors accept fewer variants of each format than those of Go.
func TestInteropCompactedBatches(t *testing.T) {
	n := startFireMQ(t)
	s := newScene(t, n.Addr("kafka"), "table")
	s.declareCompacted(n.API)
	for i, codec := range allCodecs {
		s.produceBatch(codec, kgo.KeyStringRecord("k", "old"), kgo.KeyStringRecord(fmt.Sprint(i), compressible(i)), kgo.KeyStringRecord("k", "new"))
	}
	s.startCompaction(n.API)
	s.awaitCompacted(n.API, 6, 15)
	s.runTools([]toolStep{{
		"console-consumer --topic table --partition 0 --offset 0 --max-messages 6", `^0x{300}\n1x{300}\n2x{300}\n3x{300}\n4x{300}\nnew\n`,
	}})
}

// Each leader is killed once it has begun to compact. The table must be that of all confirmed records.
func TestCompactionAcrossFailovers(t *testing.T) {
	t.Parallel()
	c := startCluster(t)
	leader := c.Leader(t)
	s := newScene(t, leader.Addr("kafka"), "table")
	s.declareCompacted(leader.API)
	s.startCompaction(leader.API)
	rng, want, end := rand.New(rand.NewPCG(1, 1)), map[string]string{}, 0
	for round := range (*kills + 1) / 2 { // a round also waits for the old leader's return
		var batch []*kgo.Record
		for i := range 3000 {
			r := kgo.KeyStringRecord(fmt.Sprint(rng.IntN(2000)), compressible(end+i))
			if i < 2999 && rng.IntN(5) == 0 {
				r.Value = nil
			}
			batch, want[string(r.Key)] = append(batch, r), string(r.Value)
		}
		end += len(batch)
		s.addr = leader.Addr("kafka")
		s.produceBatch(allCodecs[round%len(allCodecs)], batch...)
		s.await("a pass", true, func() any {
			var q api.Queue
			leader.API.Get(t, "/api/queues/%2F/"+s.name, &q)
			return q.Compaction.Running || int(q.Compaction.CleanOffset) == end
		})
		old := leader
		old.Kill()
		c.Without(old).Leader(t)
		old.Start(t)
		leader = c.Leader(t)
	}
	maps.DeleteFunc(want, func(_, value string) bool { return value == "" })
	s.addr = leader.Addr("kafka")
	s.awaitCompacted(leader.API, len(want), end)
	table := func() map[string]string {
		got := map[string]string{}
		for _, r := range s.read(0, 0, len(want)) {
			got[string(r.Key)] = string(r.Value)
		}
		return got
	}
	s.equal("table", table(), want)
	for _, node := range c {
		if strings.Contains(node.Output(), "stream: damage") {
			t.Errorf("a node reports damage:\n%s", node.Output())
		}
	}

	restored := newNode(t)
	data := restored.Options.Data
	restore := brokertest.Run(t, leader.API.Call(t, "POST", "/api/backup", ""), nil, "restore", "-", "--data", data)
	doctor := brokertest.Run(t, "", nil, "doctor", "--data", data, "--amqp=off", "--fire=127.0.0.1:0", "--http=off")
	if restore.Code != 0 || doctor.Code != 0 {
		t.Fatalf("restore: %+v\ndoctor: %+v", restore, doctor)
	}
	restored.Start(t)
	s.addr = restored.Addr("kafka")
	s.equal("table of a backup", table(), want)
}
