package stream

import (
	"bytes"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"testing"
	"time"

	client "github.com/rabbitmq/rabbitmq-stream-go-client/pkg/stream"

	"github.com/firemq/firemq/internal/benchstats"
	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/procstat"
)

var (
	browseBytes = flag.Int64("browse-bytes", 200_000_000, "size of the stream in BenchmarkBrowse")
	browseRate  = flag.Int("browse-rate", 50, "pages per second in BenchmarkBrowse; 0 browses without a pause")
)

// BenchmarkBrowse reads pages of 100 messages at random offsets and times, beside a publisher that
// writes to the same stream as fast as it can. Rounds with and without browsing alternate, so that
// other load on the machine affects both alike.
func BenchmarkBrowse(b *testing.B) {
	const size, rounds, perRound = 1000, 40, 50_000
	count := max(int(*browseBytes/size)/batchSize, 1) * batchSize
	g := startFireMQ(b, b.TempDir())
	env := g.connect(b)
	must.Succeed(b, env.DeclareStream("s", client.NewStreamOptions()))
	r := randomBrowser{url: g.fire.HTTPURL, messages: count, first: time.Now()}
	defer http.DefaultClient.CloseIdleConnections()

	var fill, alone, browsed struct {
		elapsed time.Duration
		peakMiB float64
	}
	publish := func(messages int, elapsed *time.Duration, peakMiB *float64) {
		stop, result := make(chan struct{}), make(chan float64, 1)
		go func() { result <- peakMemory(g.pid, stop) }()
		began := time.Now()
		write(b, env, "s", messages, size)
		*elapsed += time.Since(began)
		close(stop)
		*peakMiB = max(*peakMiB, <-result)
	}
	publish(count, &fill.elapsed, &fill.peakMiB)
	r.span = fill.elapsed
	for range rounds {
		stop, result := make(chan struct{}), make(chan error, 1)
		go func() { result <- r.run(stop) }()
		publish(perRound, &browsed.elapsed, &browsed.peakMiB)
		close(stop)
		must.Succeed(b, <-result)
		publish(perRound, &alone.elapsed, &alone.peakMiB)
	}

	pages := len(r.latencies)
	b.ReportMetric(float64(pages), "pages")
	b.ReportMetric(benchstats.Milliseconds(benchstats.Median(r.latencies)), "page-p50-ms")
	b.ReportMetric(benchstats.Milliseconds(benchstats.P99(r.latencies)), "page-p99-ms")
	b.ReportMetric(fill.peakMiB, "fill-peak-MiB")
	b.ReportMetric(browsed.peakMiB-fill.peakMiB, "growth-MiB")
	b.ReportMetric(rounds*perRound/alone.elapsed.Seconds(), "publish-alone-msg/s")
	b.ReportMetric(alone.elapsed.Seconds()/browsed.elapsed.Seconds(), "publish-rate-ratio")

	// The CPU cost of a page tells contention for cores apart from waiting in the broker.
	const idlePages = 500
	before := cpu(b, g.pid)
	for range idlePages {
		must.Succeed(b, r.page(fmt.Sprint(rand.IntN(count))))
	}
	b.ReportMetric((cpu(b, g.pid)-before)/1000/idlePages, "page-cpu-ms")
}

// peakMemory samples the anonymous resident memory of a process until stop, in MiB.
func peakMemory(pid int, stop <-chan struct{}) (peak float64) {
	for {
		u, _ := procstat.Read(pid)
		peak = max(peak, float64(u.Anonymous)/(1<<20))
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
	request, err := http.NewRequest("GET", r.url+"/api/queues/%2F/s/messages?count=100&truncate=200&encoding=base64&offset="+start, nil)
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
	body, err := io.ReadAll(response.Body)
	r.latencies = append(r.latencies, time.Since(began))
	// Decoding the JSON would take CPU time from the publisher, which runs in this process.
	if err == nil && !bytes.HasPrefix(body, []byte(`{"messages":[{`)) {
		err = fmt.Errorf("no messages at %s: %s", start, response.Status)
	}
	return err
}
