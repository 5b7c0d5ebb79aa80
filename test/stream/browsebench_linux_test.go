package stream

import (
	"encoding/json"
	"flag"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	client "github.com/rabbitmq/rabbitmq-stream-go-client/pkg/stream"

	"github.com/firemq/firemq/mgmt/api"
)

var (
	browseBytes = flag.Int64("browse-bytes", 200_000_000, "size of the stream in BenchmarkBrowse")
	browseRate  = flag.Int("browse-rate", 50, "pages per second in BenchmarkBrowse; 0 browses without a pause")
)

// BenchmarkBrowse reads pages of 100 messages at random offsets and times, beside a publisher that
// writes to the same stream as fast as it can. Rounds with and without browsing alternate, so that
// other load on the machine affects both alike.
func BenchmarkBrowse(b *testing.B) {
	const size, rounds, perRound = 1000, 20, 100_000
	count := max(int(*browseBytes/size)/batchSize, 1) * batchSize
	g := startFireMQ(b, b.TempDir())
	env := g.connect(b)
	check(b, env.DeclareStream("s", client.NewStreamOptions()))
	r := randomBrowser{url: g.fire.HTTPURL, messages: count, first: time.Now()}
	write(b, env, "s", count, size)
	r.span = time.Since(r.first)
	defer http.DefaultClient.CloseIdleConnections()

	var elapsed [2]time.Duration
	var peak [2]float64
	publish := func(mode int) {
		stop, result := make(chan struct{}), make(chan float64)
		go func() { result <- peakMemory(g.pid, stop) }()
		began := time.Now()
		write(b, env, "s", perRound, size)
		elapsed[mode] += time.Since(began)
		close(stop)
		peak[mode] = max(peak[mode], <-result)
	}
	publish(0)
	before := peak[0]
	elapsed[0] = 0
	for range rounds {
		stop, result := make(chan struct{}), make(chan error, 1)
		go func() { result <- r.run(stop) }()
		publish(1)
		close(stop)
		check(b, <-result)
		publish(0)
	}

	slices.Sort(r.latencies)
	pages := len(r.latencies)
	b.ReportMetric(float64(pages), "pages")
	b.ReportMetric(r.latencies[pages/2].Seconds()*1000, "page-p50-ms")
	b.ReportMetric(r.latencies[pages*99/100].Seconds()*1000, "page-p99-ms")
	b.ReportMetric(before, "before-MiB")
	b.ReportMetric(peak[1]-before, "growth-MiB")
	b.ReportMetric(rounds*perRound/elapsed[0].Seconds(), "publish-alone-msg/s")
	b.ReportMetric(elapsed[0].Seconds()/elapsed[1].Seconds(), "publish-rate-ratio")
}

// peakMemory samples the anonymous resident memory of a process until stop, in MiB.
func peakMemory(pid int, stop <-chan struct{}) (peak float64) {
	for {
		var kib float64
		status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
		_, value, _ := strings.Cut(string(status), "RssAnon:")
		fmt.Sscan(value, &kib)
		peak = max(peak, kib/1024)
		select {
		case <-stop:
			return peak
		case <-time.After(20 * time.Millisecond):
		}
	}
}

type randomBrowser struct {
	url       string
	messages  int
	first     time.Time
	span      time.Duration // during which the messages were written
	latencies []time.Duration
}

// run reads at least one page.
func (r *randomBrowser) run(stop <-chan struct{}) error {
	var interval time.Duration
	if *browseRate > 0 {
		interval = time.Second / time.Duration(*browseRate)
	}
	for {
		start := fmt.Sprint(rand.IntN(r.messages))
		if len(r.latencies)%2 == 1 {
			start = r.first.Add(rand.N(r.span / 10 * 9)).UTC().Format(time.RFC3339Nano)
		}
		next := time.After(interval)
		err := r.page(start)
		if err != nil {
			return err
		}
		select {
		case <-stop:
			return nil
		case <-next:
		}
	}
}

func (r *randomBrowser) page(start string) error {
	request, err := http.NewRequest("GET", r.url+"/api/queues/%2F/s/messages?count=100&truncate=200&offset="+start, nil)
	if err != nil {
		return err
	}
	request.SetBasicAuth("guest", "guest")
	began := time.Now()
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	r.latencies = append(r.latencies, time.Since(began))
	var page api.Browse
	err = json.NewDecoder(response.Body).Decode(&page)
	if err == nil && len(page.Messages) == 0 {
		err = fmt.Errorf("no messages at %s: %s", start, response.Status)
	}
	return err
}
