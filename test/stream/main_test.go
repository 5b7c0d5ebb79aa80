// Package stream tests streams against a broker process, with RabbitMQ's own clients.
package stream

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"
	client "github.com/rabbitmq/rabbitmq-stream-go-client/pkg/stream"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/test/internal/brokertest"
)

func TestMain(m *testing.M) { os.Exit(brokertest.Main(m.Run)) }

func equal(t testing.TB, got, want any) {
	if t.Helper(); fmt.Sprint(got) != fmt.Sprint(want) {
		t.Fatalf("got %v, want %v", got, want)
	}
}

// target is FireMQ or RabbitMQ.
type target struct {
	addr, amqpURL string
	pid           int
	fire          *brokertest.Broker // nil for RabbitMQ
}

func startFireMQ(t testing.TB, data string, flags ...string) *target {
	return fireTarget(brokertest.Start(t, brokertest.Options{Data: data, Listeners: []string{"stream"}, Flags: flags}))
}

func fireTarget(b *brokertest.Broker) *target {
	return &target{b.Addr("stream"), b.AMQPURL, b.Pid(), b}
}

func startRabbitMQ(t testing.TB) *target {
	r := brokertest.StartRabbitMQ(t, brokertest.RabbitMQOptions{Listeners: []string{"stream"}})
	return &target{addr: r.Addr("stream"), amqpURL: r.AMQPURL, pid: r.Pid()}
}

func (g *target) url() string { return "rabbitmq-stream://guest:guest@" + g.addr + "/%2f" }

func (g *target) connect(t testing.TB) *client.Environment {
	env, err := client.NewEnvironment(client.NewEnvironmentOptions().SetUri(g.url()).SetReadBuffer(1 << 20).SetWriteBuffer(1 << 20))
	must.Succeed(t, err)
	t.Cleanup(func() { env.Close() })
	return env
}

func (g *target) channel(t testing.TB) *amqp.Channel {
	conn, err := amqp.Dial(g.amqpURL)
	must.Succeed(t, err)
	t.Cleanup(func() { conn.Close() })
	ch, err := conn.Channel()
	must.Succeed(t, err)
	must.Succeed(t, ch.Qos(1000, 0, false))
	return ch
}

func TestGoClient(t *testing.T) { runScenarios(t, startFireMQ(t, t.TempDir())) }

func TestGoClientInMemory(t *testing.T) { runScenarios(t, startFireMQ(t, "")) }

func TestInteropJavaClient(t *testing.T) { runJava(t, startFireMQ(t, t.TempDir())) }

// The scenarios describe RabbitMQ's behaviour only if they pass there too.
func TestInteropRabbitMQ(t *testing.T) {
	g := startRabbitMQ(t)
	runScenarios(t, g)
	t.Run("Java", func(t *testing.T) { runJava(t, g) })
}

func runJava(t *testing.T, g *target) {
	jars := filepath.Dir(brokertest.Need(t, ".cache", "java-stream", ".installed"))
	out, err := exec.CommandContext(t.Context(), "java", "-XX:TieredStopAtLevel=1", "-cp", jars+"/*", "java/Scenarios.java", g.url()).CombinedOutput()
	if err != nil || !strings.Contains(string(out), "all scenarios passed") {
		t.Fatalf("%v\n%s", err, out)
	}
}

func TestInteropExamples(t *testing.T) {
	g := startFireMQ(t, "")
	for name, want := range map[string]string{"stream_replay": "from 2: offset 2 is shipped", "stream_protocol": "stored offset 2"} {
		cmd := exec.CommandContext(t.Context(), "go", "run", "-C", "../../examples/go/"+name, ".")
		cmd.Env = append(os.Environ(), "AMQP_URL="+g.amqpURL, "STREAM_URL="+g.url())
		if out, err := cmd.CombinedOutput(); err != nil || !strings.Contains(string(out), want) {
			t.Errorf("%s: %v\n%s", name, err, out)
		}
	}
}
