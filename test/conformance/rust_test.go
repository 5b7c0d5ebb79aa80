package conformance

import (
	"bufio"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/test/internal/brokertest"
)

func TestRust(t *testing.T) {
	built := brokertest.Need(t, ".cache", "cargo", ".sdk")
	suite(t, `exec "`+filepath.Join(filepath.Dir(built), "debug", "firemq-conformance-driver")+`"`, "fire,fires,ws,wss")
}

// The worker's handler blocks until its input ends. With a delivery limit of 0, any return that
// counted would remove its message.
func TestInteropRustSignals(t *testing.T) {
	const prefetch = 100
	worker := filepath.Join(filepath.Dir(brokertest.Need(t, ".cache", "cargo", ".sdk")), "debug", "firemq-signal-worker")
	broker := brokertest.Start(t, brokertest.Options{})
	conn := must.Get(amqp.Dial(broker.AMQPURL))(t)
	defer conn.Close()
	ch := must.Get(conn.Channel())(t)
	must.Get(ch.QueueDeclare("jobs", true, false, false, false, amqp.Table{"x-queue-type": "quorum", "x-delivery-limit": 0}))(t)
	awaitReady := func(want int) {
		t.Helper()
		must.Eventually(t, fmt.Sprint(want, " ready messages"), func() bool {
			return must.Get(ch.QueueDeclarePassive("jobs", true, false, false, false, nil))(t).Messages == want
		})
	}
	queued := 2 * prefetch
	for range queued {
		must.Succeed(t, ch.Publish("", "jobs", false, false, amqp.Publishing{}))
	}
	awaitReady(queued)
	for _, signal := range []syscall.Signal{syscall.SIGINT, syscall.SIGTERM} {
		cmd := exec.CommandContext(t.Context(), worker)
		cmd.Env = append(os.Environ(), "FIREMQ_URL="+broker.FireURL)
		cmd.Stderr = os.Stderr
		input := must.Get(cmd.StdinPipe())(t)
		output := bufio.NewReader(must.Get(cmd.StdoutPipe())(t))
		must.Succeed(t, cmd.Start())
		must.Get(output.ReadString('\n'))(t)
		awaitReady(queued - prefetch)
		must.Succeed(t, cmd.Process.Signal(signal))
		must.Succeed(t, input.Close())
		if _, err := output.ReadByte(); err == nil {
			t.Fatalf("%v: the worker took another message", signal)
		}
		must.Succeed(t, cmd.Wait())
		queued--
		awaitReady(queued)
	}
}
