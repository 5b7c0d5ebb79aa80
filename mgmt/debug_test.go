package mgmt

import (
	"bytes"
	"compress/gzip"
	"context"
	"io"
	"runtime"
	"sync"
	"testing"
	"time"

	"github.com/firemq/firemq/internal/must"
)

// contending is a context that causes lock contention while a profile waits for it.
type contending struct {
	context.Context
	t *testing.T
}

func (c contending) Done() <-chan struct{} {
	if recordProfile(c.Context, "block", io.Discard) == nil {
		c.t.Error("two recordings ran at once")
	}
	var mu sync.Mutex
	var holders sync.WaitGroup
	for range 8 {
		holders.Go(func() {
			mu.Lock()
			defer mu.Unlock()
			time.Sleep(5 * time.Millisecond) // the others wait for this long
		})
	}
	holders.Wait()
	return c.Context.Done()
}

func TestProfilesShowContention(t *testing.T) {
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	before := runtime.SetMutexProfileFraction(-1)
	for _, name := range []string{"mutex", "block"} {
		var out bytes.Buffer
		must.Succeed(t, recordProfile(contending{ended, t}, name, &out))
		profile := must.Get(io.ReadAll(must.Get(gzip.NewReader(&out))(t)))(t)
		if !bytes.Contains(profile, []byte("contending.Done")) {
			t.Errorf("the %s profile lacks the contended lock", name)
		}
	}
	if after := runtime.SetMutexProfileFraction(-1); after != before {
		t.Errorf("the sampling rate stayed at %d", after)
	}
}
