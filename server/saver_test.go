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
	"github.com/firemq/firemq/internal/must"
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

func TestShutdownSavesOnlyOutdatedDefinitions(t *testing.T) {
	o := Options{AMQP: free, Data: t.TempDir(), NoSync: true}
	file := filepath.Join(o.Data, "definitions.json")
	must.Succeed(t, must.Get(Start(t.Context(), o))(t).Shutdown(within(t)))
	var failing atomic.Bool
	for _, c := range []struct {
		name   string
		change func(*instance)
		saves  int64
	}{
		{"no change", func(*instance) {}, 0},
		{"pending change", func(in *instance) { in.broker.AddVHost("a") }, 1},
		{"flushed change", func(in *instance) {
			in.broker.AddVHost("b")
			in.saver.flush(t.Context())
		}, 1},
		{"failed save", func(in *instance) {
			failing.Store(true)
			defer failing.Store(false)
			in.broker.AddVHost("c")
			in.saver.now()
		}, 1},
		{"unreported user", func(in *instance) { in.broker.Users().SetTags("guest", "monitoring") }, 1},
		{"edited file", func(*instance) { os.WriteFile(file, []byte("{}"), 0o600) }, 1},
		{"deleted catalog", func(*instance) { os.Remove(filepath.Join(o.Data, "journal", "catalog")) }, 1},
	} {
		s := must.Get(Start(t.Context(), o))(t)
		in := s.current.Load()
		var saves atomic.Int64
		in.dir.FS = &vfs.Faults{FS: in.dir.FS, Check: func(op vfs.Op) error {
			if failing.Load() {
				return os.ErrPermission
			}
			if op.Kind == vfs.OpRename && strings.HasPrefix(op.Name, file) {
				saves.Add(1)
			}
			return nil
		}}
		c.change(in)
		must.Succeed(t, s.Shutdown(within(t)))
		if saves.Load() != c.saves || !in.dir.Intact() {
			t.Errorf("%s: %d saves, want %d; intact: %v", c.name, saves.Load(), c.saves, in.dir.Intact())
		}
	}
}
