package bucket_test

import (
	"slices"
	"testing"
	"time"

	"github.com/go-stomp/stomp/v3"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/firemq/firemq/internal/bucket"
	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/test/internal/brokertest"
)

// tinyCache is smaller than the streams, so that no reader finds all its bytes in memory.
const tinyCache = "--bucket-cache=1MiB"

func TestEveryReaderSeesOneStream(t *testing.T) {
	t.Parallel()
	_, store := listen(t)
	testEveryReader(t, store)
}

func TestSTOMPDeclaresLocalRetention(t *testing.T) {
	t.Parallel()
	_, store := listen(t)
	b := brokertest.Start(t, tieredOptions(t, store))
	conn := must.Get(stomp.Dial("tcp", b.Addr("stomp"), stomp.ConnOpt.Login("guest", "guest"), stomp.ConnOpt.Host("/")))(t)
	defer conn.Disconnect()
	events, header := series{"events", 8000}, stomp.SendOpt.Header
	for i := range 3 {
		must.Succeed(t, conn.Send("/queue/"+events.name, "", events.body(i), stomp.SendOpt.Receipt, header("x-queue-type", "stream"),
			header("x-stream-max-segment-size-bytes", "8000"), header("x-local-retention-bytes", "0")))
	}
	if events.awaitOffloaded(t, b) == 0 {
		t.Error("no message was offloaded")
	}
}

func testEveryReader(t *testing.T, store bucket.Config) {
	const count = 480 // three closed segments
	events := series{"events", 8000}
	b := brokertest.Start(t, tieredOptions(t, store, tinyCache))
	logOnFailure(t, b)
	events.declare(t, b, 1<<20)
	// Both starts are far within a segment, and the offset is also within a batch.
	byOffset, byTime := origin{offset: 107}, origin{offset: 230}
	events.fill(t, b, 0, int(byTime.offset))
	byTime.time = time.Now().Truncate(time.Second).Add(time.Second)
	time.Sleep(time.Until(byTime.time)) // AMQP 0-9-1 and STOMP give a time in seconds
	events.fill(t, b, int(byTime.offset), count)
	if local := events.awaitOffloaded(t, b); local <= int(byTime.offset) || local >= count {
		t.Fatalf("the first local offset is %d", local)
	}

	readAll := func(t *testing.T) {
		read := func(name string, subscribe subscriber, origins ...origin) {
			for _, from := range origins {
				t.Run(name+" from "+spelled(from, "first", "an offset", "a time"), func(t *testing.T) {
					before := events.state(t, b).ColdReadBytes
					events.want(t, subscribe(t, b, events.name, from), int(from.offset), count)
					if events.state(t, b).ColdReadBytes == before {
						t.Error("the stream reports no cold read")
					}
				})
			}
		}
		for name, subscribe := range protocols {
			read(name, subscribe, origin{}, byOffset, byTime)
		}
		read("browser", overHTTP, origin{}, byOffset, byTime)
		read("migrate", overMigrate, origin{})
		read("shovel", overShovel, origin{}, byOffset)
	}
	t.Run("running", readAll)
	b.Crash(t)
	t.Run("restarted", readAll)
}

func TestTransactionsSpanOffloadedSegments(t *testing.T) {
	t.Parallel()
	_, store := listen(t)
	b := brokertest.Start(t, tieredOptions(t, store, tinyCache))
	logOnFailure(t, b)
	orders := series{"orders", 64_000}
	orders.createTopic(t, b, 1, 1<<20)
	ctx, admin := bounded(t), kadm.NewClient(kafkaClient(t, b))
	uncompressed := kgo.ProducerBatchCompression(kgo.NoCompression())
	begin := func(id string) *kgo.Client {
		producer := kafkaClient(t, b, uncompressed, kgo.TransactionalID(id), kgo.TransactionTimeout(15*time.Minute))
		must.Succeed(t, producer.BeginTransaction())
		return producer
	}
	plain, early, aborted, late, unfinished := kafkaClient(t, b, uncompressed), begin("early"), begin("aborted"), begin("late"), begin("unfinished")

	// A record's timestamp follows from its offset, and differs from the time of its storage.
	epoch := time.Now().Add(-time.Hour)
	created := func(offset int) time.Time { return epoch.Add(time.Duration(offset) * time.Second) }
	var committed []int
	end := 0
	interleave := func(producers ...*kgo.Client) {
		for i := range 40 { // more than two segments
			producer := producers[i%len(producers)]
			must.Succeed(t, producer.ProduceSync(ctx, &kgo.Record{Value: orders.body(end), Timestamp: created(end)}).FirstErr())
			if producer != aborted && producer != unfinished {
				committed = append(committed, end)
			}
			end++
		}
	}
	finish := func(producer *kgo.Client, outcome kgo.TransactionEndTry) {
		must.Succeed(t, producer.EndTransaction(ctx, outcome))
		end++ // the marker
	}
	wantCommitted := func(next cursor, from, to int) {
		t.Helper()
		for _, offset := range committed {
			if from <= offset && offset < to {
				orders.want(t, next, offset, offset+1)
			}
		}
	}
	wantOffset := func(listed kadm.ListedOffsets, want int) {
		t.Helper()
		if got := listed[orders.name][0]; got.Err != nil || got.Offset != int64(want) {
			t.Fatalf("ListOffsets returns %+v, want offset %d", got, want)
		}
	}
	// No consumer that starts at offset 25 reads the segment in which the aborted transaction begins.
	check := func(stable int) {
		wantOffset(must.Get(admin.ListCommittedOffsets(ctx, orders.name))(t), stable)
		for some := range slices.Chunk(committed, 3) {
			wantOffset(must.Get(admin.ListOffsetsAfterMilli(ctx, created(some[0]).UnixMilli()-1, orders.name))(t), some[0])
		}
		for _, subscribe := range []subscriber{overKafka, overAMQP, overStream, overHTTP} {
			for _, from := range []int{0, 25} {
				wantCommitted(subscribe(t, b, orders.name, origin{offset: int64(from)}), from, stable)
			}
		}
	}

	interleave(early, aborted)
	finish(aborted, kgo.TryAbort)
	finish(early, kgo.TryCommit)
	lateBegins := end
	interleave(late, plain)
	unfinishedBegins := end
	interleave(unfinished, late)
	if local := orders.awaitOffloaded(t, b); local <= unfinishedBegins {
		t.Fatalf("the first local offset is %d", local)
	}
	check(lateBegins)

	// This consumer waits at the stable offset twice, each time within an offloaded segment.
	waiting := overKafka(t, b, orders.name, origin{})
	wantCommitted(waiting, 0, lateBegins)
	finish(late, kgo.TryCommit)
	wantCommitted(waiting, lateBegins, unfinishedBegins)
	b.Crash(t)
	check(unfinishedBegins)
	finish(unfinished, kgo.TryAbort)
	wantCommitted(waiting, unfinishedBegins, end)
	check(end)
}
