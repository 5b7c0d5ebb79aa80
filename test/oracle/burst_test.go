package oracle

import (
	"bytes"
	"fmt"
	"net"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/firemq/firemq/frames/amqp"
	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/rawamqp"
	"github.com/firemq/firemq/test/internal/brokertest"
)

const (
	burstQueues = 1500
	burstWindow = 5 * time.Second // other clients are timed for this long after the burst starts
)

// BenchmarkFanoutBurst times other clients while publishers flood a wide fanout, on FireMQ and then
// on RabbitMQ. It fails if FireMQ is slower, or misses its shutdown timeout under that load.
func BenchmarkFanoutBurst(b *testing.B) {
	// The oracle's node has one scheduler. A fair comparison gives RabbitMQ all processors.
	r := brokertest.StartRabbitMQ(b, brokertest.RabbitMQOptions{Listeners: []string{"http"}})
	must.Succeed(b, r.Stop())
	for _, load := range []struct{ publishers, messages int }{{1, 20_000}, {20, 5000}, {100, 5000}} {
		b.Run(fmt.Sprintf("publishers=%d", load.publishers), func(b *testing.B) {
			f := brokertest.Start(b, brokertest.Options{})
			ours := measureBurst(b, f.Addr("amqp"), load.publishers, load.messages)
			start := time.Now()
			f.Stop(b)
			shutdown := time.Since(start)

			must.Succeed(b, r.Start())
			defer r.Kill()
			theirs := measureBurst(b, r.Addr("amqp"), load.publishers, load.messages)

			b.ReportMetric(0, "ns/op")
			b.ReportMetric(shutdown.Seconds(), "shutdown-s")
			for name, d := range ours {
				b.ReportMetric(d.Seconds()*1000, name+"-firemq-ms")
				b.ReportMetric(theirs[name].Seconds()*1000, name+"-rabbitmq-ms")
				b.ReportMetric(d.Seconds()/theirs[name].Seconds(), name+"-ratio")
				if d > theirs[name] {
					b.Errorf("slowest %s: FireMQ %v, RabbitMQ %v", name, d, theirs[name])
				}
			}
			// The clients never answer connection.close, so 8 s may pass, plus 2 s for the disk.
			if shutdown > 10*time.Second {
				b.Errorf("the shutdown took %v", shutdown)
			}
		})
	}
}

// measureBurst returns the slowest basic.qos and the slowest connect. The burst is left running.
func measureBurst(b *testing.B, addr string, publishers, messages int) map[string]time.Duration {
	var writers sync.WaitGroup
	b.Cleanup(writers.Wait)
	conns := make([]net.Conn, 3+publishers)
	for i := range conns {
		conns[i] = rawamqp.Login(b, addr)
		b.Cleanup(func() { conns[i].Close() })
	}
	limit := table.Append(nil, table.Table{{Name: "x-max-length", Value: table.IntValue(10)}})
	bind := (&amqp.QueueDeclare{Exclusive: true, Arguments: limit}).AppendFrame(nil, 1)
	bind = (&amqp.QueueBind{Exchange: []byte("amq.fanout")}).AppendFrame(bind, 1)
	for range burstQueues {
		if err := rawamqp.Call(conns[0], bind, amqp.IDQueueBindOk); err != nil {
			b.Fatal(err)
		}
	}
	publish := (&amqp.BasicPublish{Exchange: []byte("amq.fanout")}).AppendFrame(nil, 1)
	burst := bytes.Repeat(amqp.AppendContentHeader(publish, 1, 0, []byte{0, 0}), messages)
	for _, c := range conns[3:] {
		writers.Go(func() { c.Write(burst) }) // fails when the broker stops first
	}

	qos := (&amqp.BasicQos{PrefetchCount: 1}).AppendFrame(nil, 1)
	probes := []func() error{
		func() error { return rawamqp.Call(conns[1], qos, amqp.IDBasicQosOk) },
		func() error { return rawamqp.Call(conns[2], qos, amqp.IDBasicQosOk) },
		func() error { return connectStepwise(addr) },
	}
	slowest := make([]time.Duration, len(probes))
	var probing sync.WaitGroup
	for i, probe := range probes {
		probing.Go(func() {
			tick := time.NewTicker(20 * time.Millisecond)
			defer tick.Stop()
			for end := time.Now().Add(burstWindow); time.Now().Before(end); <-tick.C {
				start := time.Now()
				err := probe()
				took := time.Since(start)
				// A client or broker timeout is a result: the broker took at least that long.
				if slowest[i] = max(slowest[i], took); err != nil && took < burstWindow {
					b.Error(err)
					return
				}
			}
		})
	}
	probing.Wait()
	return map[string]time.Duration{"qos": slices.Max(slowest[:2]), "connect": slowest[2]}
}

// connectStepwise waits for each response of the handshake, as client libraries do.
func connectStepwise(addr string) error {
	c, err := net.Dial("tcp", addr)
	if err != nil {
		return err
	}
	defer c.Close()
	if err := rawamqp.Call(c, []byte(amqp.ProtocolHeader), amqp.IDConnectionStart); err != nil {
		return err
	}
	login := amqp.ConnectionStartOk{Mechanism: []byte("PLAIN"), Response: []byte("\x00guest\x00guest"), Locale: []byte("en_US")}
	if err := rawamqp.Call(c, login.AppendFrame(nil, 0), amqp.IDConnectionTune); err != nil {
		return err
	}
	open := (&amqp.ConnectionTuneOk{ChannelMax: 2047, FrameMax: 131072}).AppendFrame(nil, 0)
	open = (&amqp.ConnectionOpen{VirtualHost: []byte("/")}).AppendFrame(open, 0)
	return rawamqp.Call(c, open, amqp.IDConnectionOpenOk)
}
