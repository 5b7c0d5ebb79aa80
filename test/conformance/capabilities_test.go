package conformance

import (
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/firemq/firemq/frames/fmq1"
	"github.com/firemq/firemq/internal/frames/zstdstream"
	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/mgmt/api"
	fire "github.com/firemq/firemq/sdk/go"
	"github.com/firemq/firemq/test/internal/brokertest"
)

// These tests cover the broker's side of scram and zstd, which the scenarios do not see.

func dialWith(t testing.TB, b *brokertest.Broker, config fire.Config) (*fire.Client, error) {
	config.Addr = b.Addr("fire")
	c, err := config.Dial(t.Context())
	if err == nil {
		t.Cleanup(func() { c.Close() })
	}
	return c, err
}

func expectRefusal(t *testing.T, b *brokertest.Broker, config fire.Config, code int) {
	t.Helper()
	_, err := dialWith(t, b, config)
	if e, ok := errors.AsType[*fire.ServerError](err); !ok || e.Code != code {
		t.Fatalf("the login with %q gave %v, want %d", config.Auth, err, code)
	}
}

func connectionsOf(t *testing.T, b *brokertest.Broker) (list []api.Connection) {
	b.API.Get(t, "/api/connections", &list)
	return list
}

func TestSCRAMIsAuditedAndThrottled(t *testing.T) {
	t.Parallel()
	b := brokertest.Start(t, brokertest.Options{Flags: []string{"--auth-mechanisms", "SCRAM-SHA-256", "--log-level", "info"}})
	expectRefusal(t, b, fire.Config{}, fmq1.AccessRefused)
	expectRefusal(t, b, fire.Config{Auth: "scram-sha-512"}, fmq1.NotImplemented)

	c := must.Get(dialWith(t, b, fire.Config{Auth: "scram"}))(t)
	if got := connectionsOf(t, b)[0].AuthMechanism; got != "SCRAM-SHA-256" {
		t.Errorf("the API shows the mechanism %q", got)
	}
	must.Succeed(t, c.UpdateSecret(t.Context(), "the broker would refuse this, if it were sent"))
	must.Get(c.DeclareQueue(t.Context(), "q", fire.QueueOptions{}))(t)
	must.Get(c.PurgeQueue(t.Context(), "q"))(t)
	b.AwaitLog(t, `msg=audit .*user=guest .*queue.purge`)

	must.Eventually(t, "a throttled login", func() bool {
		expectRefusal(t, b, fire.Config{Auth: "scram", Password: "guess"}, fmq1.AccessRefused)
		return strings.Contains(b.Output(), "too many failed logins")
	})
}

func TestCompressionIsCountedAndLimited(t *testing.T) {
	t.Parallel()
	const limit = 96 << 20
	const admitted = limit / 4 / zstdstream.Memory
	b := brokertest.Start(t, brokertest.Options{Flags: []string{"--memory-limit", fmt.Sprint(limit)}})
	config := fire.Config{Compression: "zstd", OnError: func(*fire.ServerError) {}}
	compressed := func() (n int) {
		for _, c := range connectionsOf(t, b) {
			if c.Compression == "zstd" {
				n++
			}
		}
		return n
	}
	first := must.Get(dialWith(t, b, config))(t)
	for range admitted {
		must.Get(dialWith(t, b, config))(t)
	}
	b.AwaitLog(t, `compression declined.*raise limits.memory`)
	if n := compressed(); n != admitted {
		t.Fatalf("%d connections are compressed, want %d", n, admitted)
	}
	first.Close()
	must.Eventually(t, "the reuse of a closed connection's share", func() bool {
		defer must.Get(dialWith(t, b, config))(t).Close()
		return compressed() == admitted
	})
}

func TestCompressionCanBeDisabled(t *testing.T) {
	t.Parallel()
	b := brokertest.Start(t, brokertest.Options{Flags: []string{"--allow-compression=false"}})
	reports := make(chan *fire.ServerError, 1)
	must.Get(dialWith(t, b, fire.Config{Compression: "zstd", OnError: func(e *fire.ServerError) { reports <- e }}))(t)
	if e := must.Receive(t, reports); e.Code != fmq1.NotImplemented {
		t.Errorf("the client reported %v", e)
	}
	b.AwaitLog(t, `compression declined.*limits.compression`)
}

func TestInvalidCompressedInputIsRefused(t *testing.T) {
	t.Parallel()
	b := brokertest.Shared(t)
	const rawBlock = "\x28\xb5\x2f\xfd\x00\x30\x48\x00\x00" // begins a stream with nine literal bytes
	gigabyte := strings.Repeat("\x02\x00\x08\x00", 16_000)
	for want, payload := range map[string]string{
		"larger than the limit of 16777216":    rawBlock + "\x01\x00\x00\x01\x20\x00\x00\x00\x00", // and the rest never comes
		"expands to more than 65536":           rawBlock + "\x00\xff\xff\xff\x20\x00\x00\x00\x00" + gigabyte,
		"update_secret must not be compressed": rawBlock + "\x00\x00\x00\x05\x09\x00\x00\x00\x00",
		"must end with a complete block":       rawBlock + "\x00",
	} {
		conn := must.Get(net.Dial("tcp", b.Addr("fire")))(t)
		defer conn.Close()
		conn.SetDeadline(time.Now().Add(time.Minute))
		hello := fmq1.Hello{Ver: 1, Auth: fmq1.Auth{User: "guest", Pass: "guest"}, Caps: []string{fmq1.CapZstd}}
		must.Get(conn.Write(fmq1.Append([]byte(fmq1.Preface), fmq1.OpHello, &hello)))(t)
		must.Get(conn.Read(make([]byte, 1)))(t) // of the welcome
		must.Get(conn.Write(append(fmq1.End(fmq1.Begin(nil, fmq1.OpCompressed), 0, len(payload)), payload...)))(t)
		if got := string(must.Get(io.ReadAll(conn))(t)); !strings.Contains(got, "FRAME_ERROR") || !strings.Contains(got, want) {
			t.Errorf("the broker sent %q, want an error with %q", got, want)
		}
	}
}
