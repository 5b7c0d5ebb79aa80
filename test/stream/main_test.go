// Package stream tests streams against a broker process, with RabbitMQ's own clients.
package stream

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	client "github.com/rabbitmq/rabbitmq-stream-go-client/pkg/stream"

	"github.com/firemq/firemq/internal/ports"
	"github.com/firemq/firemq/test/internal/brokertest"
)

func TestMain(m *testing.M) { os.Exit(brokertest.Main(m.Run)) }

const patience = 30 * time.Second

func check(t testing.TB, err error) {
	if t.Helper(); err != nil {
		t.Fatal(err)
	}
}

func equal(t testing.TB, got, want any) {
	if t.Helper(); fmt.Sprint(got) != fmt.Sprint(want) {
		t.Fatalf("got %v, want %v", got, want)
	}
}

func next[T any](t testing.TB, from <-chan T) (v T) {
	t.Helper()
	select {
	case v = <-from:
	case <-time.After(patience):
		t.Fatalf("no %T arrived", v)
	}
	return v
}

// target is FireMQ or RabbitMQ.
type target struct {
	addr, amqpURL string
	pid           int
	fire          *brokertest.Broker // nil for RabbitMQ
}

func startFireMQ(t testing.TB, data string, flags ...string) *target {
	b := brokertest.Start(t, brokertest.Options{Data: data, Flags: append(flags, "--stream=127.0.0.1:0")})
	return &target{bannerAddress(b, "Stream"), b.AMQPURL, b.Pid(), b}
}

func bannerAddress(b *brokertest.Broker, name string) string {
	return "127.0.0.1:" + regexp.MustCompile(name + ` +\S+:(\d+)`).FindStringSubmatch(b.Banner)[1]
}

func startRabbitMQ(t testing.TB) *target {
	port, err := ports.Free(1)
	check(t, err)
	addr := fmt.Sprint("127.0.0.1:", port[0])
	r := brokertest.StartRabbitMQ(t, brokertest.RabbitMQOptions{Plugins: "rabbitmq_stream", Conf: fmt.Sprintf("stream.listeners.tcp.1 = %s\nstream.advertised_host = 127.0.0.1\nstream.advertised_port = %d", addr, port[0])})
	return &target{addr: addr, amqpURL: r.AMQPURL, pid: r.Pid()}
}

func (g *target) url() string { return "rabbitmq-stream://guest:guest@" + g.addr + "/%2f" }

func (g *target) connect(t testing.TB) *client.Environment {
	env, err := client.NewEnvironment(client.NewEnvironmentOptions().SetUri(g.url()).SetReadBuffer(1 << 20).SetWriteBuffer(1 << 20))
	check(t, err)
	t.Cleanup(func() { env.Close() })
	return env
}

func (g *target) channel(t testing.TB) *amqp.Channel {
	conn, err := amqp.Dial(g.amqpURL)
	check(t, err)
	t.Cleanup(func() { conn.Close() })
	ch, err := conn.Channel()
	check(t, err)
	check(t, ch.Qos(1000, 0, false))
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
		cmd := exec.CommandContext(t.Context(), "go", "run", "../../examples/go/"+name)
		cmd.Env = append(os.Environ(), "AMQP_URL="+g.amqpURL, "STREAM_URL="+g.url())
		if out, err := cmd.CombinedOutput(); err != nil || !strings.Contains(string(out), want) {
			t.Errorf("%s: %v\n%s", name, err, out)
		}
	}
}
