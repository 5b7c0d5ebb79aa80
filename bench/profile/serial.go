package main

import (
	"fmt"
	"io"
	"runtime"
	"strings"
	"time"

	"github.com/firemq/firemq/bench"
)

// serialLoads are persistent loads on many queues, which a broker can divide among cores.
var serialLoads = []struct{ name, flags string }{
	{"320 queues, window 100", "-q 320 -p 32 -c 32 --window 100"},
	{"64 queues, window 1", "-q 64 -p 64 -c 64 --window 1 --prefetch 1"},
	{"320 queues, window 100, 4 KiB", "-q 320 -p 32 -c 32 --window 100 --size 4096"},
}

// stages divide the CPU time. A sample belongs to the first stage whose frame it has. Only
// one goroutine at a time runs a serial stage, so a share of 10% limits the broker to about ten cores.
var stages = []struct {
	name   string
	serial bool
	frame  string
}{
	{"journal: write and fsync", true, "journal.(*Journal).step"},
	{"journal: copy and checksum outside its lock", false, "journal.(*Journal).unlockAndFillLate"},
	// An upper bound, because the function also does some work outside the lock.
	{"journal: append under its lock", true, "store.(*Store).Append"},
	// This includes the first share, and no worker's share has more connections.
	{"deliveries and confirms: the journal writer's part", true, "]).pass"},
	{"deliveries and confirms: workers", false, "commit.(*Workers["},
	{"event loops", false, "gnet/v2.(*eventloop).run"},
	{"background goroutines together", true, "github.com/firemq/"},
}

// stageShares returns the share of each stage, and the CPU time of all. That omits the Go scheduler
// and the garbage collector: with more Ps than cores they take extra time, which would lower all shares.
func stageShares(traces []byte) (shares []float64, total time.Duration) {
	shares = make([]float64, len(stages))
	for stack, took := range samples(traces) {
		frames := strings.Join(stack, "\n")
		for i, stage := range stages {
			if strings.Contains(frames, stage.frame) {
				shares[i] += float64(took)
				total += took
				break
			}
		}
	}
	for i := range shares {
		shares[i] /= float64(total)
	}
	return shares, total
}

// serialShares profiles each load, and prints the shares of the stages.
func (s subject) serialShares(w io.Writer) error {
	for _, load := range serialLoads {
		flags := append(strings.Fields(load.flags), "--persistent", "--warmup", "0", "--duration", fmt.Sprint(s.seconds))
		var report *bench.Report
		traces, err := s.traces(func() (err error) {
			report, err = s.load("amqp", flags...)
			return err
		})
		if err != nil {
			return err
		}
		shares, total := stageShares(traces)
		if total < enough {
			return fmt.Errorf("profile %s: only %v of CPU time was sampled; raise -seconds", load.name, total)
		}
		fmt.Fprintf(w, "%s: GOMAXPROCS=%d, %.0f messages per second, %v of CPU time\n", load.name, runtime.GOMAXPROCS(0), report.ConsumeRate, total)
		largest := 0.0
		for i, stage := range stages {
			kind := "parallel"
			if stage.serial {
				kind = "serial"
				largest = max(largest, shares[i])
			}
			fmt.Fprintf(w, "  %5.1f%%  %-8s  %s\n", 100*shares[i], kind, stage.name)
		}
		fmt.Fprintf(w, "  The largest serial stage would limit this load to about %.0f busy cores.\n", 1/largest)
	}
	return nil
}
