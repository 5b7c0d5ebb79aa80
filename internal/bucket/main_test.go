package bucket_test

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/firemq/firemq/internal/bucket"
	"github.com/firemq/firemq/internal/bucket/buckettest"
	"github.com/firemq/firemq/internal/leak"
	"github.com/firemq/firemq/internal/must"
)

func TestMain(m *testing.M) {
	buckettest.ClearEnv()
	os.Exit(leak.Main(m.Run))
}

const (
	roleHost    = "127.0.0.1:9001"
	virtualHost = "backups.store.test:9000"
)

// fixture is an S3 server on a network in memory, so the tests open no socket and use a fake clock.
type fixture struct {
	*buckettest.Server
	config  bucket.Config
	handler http.HandlerFunc
	tls     *tls.Config
	dials   atomic.Int64
	conns   chan net.Conn
	closed  chan struct{}
}

func run(t *testing.T, name string, test func(*testing.T, *fixture)) {
	t.Run(name, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			f := &fixture{Server: buckettest.NewServer(), conns: make(chan net.Conn), closed: make(chan struct{})}
			f.Endpoint = "http://127.0.0.1:9000"
			f.config = f.Config("mq")
			f.handler = f.ServeHTTP
			handle := func(w http.ResponseWriter, r *http.Request) { f.handler(w, r) }
			server := &http.Server{Handler: http.HandlerFunc(handle), ErrorLog: slog.NewLogLogger(slog.DiscardHandler, 0)}
			go server.Serve(f)
			t.Cleanup(func() {
				server.Close()
				f.Server.Close()
				time.Sleep(time.Hour) // lets the server's timers end
			})
			test(t, f)
		})
	})
}

func (f *fixture) Addr() net.Addr { return &net.TCPAddr{} }

func (f *fixture) Close() error {
	close(f.closed)
	return nil
}

func (f *fixture) Accept() (net.Conn, error) {
	select {
	case conn := <-f.conns:
		return conn, nil
	case <-f.closed:
		return nil, net.ErrClosed
	}
}

func (f *fixture) dial(_ context.Context, _, address string) (net.Conn, error) {
	if address != "127.0.0.1:9000" && address != roleHost && address != virtualHost {
		return nil, errors.New("connection refused")
	}
	f.dials.Add(1)
	// The relay buffers as a socket does, so both ends can write at once.
	client, near := net.Pipe()
	far, server := net.Pipe()
	relay := func(to, from net.Conn) {
		io.Copy(to, from)
		to.Close()
	}
	go relay(near, far)
	go relay(far, near)
	if f.tls != nil {
		server = tls.Server(server, f.tls)
	}
	select {
	case f.conns <- server:
	case <-f.closed:
		server.Close()
	}
	return client, nil
}

func (f *fixture) open(t *testing.T) *bucket.Client {
	c := must.Get(bucket.Open(f.config))(t)
	c.Confine(f.dial, "http://"+roleHost)
	t.Cleanup(c.Close)
	return c
}

// respond makes the server give one response to every request.
func (f *fixture) respond(status int, body string, header ...string) {
	f.handler = func(w http.ResponseWriter, _ *http.Request) {
		for pair := range slices.Chunk(header, 2) {
			w.Header().Set(pair[0], pair[1])
		}
		w.WriteHeader(status)
		io.WriteString(w, body)
	}
}

// content spans several chunks, and its period is no power of two.
var content = bytes.Repeat([]byte("0123456789abcdefg"), 20_000)

// operations has one call for each permission.
var operations = map[string]func(context.Context, bucket.Store) error{
	"s3:PutObject":    put,
	"s3:GetObject":    func(ctx context.Context, s bucket.Store) error { return get(ctx, s, "data/a", 5, content[5:]) },
	"s3:DeleteObject": func(ctx context.Context, s bucket.Store) error { return s.Delete(ctx, "data/a") },
	"s3:ListBucket": func(ctx context.Context, s bucket.Store) error {
		return s.List(ctx, "data/", "", func(bucket.Object) error { return nil })
	},
}

func put(ctx context.Context, s bucket.Store) error {
	return s.Put(ctx, "data/a", bucket.Bytes(content))
}

func get(ctx context.Context, s bucket.Store, key string, offset int64, want []byte) error {
	return s.Get(ctx, key, offset, int64(len(want)), func(r io.Reader) error {
		got, err := io.ReadAll(r)
		if err == nil && !bytes.Equal(got, want) {
			return bucket.ErrCorrupt
		}
		return err
	})
}

func wantList(t *testing.T, s bucket.Store, after string, want ...bucket.Object) {
	t.Helper()
	var got []bucket.Object
	must.Succeed(t, s.List(t.Context(), "data/", after, func(o bucket.Object) error {
		got = append(got, o)
		return nil
	}))
	slices.SortFunc(got, func(a, b bucket.Object) int { return strings.Compare(a.Key, b.Key) })
	if !slices.Equal(got, want) {
		t.Errorf("listed %v, want %v", got, want)
	}
}

func wantIs(t *testing.T, err, want error) {
	t.Helper()
	if !errors.Is(err, want) {
		t.Errorf("got the error %v, want %v", err, want)
	}
}

// wantFailure also checks that the error has no credentials and does not count as lost data.
func wantFailure(t *testing.T, err error, text string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		t.Fatalf("got the error %v, want one with %q", err, text)
	}
	for _, forbidden := range []string{buckettest.AccessKey, buckettest.SecretKey, "hunter2", "\n"} {
		if strings.Contains(err.Error(), forbidden) {
			t.Errorf("%q is in the error %v", forbidden, err)
		}
	}
	for _, other := range []error{bucket.ErrNotFound, bucket.ErrCorrupt, io.EOF, io.ErrUnexpectedEOF} {
		if errors.Is(err, other) {
			t.Errorf("the error %v counts as %q", err, other)
		}
	}
}
