package bucket_test

import (
	"bytes"
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/firemq/firemq/internal/bucket"
	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/mgmt/api"
	"github.com/firemq/firemq/test/internal/brokertest"
)

// A stream has savedCount messages at the backup. Its consumers have read lostCount when the broker is
// lost, and the messages up to laterCount follow.
const savedCount, lostCount, laterCount = 10, 15, 23

var streamListeners = []string{"kafka", "stomp", "stream"}

// rewind starts a broker. save makes a backup, and replace returns the broker that continues from it.
type rewind func(t *testing.T, store bucket.Config) (b *brokertest.Broker, save func(), replace func() *brokertest.Broker)

func rewindFromBucket(t *testing.T, store bucket.Config) (*brokertest.Broker, func(), func() *brokertest.Broker) {
	b := brokertest.Start(t, tieredOptions(t, store))
	save := func() {
		b.API.Call(t, "PUT", "/api/policies/%2F/offload", `{"pattern": "filled", "definition": {"local-retention-bytes": 1}}`)
		series{name: "filled"}.awaitOffloaded(t, b)
		b.Stop(t)
		b.Options.Flags = nil // no later point
		b.Start(t)
	}
	return b, save, func() *brokertest.Broker {
		b.Kill()
		o := tieredOptions(t, store)
		o.Data = restore(t, store, "--take-over", "--if-empty")
		return brokertest.Start(t, o)
	}
}

func rewindIntoCluster(t *testing.T, store bucket.Config) (*brokertest.Broker, func(), func() *brokertest.Broker) {
	b := startOn(t, t.TempDir())
	var archive string
	return b, func() { archive = archiveOf(t, b) }, func() *brokertest.Broker {
		c := brokertest.NewCluster(t, brokertest.Options{Listeners: streamListeners})
		firemq(t, store, "restore", archive, "--data", c[0].Options.Data)
		firemq(t, store, "cluster", "init", "--data", c[0].Options.Data)
		c.Start(t)
		c.Leader(t).Stop(t) // the next leader must find the same gaps
		return c.Leader(t)
	}
}

func rewindByRecovery(t *testing.T, store bucket.Config) (*brokertest.Broker, func(), func() *brokertest.Broker) {
	c := brokertest.StartCluster(t, brokertest.Options{})
	leader := c.Leader(t)
	survivor, other := c.Without(leader)[0], c.Without(leader)[1]
	other.Kill() // every confirm now needs the survivor
	save := func() {
		other.Start(t)
		c.Leader(t)
		survivor.Kill()
	}
	return leader, save, func() *brokertest.Broker {
		leader.Kill()
		other.Kill()
		firemq(t, store, "cluster", "recover", "--data", survivor.Options.Data)
		return startOn(t, survivor.Options.Data)
	}
}

func startOn(t *testing.T, data string) *brokertest.Broker {
	return brokertest.Start(t, brokertest.Options{Data: data, Listeners: streamListeners})
}

func archiveOf(t *testing.T, b *brokertest.Broker) (path string) {
	path = filepath.Join(t.TempDir(), "backup.tar")
	must.Succeed(t, os.WriteFile(path, []byte(b.API.Call(t, "POST", "/api/backup", "")), 0o600))
	return path
}

func fromArchive(t *testing.T, archive string, env ...string) *brokertest.Broker {
	data := t.TempDir()
	if result := brokertest.Run(t, "", env, "restore", archive, "--data", data); result.Code != 0 {
		t.Fatalf("restore: %+v", result)
	}
	return startOn(t, data)
}

func (s series) declareLocal(t *testing.T, b *brokertest.Broker) {
	b.API.Call(t, "PUT", s.path(), `{"durable": true, "arguments": {"x-queue-type": "stream", "x-stream-max-segment-size-bytes": 1}}`)
}

// wantBodies is want for any offsets, and returns the one at which the consumer would resume.
func (s series) wantBodies(t *testing.T, next cursor, from, to int) (resume origin) {
	t.Helper()
	for n := from; n < to; n++ {
		offset, body := next()
		if !bytes.Equal(body, s.body(n)) || offset >= 1<<53 {
			t.Fatalf("got %.32q at offset %d, want message %d of %s", body, offset, n, s.name)
		}
		resume.offset = int64(offset) + 1
	}
	return resume
}

func TestReadersResumeAfterARewind(t *testing.T) {
	t.Parallel()
	for name, start := range map[string]rewind{"bucket": rewindFromBucket, "archive into cluster": rewindIntoCluster, "recover": rewindByRecovery} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			_, store := listen(t)
			b, save, replace := start(t, store)
			filled, empty, unsaved := series{"filled", 32}, series{"empty", 32}, series{"unsaved", 32}
			filled.declareLocal(t, b)
			empty.declareLocal(t, b)
			filled.fill(t, b, 0, savedCount-1)
			filled.fill(t, b, savedCount-1, savedCount) // closes a segment
			save()
			unsaved.declareLocal(t, b)
			filled.fill(t, b, savedCount, lostCount)
			empty.fill(t, b, 0, lostCount)
			unsaved.fill(t, b, 0, lostCount)

			b = replace()
			unsaved.declareLocal(t, b)
			filled.wantResumed(t, b, savedCount)
			empty.wantResumed(t, b, 0)
			unsaved.wantResumed(t, b, 0)
		})
	}
}

// wantResumed resumes on every protocol, before and after new messages arrive.
func (s series) wantResumed(t *testing.T, b *brokertest.Broker, saved int) {
	position := origin{offset: lostCount}
	var waiting []cursor
	for _, subscribe := range protocols {
		waiting = append(waiting, subscribe(t, b, s.name, position))
	}
	s.wantCaughtUp(t, b, saved)
	s.fill(t, b, lostCount, laterCount)
	resume := func(name string, subscribe subscriber) {
		var high origin
		t.Run(s.name+" over "+name, func(t *testing.T) {
			next := subscribe(t, b, s.name, position)
			high = s.wantBodies(t, next, lostCount, lostCount+1)
			s.wantBodies(t, next, lostCount+1, laterCount)
		})
		t.Run(s.name+" over "+name+" at 64 bits", func(t *testing.T) {
			s.wantBodies(t, subscribe(t, b, s.name, high), lostCount+1, laterCount)
		})
	}
	for name, subscribe := range protocols {
		resume(name, subscribe)
	}
	resume("HTTP", overHTTP)
	resume("a shovel", overShovel)
	if t.Failed() {
		t.FailNow() // the other consumers would wait for their timeouts
	}
	for _, next := range waiting {
		s.wantBodies(t, next, lostCount, laterCount)
	}
	all := overHTTP(t, b, s.name, origin{})
	s.wantBodies(t, all, 0, saved)
	s.wantBodies(t, all, lostCount, laterCount)
	s.wantCaughtUp(t, b, saved+laterCount-lostCount)
}

// wantCaughtUp checks that the count, the lag and the last page omit the gap.
func (s series) wantCaughtUp(t *testing.T, b *brokertest.Broker, messages int) {
	t.Helper()
	var q api.Queue
	must.Eventually(t, "the consumers have no lag", func() bool {
		b.API.Get(t, s.path(), &q)
		return *q.MaxOffsetLag == 0
	})
	var page api.Browse
	b.API.Get(t, s.path()+"/messages?offset=last&count=9", &page)
	last := int64(-1)
	for _, m := range page.Messages {
		last = int64(m.Sequence)
	}
	if q.Messages != messages || *q.CommittedOffset != last || len(page.Messages) != min(messages, 9) || page.More || len(page.Stream.Gaps) > 0 {
		t.Fatalf("%s has %d messages up to offset %d, want %d; its last page is %+v", s.name, q.Messages, *q.CommittedOffset, messages, page)
	}
}

// The second restore repeats the first one's archive, and the third uses a restored directory's.
func TestRepeatedRestoresUseNoOffsetTwice(t *testing.T) {
	t.Parallel()
	s := series{"events", 32}
	b := startOn(t, t.TempDir())
	s.declareLocal(t, b)
	s.fill(t, b, 0, 1)
	archive := archiveOf(t, b)
	position := origin{offset: 1}
	for round := 1; round <= 3; round++ {
		b.Kill()
		b = fromArchive(t, archive)
		if round == 2 {
			archive = archiveOf(t, b)
		}
		s.fill(t, b, 10*round, 11*round)
		position = s.wantBodies(t, overAMQP(t, b, s.name, position), 10*round, 11*round)
	}

	// Neither a restart nor a planned move adds a gap.
	b.Crash(t)
	b = fromArchive(t, archiveOf(t, b), "FIREMQ_KEEP_OFFSETS=true")
	next := int(position.offset)
	s.fill(t, b, 40, 41)
	if offset, _ := overAMQP(t, b, s.name, position)(); offset != next || s.state(t, b).Messages != 5 {
		t.Errorf("the next offset is %d, want %d; %+v", offset, next, s.state(t, b))
	}
}

// The source's stream ends with a gap, and the destination's begins with one.
func TestMigrateBetweenRestoredBrokers(t *testing.T) {
	t.Parallel()
	s := series{"events", 32}
	b := startOn(t, t.TempDir())
	to := fromArchive(t, archiveOf(t, b))
	s.declareLocal(t, b)
	s.fill(t, b, 0, 3)
	b = fromArchive(t, archiveOf(t, b))
	s.fill(t, b, 3, 5)
	b = fromArchive(t, archiveOf(t, b))
	result := brokertest.Run(t, "", nil, "migrate", "--yes", "--from", "http://guest:guest@"+b.Addr("http"), "--url", "http://guest:guest@"+to.Addr("http"))
	if result.Code != 0 || regexp.MustCompile(`[\d,]{12}`).MatchString(result.Stdout) {
		t.Fatalf("migrate has failed, or has counted a gap: %+v", result)
	}
	s.wantBodies(t, overAMQP(t, to, s.name, origin{}), 0, 5)
}
