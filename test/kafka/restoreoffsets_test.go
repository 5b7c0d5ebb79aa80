package kafka

import (
	"fmt"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/mgmt/api"
	"github.com/firemq/firemq/test/internal/brokertest"
)

// The client has no group, so it always resumes at its own position.
func TestGoClientOutlastsARestore(t *testing.T) {
	testRunningClient(t, "franz-go", func(s *scene, _ brokertest.Cluster, output chan<- string) func(string) {
		return echoWith(s, s.client(append(quickRetries, kgo.ConsumeTopics(s.name))...), output)
	})
}

func TestInteropClientsOutlastARestore(t *testing.T) {
	t.Parallel()
	for name, start := range map[string]echoClient{"java": echoJava, "confluent-kafka-idempotent": echoPython, "kafka-python": echoPython} {
		t.Run(name, func(t *testing.T) { testRunningClient(t, name, start) })
	}
}

// testRunningClient restores twice under a consumer and an idempotent producer. They first return
// after new records have arrived, and then before.
func testRunningClient(t *testing.T, name string, start echoClient) {
	t.Parallel()
	n := startFireMQ(t)
	s := newScene(t, n.Addr("kafka"), name)
	s.create(1)
	output := make(chan string, 100)
	produce := start(s, nil, output)
	seen := map[string]bool{}
	want := func(words string) {
		for word := range strings.FieldsSeq(words) {
			got := receive(s, word, output)
			for seen[got] { // a member that has to join again returns to the restored commit
				got = receive(s, word, output)
			}
			if got != word {
				t.Fatalf("received %q, want %q", got, word)
			}
			seen[word] = true
		}
	}
	echo := func(word string) {
		produce(word)
		want(word)
	}
	echo("saved")
	archive := n.API.Call(t, "POST", "/api/backup", "")
	echo("lost1")
	echo("lost2")
	for round, later := range []string{"a b c d", ""} {
		hidden := newNode(t) // has other ports
		restore(t, archive, hidden)
		hidden.Start(t)
		newScene(t, hidden.Addr("kafka"), name).produce(0, later)
		hidden.Kill()
		n.Kill()
		n.Options.Data = hidden.Options.Data
		n.Start(t)
		want(later)
		echo(fmt.Sprint("own", round))
	}
}

func (s *scene) endOffset() int64 {
	return must.Get(s.admin.ListEndOffsets(s.ctx, s.name))(s)[s.name][0].Offset
}

// restoredTopic has three records and a gap. Its group has committed the first record.
func restoredTopic(t *testing.T) (*scene, *brokertest.Broker) {
	n := startFireMQ(t)
	s := newScene(t, n.Addr("kafka"), "events")
	s.create(1)
	s.produce(0, "a b c")
	s.commit(1)
	n = restoreBackup(t, n)
	return newScene(t, n.Addr("kafka"), s.name), n
}

func TestFetchWithinTheGapOfARestore(t *testing.T) {
	t.Parallel()
	s, n := restoredTopic(t)
	end := s.endOffset()
	c := s.dial()
	wantFetched := func(offset int64, words string, position int64) {
		t.Helper()
		for level, isolation := range []kgo.IsolationLevel{kgo.ReadUncommitted(), kgo.ReadCommitted()} {
			request := fetchRequest(s.name, 0, offset)
			request.IsolationLevel = int8(level)
			p := c.fetch(request)
			parsed, next := kgo.ProcessFetchPartition(kgo.ProcessFetchPartitionOpts{Offset: offset, IsolationLevel: isolation}, &p, kgo.DefaultDecompressor(), nil)
			s.equal(fmt.Sprint("error, values and position from ", offset), []any{parsed.Err, values(parsed.Records), next}, []any{nil, words, position})
		}
	}
	wantLag := func(lag int) {
		t.Helper()
		var group api.KafkaGroup
		n.API.Get(t, "/api/kafka/groups/%2F/"+s.name, &group)
		var q api.Queue
		n.API.Get(t, "/api/queues/%2F/"+s.name, &q)
		s.equal("lag of the group and the stream", []any{group.Lag, *q.MaxOffsetLag}, []any{lag, lag})
	}
	wantFetched(0, "a b c", end)
	wantFetched(50, "", end)
	wantLag(2)
	s.produce(0, "d")
	wantLag(3)
	s.commit(50)
	wantLag(1)
	must.Succeed(t, must.Get(s.admin.DeleteRecords(s.ctx, offsetOf(s.name, 0, end)))(t).Error())
	wantFetched(50, "d", end+1)
	s.wantCode("fetch of a deleted record", c.fetch(fetchRequest(s.name, 0, 2)).ErrorCode, kerr.OffsetOutOfRange)
}

func TestInteropClientsReachTheEndAfterARestore(t *testing.T) {
	t.Parallel()
	s, _ := restoredTopic(t)
	kcat := exec.CommandContext(s.ctx, brokertest.Need(t, "/usr/bin/kcat"), "-b", s.addr, "-t", s.name, "-C", "-e", "-q")
	s.equal("kcat", s.run(kcat, ""), "a\nb\nc\n")
	s.equal("Java", s.run(s.java("java/ReadToEnd.java", s.addr, s.name), ""), "a\nb\nc\n")
}

// A key's offsets differ by more than the 32 bits of the compactor's table.
func TestCompactionAcrossTheGapOfARestore(t *testing.T) {
	t.Parallel()
	n := startFireMQ(t)
	s := newScene(t, n.Addr("kafka"), "table")
	s.declareCompacted(n.API)
	s.produceBatch(kgo.NoCompression(), kgo.KeyStringRecord("a", "a1"), kgo.KeyStringRecord("b", "b1"))
	n = restoreBackup(t, n)
	s = newScene(t, n.Addr("kafka"), s.name)
	s.produceBatch(kgo.NoCompression(), kgo.KeyStringRecord("b", "b2"))
	s.startCompaction(n.API)
	s.awaitCompacted(n.API, 2, int(s.endOffset()))
	n.Crash(t)
	s.awaitCompacted(n.API, 2, int(s.endOffset()))
	s.equal("values", values(s.read(0, 0, 2)), "a1 b2")
}

// The broker cannot know whether the lost batches belong to the current transaction.
func TestTransactionalProducerAfterARestore(t *testing.T) {
	t.Parallel()
	n := startFireMQ(t)
	s := newScene(t, n.Addr("kafka"), "events")
	s.create(1)
	x := s.transactor("shop", time.Minute)
	commit := func(word string) {
		x.write(0, word)
		s.wantCode("commit of "+word, x.end(true), nil)
	}
	commit("saved")
	restored := restoreBackup(t, n)
	commit("lost")
	*s = *newScene(t, restored.Addr("kafka"), s.name)
	x.connect()
	s.wantCode("AddPartitionsToTxn", x.add(0), nil)
	s.wantCode("Produce", x.send(0, "refused"), kerr.OutOfOrderSequenceNumber)
	s.wantCode("InitProducerId", x.init(time.Minute), nil)
	commit("later")
	s.awaitCommitted(0, s.endOffset(), "saved later")
}
