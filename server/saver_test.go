package server

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/broker/definitions"
	"github.com/firemq/firemq/internal/vfs"
)

func TestSaveAfter(t *testing.T) {
	for took, want := range map[time.Duration]time.Duration{
		0: saveDelay, time.Millisecond: saveDelay, time.Second: 4 * time.Second, time.Hour: time.Minute,
	} {
		if got := saveAfter(took); got != want {
			t.Errorf("after %s that took %s, want %s", got, took, want)
		}
	}
}

// The first write of a start and that of a change half a second later, on a slow disk, are one after the other: they
// share the name of the file that becomes definitions.json.
func TestDefinitionsAreWrittenByOneAtATime(t *testing.T) {
	dir := t.TempDir()
	s, err := Start(t.Context(), Options{AMQP: free, Data: dir, NoSync: true})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Shutdown(within(t))
	file := filepath.Join(dir, "definitions.json")
	var all sync.WaitGroup
	for range 4 {
		all.Go(func() {
			for range 5 {
				if err := s.current.Load().saver.now(); err != nil {
					t.Error(err)
					return
				}
				if _, err := definitions.Load(vfs.OS{}, file); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	all.Wait()
	if _, err := os.Stat(file + ".tmp"); !os.IsNotExist(err) {
		t.Errorf("the file beside it: %v", err)
	}
}

// The shutdown writes the definitions itself, so a write in progress must not run to its end first.
func TestShutdownAbandonsAWriteOfTheDefinitions(t *testing.T) {
	dir := t.TempDir()
	s, err := Start(t.Context(), Options{AMQP: free, Data: dir, NoSync: true})
	if err != nil {
		t.Fatal(err)
	}
	in := s.current.Load()
	var replaced atomic.Int64
	writing, stopping := make(chan struct{}), make(chan struct{})
	firstWrite := sync.OnceFunc(func() {
		close(writing)
		<-stopping
	})
	quit := in.saver.quit
	in.saver.quit = func() {
		quit()
		close(stopping)
	}

	in.saver.writing.Lock() // until the definitions take several writes
	in.dir.FS = &vfs.Faults{FS: in.dir.FS, Check: func(op vfs.Op) error {
		switch {
		case !strings.Contains(op.Name, "definitions.json"):
		case op.Kind == vfs.OpWrite:
			firstWrite()
		case op.Kind == vfs.OpRename:
			replaced.Add(1)
		}
		return nil
	}}
	const queues = 20
	declareLargeQueues(t, s, queues)
	in.saver.writing.Unlock()

	<-writing
	if err := s.Shutdown(within(t)); err != nil {
		t.Fatal(err)
	}
	if n := replaced.Load(); n != 1 {
		t.Errorf("definitions.json was replaced %d times, want once", n)
	}
	saved, err := definitions.Load(vfs.OS{}, filepath.Join(dir, "definitions.json"))
	if err != nil || len(saved.Queues) != queues {
		t.Errorf("got %d queues and the error %v, want %d queues", len(saved.Queues), err, queues)
	}
}

func declareLargeQueues(t *testing.T, s *Server, n int) {
	t.Helper()
	c, err := amqp.Dial("amqp://" + s.AMQPAddr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	ch, err := c.Channel()
	for i := 0; i < n && err == nil; i++ {
		_, err = ch.QueueDeclare(strconv.Itoa(i), true, false, false, false, amqp.Table{"x-note": strings.Repeat("n", 16_000)})
	}
	if err != nil {
		t.Fatal(err)
	}
}
