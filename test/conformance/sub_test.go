package conformance

import (
	"bufio"
	"fmt"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/test/internal/brokertest"
)

func TestSubStopsWithABacklog(t *testing.T) {
	t.Parallel()
	const queued, read = 120, 3
	b := startLimited(t)
	body := strings.Repeat("x", 100_000) // more than a pipe holds, so that sub waits for its reader
	for _, sig := range []syscall.Signal{syscall.SIGINT, syscall.SIGTERM, syscall.SIGPIPE} {
		t.Run(sig.String(), func(t *testing.T) {
			queue := sig.String()
			must.Get(b.ch.QueueDeclare(queue, true, false, false, false, amqp091.Table{"x-queue-type": "quorum", "x-delivery-limit": 0}))(t)
			brokertest.Run(t, body, nil, "pub", "--url", b.FireURL, "--queue", queue, "--count", fmt.Sprint(queued))
			b.awaitIdle(t, queue, queued)
			cmd := exec.CommandContext(t.Context(), brokertest.Binary(t), "sub", queue, "--url", b.FireURL)
			pipe := must.Get(cmd.StdoutPipe())(t)
			must.Succeed(t, cmd.Start())
			lines := bufio.NewReader(pipe)
			for range read {
				must.Get(lines.ReadString('\n'))(t)
			}
			must.Get(lines.Peek(1))(t) // the current message is being printed
			if sig == syscall.SIGPIPE {
				pipe.Close()
				if err := cmd.Wait(); fmt.Sprint(err) != "signal: broken pipe" {
					t.Errorf("sub ended with %v", err)
				}
				b.awaitIdle(t, queue, queued-read)
				return
			}
			must.Succeed(t, cmd.Process.Signal(sig))
			b.awaitIdle(t, queue, queued-read-1)
			if rest, _ := lines.ReadString(0); rest != body+"\n" {
				t.Errorf("sub printed %d bytes after the signal, want one message", len(rest))
			}
			must.Succeed(t, cmd.Wait())
			b.awaitIdle(t, queue, queued-read-1)
		})
	}
}
