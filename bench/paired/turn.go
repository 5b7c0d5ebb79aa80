//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/firemq/firemq/bench"
)

// warmup is the default for the unmeasured start of each turn.
const warmup = 100 * time.Millisecond

// turn is one broker's turn at a load. The load calls begin and end around the measured time, and
// sets the fields after them.
type turn struct {
	*settings
	broker *broker

	from, to reading
	err      error

	messages float64       // delivered between begin and end
	p50, p99 time.Duration // from publish to delivery; 0 if unknown

	confirms bench.Latency // zero if unknown
}

// reading is the state of the counters at one moment.
type reading struct {
	at       time.Time
	usage    bench.ProcessUsage
	kernel   time.Duration // CPU time of kernel threads, which complete disk writes
	switches float64       // context switches of the broker's threads
}

// errStalled marks a turn without a cost per message. A shared disk can stall for that long.
var errStalled = errors.New("no message was delivered")

// errLeaderChanged marks a turn whose clients were not on the intended node throughout.
var errLeaderChanged = errors.New("the leader changed")

// take finds the leader of a FireMQ cluster before and after the load. A peer has a leader for each
// queue, which the load chooses or finds.
func (t *turn) take(ctx context.Context, l load) error {
	b := t.broker
	if !b.cluster || !t.isFireMQ(b.name) {
		return t.runLoad(ctx, l)
	}
	if err := b.awaitLeader(ctx); err != nil {
		return err
	}
	before := b.leader
	err := t.runLoad(ctx, l)
	if err == nil {
		err = b.awaitLeader(ctx)
	}
	if err == nil && b.leader != before {
		return errLeaderChanged
	}
	return err
}

func (t *turn) runLoad(ctx context.Context, l load) error {
	if err := pinSelf(t.broker.clientCores); err != nil {
		return err
	}
	if t.broker.syncfs {
		// Otherwise this broker would pay for the unflushed writes of the previous turn.
		err := exec.CommandContext(ctx, "sync", "--file-system", t.broker.dataDir(0)).Run()
		if err != nil {
			return fmt.Errorf("flush the file system: %w", err)
		}
	}
	stopScraping := func() error { return nil }
	if t.broker.scraped {
		stopScraping = t.broker.scrape(ctx)
	}
	err := l.run(ctx, t)
	if err == nil && t.messages == 0 {
		err = errStalled
	}
	return errors.Join(err, stopScraping(), t.err, ctx.Err())
}

// begin and end read the CPU clock on the inner side, because the other counters are slow to read.
func (t *turn) begin() {
	t.from.readSlow(t.broker.pids)
	t.readClock(&t.from)
}

func (t *turn) end() {
	t.readClock(&t.to)
	t.to.readSlow(t.broker.pids)
}

func (t *turn) readClock(r *reading) {
	u, err := bench.ReadProcesses(t.broker.pids)
	r.at, r.usage, t.err = time.Now(), u, errors.Join(t.err, err)
}

func (r *reading) readSlow(pids []int) {
	const kthreadd = "/proc/2/task/2/children"
	for pid := range strings.FieldsSeq(readText(kthreadd)) {
		r.kernel += time.Duration(field(readText("/proc/"+pid+"/schedstat"), 0))
	}
	for _, pid := range pids {
		threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/schedstat", pid))
		for _, file := range threads {
			r.switches += field(readText(file), 2)
		}
	}
}

// readText returns "" for a thread that has exited.
func readText(file string) string {
	text, _ := os.ReadFile(file)
	return string(text)
}

func field(line string, i int) (n float64) {
	if fields := strings.Fields(line); i < len(fields) {
		n, _ = strconv.ParseFloat(fields[i], 64)
	}
	return n
}

func (t *turn) sample(load string, round int) sample {
	s := sample{load: load, broker: t.broker.name, round: round}
	each := func(d time.Duration) float64 { return max(0, d.Seconds()*1e6/t.messages) }
	s.values[cpu] = each(t.to.usage.CPU - t.from.usage.CPU)
	s.values[kernel] = each(t.to.kernel - t.from.kernel)
	s.values[switches] = (t.to.switches - t.from.switches) / t.messages
	s.values[rate] = t.messages / t.to.at.Sub(t.from.at).Seconds()
	s.values[p50] = t.p50.Seconds() * 1e3
	s.values[p99] = t.p99.Seconds() * 1e3
	s.values[confirmP50] = t.confirms.P50 / 1e3
	s.values[confirmP99] = t.confirms.P99 / 1e3
	s.values[memory] = float64(t.to.usage.RSS) / (1 << 20)
	return s
}

// allCores are the cores that the process had at its start.
var allCores = func() string {
	_, rest, _ := strings.Cut(readText("/proc/self/status"), "Cpus_allowed_list:")
	list, _, _ := strings.Cut(rest, "\n")
	return strings.TrimSpace(list)
}()

var pinnedTo string

// pinSelf moves this process, which runs the clients, to the cores.
func pinSelf(cores string) error {
	if cores == pinnedTo {
		return nil
	}
	out, err := exec.Command("taskset", "--all-tasks", "--cpu-list", "--pid", cores, strconv.Itoa(os.Getpid())).CombinedOutput()
	var set unix.CPUSet
	if err == nil {
		err = unix.SchedGetaffinity(os.Getpid(), &set)
	}
	if err != nil {
		return fmt.Errorf("cannot pin the clients to cores %s: %w: %s", cores, err, out)
	}
	runtime.GOMAXPROCS(set.Count())
	pinnedTo = cores
	return nil
}

// scrape reads what Prometheus and the UI's queue page read, every second until stop is called.
func (b *broker) scrape(ctx context.Context) (stop func() error) {
	done, result := make(chan struct{}), make(chan error)
	go func() {
		var err error
		for next := time.After(2 * warmup); ; {
			select {
			case <-done:
				result <- err
				return
			case <-next:
			}
			next = time.After(time.Second)
			for _, path := range []string{"/metrics", "/api/overview", "/api/queues?page=1&page_size=100&sort=messages"} {
				_, failure := b.get(ctx, 0, path)
				err = errors.Join(err, failure)
			}
		}
	}()
	return func() error {
		close(done)
		return <-result
	}
}

func (b *broker) get(ctx context.Context, node int, path string) ([]byte, error) {
	return b.call(ctx, node, http.MethodGet, path, "")
}

func (b *broker) call(ctx context.Context, node int, method, path, body string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	url := "http://guest:guest@" + b.nodeAddress(node, httpPort) + path
	request, err := http.NewRequestWithContext(ctx, method, url, strings.NewReader(body))
	if err != nil {
		return nil, err
	}
	request.Header.Set("Content-Type", "application/json")
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	if response.StatusCode >= http.StatusMultipleChoices {
		return nil, fmt.Errorf("%s %s: %s", method, path, response.Status)
	}
	return io.ReadAll(response.Body)
}
