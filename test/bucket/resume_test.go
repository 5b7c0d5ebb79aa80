package bucket_test

import (
	"bytes"
	"flag"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/bucket/buckettest"
	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/test/internal/brokertest"
)

var (
	restoreMiB = flag.Int("restore-mib", 128, "the size of the data in TestRestoreOutlastsItsStore")
	outage     = flag.Duration("outage", 5*time.Second, "the length of the store's outage in TestRestoreOutlastsItsStore")
)

// unreliableStore fails every twentieth request. Its outage begins after a third of the data, and it
// asks for the client's kill after two thirds.
type unreliableStore struct {
	*buckettest.Server
	requests, sent atomic.Int64
	outageEnd      func() time.Time // the first call starts the outage
	kill, killed   chan struct{}
}

func (s *unreliableStore) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	n := s.requests.Add(1)
	if n%20 == 0 {
		w.WriteHeader(http.StatusInternalServerError)
		return
	}
	s.Server.ServeHTTP(unreliableResponse{w, s}, r)
}

type unreliableResponse struct {
	http.ResponseWriter
	store *unreliableStore
}

func (w unreliableResponse) Write(p []byte) (int, error) {
	s := w.store
	thirds := s.sent.Load() * 3 / (int64(*restoreMiB) << 20)
	if thirds >= 1 && time.Now().Before(s.outageEnd()) {
		panic(http.ErrAbortHandler)
	}
	if thirds >= 2 {
		select {
		case s.kill <- struct{}{}:
		case <-s.killed:
		}
	}
	n, err := w.ResponseWriter.Write(p)
	s.sent.Add(int64(n))
	return n, err
}

func TestRestoreOutlastsItsStore(t *testing.T) {
	t.Parallel()
	server, store := listen(t)
	b := brokertest.Start(t, backedUp(t, store, "1h"))
	ch := channel(t, b)
	must.Get(ch.QueueDeclare("large", true, false, false, false, nil))(t)
	must.Succeed(t, ch.Confirm(false))
	for i := range *restoreMiB {
		m := amqp.Publishing{DeliveryMode: amqp.Persistent, Body: bytes.Repeat(numbered(i)[:8], 128<<10)}
		if !must.Get(ch.PublishWithDeferredConfirm("", "large", false, false, m))(t).Wait() {
			t.Fatal("a publish was not confirmed")
		}
	}
	b.API.Call(t, "POST", "/api/bucket/sync?timeout=600", nil) // the default is too short for gigabytes
	// After a crash, the take-over would wait for a response.
	b.Stop(t)
	undisturbed := restore(t, store)

	s := &unreliableStore{Server: server, kill: make(chan struct{}), killed: make(chan struct{})}
	s.outageEnd = sync.OnceValue(func() time.Time { return time.Now().Add(*outage) })
	front := httptest.NewServer(s)
	defer front.Close()
	store.Endpoint = front.URL
	data := t.TempDir()
	first := exec.CommandContext(t.Context(), brokertest.Binary(t), "restore", store.URL, "--data", data, "--take-over")
	first.Env = buckettest.Env(store)
	var output bytes.Buffer
	first.Stderr = &output
	must.Succeed(t, first.Start())
	exited := make(chan error, 1)
	go func() {
		exited <- first.Wait()
		close(s.killed)
	}()
	select {
	case err := <-exited:
		t.Fatalf("the restore ended with %v: %s", err, &output)
	case <-s.kill:
	}
	must.Succeed(t, first.Process.Kill())
	<-s.killed
	firemq(t, store, first.Args[1:]...)

	for _, name := range must.Get(filepath.Glob(filepath.Join(undisturbed, "journal", "*")))(t) {
		resumed := must.Get(os.ReadFile(filepath.Join(data, "journal", filepath.Base(name))))(t)
		if !bytes.Equal(resumed, must.Get(os.ReadFile(name))(t)) {
			t.Errorf("%s differs", filepath.Base(name))
		}
	}
	restored := channel(t, brokertest.Start(t, brokertest.Options{Data: data}))
	if q := must.Get(restored.QueueDeclarePassive("large", true, false, false, false, nil))(t); q.Messages != *restoreMiB {
		t.Errorf("%d of %d messages were restored", q.Messages, *restoreMiB)
	}
	t.Logf("downloaded %d MiB for %d MiB of messages\n%s", s.sent.Load()>>20, *restoreMiB, &output)
	const socketBuffers = 48 // MiB that the kill can discard
	if int(s.sent.Load()>>20) > *restoreMiB+max(*restoreMiB/5, socketBuffers) {
		t.Error("the restore has repeated too much of its download")
	}
}
