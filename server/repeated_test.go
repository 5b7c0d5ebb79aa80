package server

import (
	"context"
	"errors"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/internal/vfs"
)

func callAPI(ctx context.Context, s *Server, method, path string) (*http.Response, error) {
	request, err := http.NewRequestWithContext(ctx, method, "http://guest:guest@"+s.HTTPAddr().String()+path, strings.NewReader(`{"durable": true}`))
	if err != nil {
		return nil, err
	}
	request.Close = true
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return nil, err
	}
	return response, response.Body.Close()
}

func startOnGate(t *testing.T, gate *vfs.Gate) *Server {
	s, err := Start(t.Context(), Options{HTTP: free, Data: t.TempDir(), fs: &vfs.Faults{FS: vfs.OS{}, Check: gate.Check}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		gate.Open()
		s.Shutdown(context.Background())
	})
	return s
}

// A client that repeats a deletion takes 404 for success. The queue must not return after a failover.
func TestRepeatedDeletionWaitsForTheDisk(t *testing.T) {
	const path = "/api/queues/%2F/q"
	var gate vfs.Gate
	s := startOnGate(t, &gate)
	if response, err := callAPI(t.Context(), s, "PUT", path); err != nil || response.StatusCode != 201 {
		t.Fatal(response, err)
	}
	gate.Shut()
	admin, _ := s.Broker().Administer("/")
	defer admin.Close()
	if _, e := admin.DeleteQueue("q", false, false); e != nil {
		t.Fatal(e)
	}
	// Only time can show that no response comes. A slow machine lets this test pass, never fail.
	ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
	defer cancel()
	if response, err := callAPI(ctx, s, "DELETE", path); !errors.Is(err, context.DeadlineExceeded) {
		t.Fatalf("got %v, %v before the fsync", response, err)
	}
	gate.Open()
	if response, err := callAPI(t.Context(), s, "DELETE", path); err != nil || response.StatusCode != 404 {
		t.Fatal(response, err)
	}
}

// A leader stops its broker before its API. A client must not take that for a fault of its request.
func TestRequestToAStoppingBrokerCanBeRepeated(t *testing.T) {
	s := startOnGate(t, new(vfs.Gate))
	s.Broker().Stop(t.Context(), broker.ErrShutdown)
	response, err := callAPI(t.Context(), s, "PUT", "/api/queues/%2F/q")
	if err != nil || response.StatusCode != 503 || response.Header.Get("Retry-After") == "" {
		t.Fatal(response, err)
	}
}
