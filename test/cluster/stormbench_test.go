//go:build linux

package cluster

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"os/exec"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/harness"
	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/testca"
	"github.com/firemq/firemq/test/internal/brokertest"
)

const (
	attemptTimeout = 30 * time.Second // amqp091-go's default
	stormLimit     = 3 * time.Minute
)

// pause waits 0.5 to 1.5 s, and returns false if the crowd leaves first.
func (c *crowd) pause() bool {
	select {
	case <-time.After(time.Second/2 + rand.N(time.Second)):
		return true
	case <-c.ctx.Done():
		return false
	}
}

// storm runs each client on a goroutine until all are connected at once, or until stormLimit.
func (c *crowd) storm(clients int, client func(id int)) (connected int64, took time.Duration) {
	began := time.Now()
	for id := range clients {
		go client(id)
	}
	ticker := time.NewTicker(20 * time.Millisecond)
	defer ticker.Stop()
	for connected < int64(clients) && time.Since(began) < stormLimit {
		<-ticker.C
		connected = c.connected.Load()
	}
	return connected, time.Since(began)
}

// publishSteadily confirms a message every 10 ms. stop returns the longest time between two confirms.
func publishSteadily(b *testing.B, address string) (stop func() time.Duration) {
	conn, err := amqp.Dial("amqp://app:app@" + address)
	must.Succeed(b, err)
	ch, err := conn.Channel()
	must.Succeed(b, err)
	must.Succeed(b, ch.Confirm(false))
	ctx, cancel := context.WithCancel(b.Context())
	var longest time.Duration
	var publisher sync.WaitGroup
	publisher.Go(func() {
		ticker := time.NewTicker(10 * time.Millisecond)
		defer ticker.Stop()
		for last := time.Now(); ctx.Err() == nil; <-ticker.C {
			confirm, err := ch.PublishWithDeferredConfirm("amq.direct", "", false, false, amqp.Publishing{})
			if err != nil || !confirm.Wait() {
				b.Errorf("the connected publisher failed: %v", err)
				return
			}
			longest = max(longest, time.Since(last))
			last = time.Now()
		}
	})
	return func() time.Duration {
		cancel()
		publisher.Wait()
		conn.Close()
		return longest
	}
}

// stormTarget is a broker process with a plain AMQP listener and TLS listeners by protocol.
type stormTarget struct {
	pid    int
	plain  string
	secure map[string]string
}

func fireMQTarget(b *testing.B) stormTarget {
	s := startSecure(b)
	return stormTarget{s.Pid(), brokertest.Address(b, s.AMQPURL), map[string]string{"AMQP": s.amqps, "MQTT": s.mqtts}}
}

func rabbitMQTarget(b *testing.B) stormTarget {
	identity := testca.SelfSigned(b, "broker", testca.RSA(), testca.ValidFor(365*24*time.Hour)).File
	r := brokertest.StartRabbitMQ(b, brokertest.RabbitMQOptions{Listeners: []string{"amqps", "mqtts"}, Conf: strings.Join([]string{
		"default_user = app", "default_pass = app", "log.file.level = warning", "mqtt.listeners.tcp = none",
		"ssl_options.certfile = " + identity, "ssl_options.keyfile = " + identity,
	}, "\n")})
	return stormTarget{r.Pid(), r.Addr("amqp"), map[string]string{"AMQP": r.Addr("amqps"), "MQTT": r.Addr("mqtts")}}
}

const tlsClients = 5000

// tlsStorm connects all clients at once beside a publisher, and returns the time and the CPU seconds.
func tlsStorm(b *testing.B, name string, target stormTarget, protocol string, l login) (time.Duration, float64) {
	c := newCrowd(b)
	defer c.leave()
	stop := publishSteadily(b, target.plain)
	before := processSeconds(b, target.pid)
	connected, took := c.storm(tlsClients, func(int) {
		for !c.connect(target.secure[protocol], attemptTimeout, l) && c.pause() {
		}
	})
	cpu := processSeconds(b, target.pid) - before
	b.ReportMetric(float64(stop().Milliseconds()), name+"-confirm-gap-ms")
	b.ReportMetric(float64(connected), name+"-clients")
	b.ReportMetric(float64(c.failed.Load()), name+"-retries")
	b.ReportMetric(took.Seconds(), name+"-s")
	b.ReportMetric(cpu, name+"-cpu-s")
	if name == "firemq" && connected < tlsClients {
		b.Errorf("%d of %d clients connected; last error: %s", connected, tlsClients, c.lastError.Load())
	}
	return took, cpu
}

// sequentialCost returns FireMQ's CPU seconds for the same clients, one after another.
func sequentialCost(b *testing.B, protocol string, l login) float64 {
	target := fireMQTarget(b)
	c := newCrowd(b)
	defer c.leave()
	before := processSeconds(b, target.pid)
	for range tlsClients {
		if !c.connect(target.secure[protocol], attemptTimeout, l) {
			b.Fatal(c.lastError.Load())
		}
	}
	return processSeconds(b, target.pid) - before
}

func BenchmarkStormTLS(b *testing.B) {
	for protocol, l := range map[string]login{"AMQP": overTLS(loginAMQP), "MQTT": overTLS(loginMQTT)} {
		b.Run(protocol, func(b *testing.B) {
			sequential := sequentialCost(b, protocol, l)
			took, cpu := tlsStorm(b, "firemq", fireMQTarget(b), protocol, l)
			b.ReportMetric(sequential, "sequential-cpu-s")
			if cpu > 2*sequential {
				b.Errorf("the storm took %.1f s of CPU time, more than twice the sequential %.1f s", cpu, sequential)
			}
			rabbit, _ := tlsStorm(b, "rabbitmq", rabbitMQTarget(b), protocol, l)
			if took >= rabbit {
				b.Errorf("the clients connected after %s, and after %s on RabbitMQ", took, rabbit)
			}
		})
	}
}

// consume declares, binds and consumes a durable queue. It returns a chan that closes with the connection.
func consume(socket net.Conn, queue string) (<-chan amqp.Delivery, error) {
	conn, err := openAMQP(socket)
	if err != nil {
		return nil, err
	}
	ch, err := conn.Channel()
	if err != nil {
		return nil, err
	}
	_, err = ch.QueueDeclare(queue, true, false, false, false, nil)
	if err != nil {
		return nil, err
	}
	err = ch.QueueBind(queue, queue, "amq.direct", false, nil)
	if err != nil {
		return nil, err
	}
	return ch.Consume(queue, "", false, false, false, false, nil)
}

// BenchmarkStormCluster must run under taskset. The nodes and the busy loops inherit its core.
func BenchmarkStormCluster(b *testing.B) {
	if runtime.NumCPU() != 1 {
		b.Skip(`needs a single core: run "make benchmark NAME=storm"`)
	}
	// A fast core absorbs three loops even without admission control.
	for _, busyLoops := range []int{3, 12} {
		b.Run(fmt.Sprint(busyLoops, "-busy-loops"), func(b *testing.B) { clusterStorm(b, busyLoops) })
	}
}

func clusterStorm(b *testing.B, busyLoops int) {
	const clients = 8500
	c := newCluster(b, quickElections).start()
	term := c.healthy()[0].status().Term
	loops, stopLoops := context.WithCancel(b.Context())
	defer stopLoops()
	for range busyLoops {
		loop := exec.CommandContext(loops, "sh", "-c", "while :; do :; done")
		loop.SysProcAttr = harness.DieWithParent(syscall.SIGKILL)
		must.Succeed(b, loop.Start())
		b.Cleanup(func() { loop.Wait() })
	}
	all := newCrowd(b)
	var disconnects atomic.Int64
	connected, took := all.storm(clients, func(id int) {
		var deliveries <-chan amqp.Delivery
		subscribe := func(socket net.Conn) (err error) {
			deliveries, err = consume(socket, fmt.Sprint("q", id))
			return err
		}
		for again := true; again; again = all.pause() {
			n := c.nodes[rand.IntN(len(c.nodes))]
			if all.connect(n.address(n.amqp), attemptTimeout, subscribe) {
				<-deliveries // nothing is published
				all.connected.Add(-1)
				disconnects.Add(1)
			}
		}
	})
	b.ReportMetric(float64(all.failed.Load()+disconnects.Load()), "retries")
	stopLoops()
	if all.failed.Load() > 0 {
		b.Log("last error:", all.lastError.Load())
	}
	var elections uint64
	for _, n := range c.nodes {
		elections = max(elections, max(n.status().Term, term)-term)
	}
	var evicted, timedOut, refused uint64
	for _, n := range c.nodes[0].status().Nodes {
		evicted += n.Admission.Evicted
		timedOut += n.Admission.TimedOut
		refused += n.Admission.Refused
	}
	b.ReportMetric(float64(evicted), "evicted")
	b.ReportMetric(float64(timedOut), "timed-out")
	b.ReportMetric(float64(refused), "refused")
	b.ReportMetric(float64(connected), "clients")
	b.ReportMetric(took.Seconds(), "s")
	b.ReportMetric(float64(elections), "elections")
	if connected < clients || elections > 1 {
		b.Errorf("%d of %d clients are connected after %s and %d elections", connected, clients, took, elections)
	}
}
