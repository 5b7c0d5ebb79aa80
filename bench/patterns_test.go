package bench

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/firemq/firemq/internal/tier"
	"github.com/firemq/firemq/server"
)

// startCountingBroker returns the URL of a real broker behind a proxy that counts connections.
func startCountingBroker(t *testing.T, connections *atomic.Int64) string {
	s, err := server.Start(context.Background(), server.Options{
		AMQP: "127.0.0.1:0", Fire: "off", HTTP: "off", Ephemeral: true,
		DefaultUser: "guest", DefaultPass: "guest", Log: slog.New(slog.DiscardHandler),
	})
	if err != nil {
		t.Fatal(err)
	}
	proxy, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var running sync.WaitGroup
	t.Cleanup(func() { proxy.Close(); s.Shutdown(context.Background()); running.Wait() })
	running.Go(func() {
		for {
			client, err := proxy.Accept()
			if err != nil {
				return
			}
			connections.Add(1)
			broker, err := net.Dial("tcp", s.AMQPAddr().String())
			if err != nil {
				t.Error(err)
				return
			}
			running.Go(func() { io.Copy(broker, client); broker.Close() })
			running.Go(func() { io.Copy(client, broker); client.Close() })
		}
	})
	return "amqp://" + proxy.Addr().String()
}

func TestPatterns(t *testing.T) {
	const count, permanent = 40, 5 // control, two publishers and two consumers
	var connections atomic.Int64
	url := startCountingBroker(t, &connections)
	for name, o := range map[string]Options{
		"rpc":           {RPC: true, Window: 1},
		"pipelined rpc": {RPC: true, Sizes: []int{16, 200_000}},
		"reconnect":     {Reconnect: true, Window: 1, Size: maxReconnectSize},
		"topic":         {ExchangeType: "topic", Queues: 2, Keys: 12, BindKeys: true},
	} {
		connections.Store(0)
		o.URL, o.Count, o.Publishers, o.Consumers = url, count, 2, 2
		rep := mustRun(t, o)
		if rep.Err() != nil || rep.Confirmed != count || rep.Consumed != count {
			t.Errorf("%s: %d confirmed, %d consumed, error %v", name, rep.Confirmed, rep.Consumed, rep.Err())
		}
		want := int64(permanent)
		if o.Reconnect {
			want += count
		}
		if got := connections.Load(); got != want {
			t.Errorf("%s: %d connections, want %d", name, got, want)
		}
	}
}

func TestInvalidPatterns(t *testing.T) {
	for _, o := range []Options{
		{URL: "fire://", RPC: true, Consumers: 1},
		{URL: "amqp://", ConsumeURL: "fire://", RPC: true, Consumers: 1},
		{URL: "amqp://", RPC: true},
		{URL: "amqp://", RPC: true, Consumers: 1, Queues: 2},
		{URL: "amqp://", Reconnect: true},
		{URL: "amqp://", Reconnect: true, Window: 1, NoConfirms: true},
		{URL: "amqp://", Reconnect: true, Window: 1, Size: maxReconnectSize + 1},
		{URL: "amqp://", BindKeys: true},
	} {
		if _, _, err := o.withDefaults(); !errors.As(err, new(*UsageError)) {
			t.Errorf("%+v: got %v, want a usage error", o, err)
		}
	}
}

// The broker closes the channel of a refused declaration. A cleanup on that channel would wait for
// the whole timeout.
func TestRefusedDeclarationEndsTheRunAtOnce(t *testing.T) {
	tier.Load(t)
	o := counted(startCountingBroker(t, new(atomic.Int64)))
	o.QueueArguments = map[string]any{"x-max-length": -1}
	o.Patience = time.Minute
	begin := time.Now()
	_, err := Run(t.Context(), o)
	if took := time.Since(begin); err == nil || !strings.Contains(err.Error(), "406") || took >= o.Patience {
		t.Errorf("error %v after %s", err, took)
	}
}
