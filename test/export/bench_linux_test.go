// Package export measures the export of messages with "firemq sub --peek".
package export

import (
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/test/internal/brokertest"
)

func TestMain(m *testing.M) { os.Exit(brokertest.Main(m.Run)) }

// BenchmarkExport reports the broker's CPU time for exporting a queue, over that for consuming it with
// the same command. After a restart, the messages come from the page cache instead of memory.
func BenchmarkExport(b *testing.B) {
	for _, load := range []struct {
		count, size int
		restart     bool
	}{{20_000, 256, false}, {200_000, 256, true}, {10_000, 16 << 10, true}} {
		b.Run(fmt.Sprintf("%dx%dB", load.count, load.size), func(b *testing.B) {
			broker := brokertest.Start(b, brokertest.Options{Data: b.TempDir(), KeepPorts: true})
			broker.API.Call(b, "PUT", "/api/queues/%2F/q", map[string]any{"durable": true})
			cpuOf := func(args ...string) time.Duration {
				before := brokertest.Usage(b, broker.Pid()).CPU
				args = append(args, "--count", strconv.Itoa(load.count), "--url", broker.FireURL)
				must.Succeed(b, exec.CommandContext(b.Context(), brokertest.Binary(b), args...).Run())
				return brokertest.Usage(b, broker.Pid()).CPU - before
			}
			var exporting, consuming time.Duration
			for b.Loop() {
				cpuOf("pub", "--queue", "q", strings.Repeat("x", load.size))
				if load.restart {
					broker.Crash(b)
				}
				exporting += cpuOf("sub", "q", "--json", "--peek")
				consuming += cpuOf("sub", "q", "--json")
			}
			b.ReportMetric(float64(exporting.Microseconds())/float64(b.N*load.count), "export-µs/msg")
			b.ReportMetric(float64(exporting)/float64(consuming), "export/consume")
		})
	}
}
