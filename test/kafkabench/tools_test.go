//go:build linux

package kafkabench

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"testing"

	"github.com/firemq/firemq/test/internal/brokertest"
	"github.com/firemq/firemq/test/internal/must"
)

// tools is a JVM that runs one of Kafka's tools for each line that it receives.
type tools struct {
	b   *testing.B
	cmd *exec.Cmd
	in  io.WriteCloser
	out *bufio.Reader
}

func startTools(ctx context.Context, b *testing.B, addr string) *tools {
	cmd := brokertest.KafkaJava(ctx, b, "-Xmx1G", "-XX:+UseParallelGC", "../kafka/java/Tools.java", addr)
	cmd.Stderr = os.Stderr
	in, err := cmd.StdinPipe()
	must.Succeed(b, err)
	out, err := cmd.StdoutPipe()
	must.Succeed(b, err)
	must.Succeed(b, cmd.Start())
	return &tools{b, cmd, in, bufio.NewReader(out)}
}

func (t *tools) stop() {
	t.cmd.Process.Kill()
	t.cmd.Wait()
}

func (t *tools) run(format string, args ...any) string {
	_, err := fmt.Fprintf(t.in, format+"\n", args...)
	must.Succeed(t.b, err)
	output, err := t.out.ReadString(0)
	if err != nil {
		t.b.Fatalf("run %s: %v\n%s", fmt.Sprintf(format, args...), err, output)
	}
	return output
}

// produce returns the records per second. The tool counts only acknowledged records.
func (t *tools) produce(topic string, records int, settings string) float64 {
	output := t.run("producer-perf-test --topic %s --num-records %d --record-size %d --throughput -1 "+
		"--producer-props %s", topic, records, recordSize, settings)
	return number(t.b, fmt.Sprintf(`(?m)^%d records sent, ([\d.]+) records/sec.*99th`, records), output)
}

// consume returns the records per second, without the time to join the group.
func (t *tools) consume(topic string, records int) float64 {
	output := t.run("consumer-perf-test --topic %[1]s --group %[1]s --messages %d --timeout 60000",
		topic, records)
	return number(t.b, fmt.Sprintf(`(?m)^(?:[^,]+, ){4}%d, .*, ([\d.]+)$`, records), output)
}
