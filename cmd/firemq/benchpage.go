package main

import (
	"bytes"
	_ "embed"
	"encoding/csv"
	"fmt"
	"html"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/firemq/firemq/bench"
	"github.com/firemq/firemq/bench/plot"
)

//go:embed bench.html
var pageHead string

// page is an HTML document. It is written without html/template, whose use of reflection makes the
// linker keep every exported method of the binary.
type page struct{ bytes.Buffer }

// element writes an element that contains text.
func (p *page) element(open, text, end string) { p.WriteString(open + html.EscapeString(text) + end) }

// table starts a table.
func (p *page) table(headings ...string) {
	p.WriteString("<table>\n<tr>")
	for _, h := range headings {
		p.element("<th>", h, "")
	}
}

func (p *page) row(cells ...any) {
	p.WriteString("\n<tr>")
	for _, c := range cells {
		p.element("<td>", fmt.Sprint(c), "")
	}
}

func (p *page) rowIf(shown bool, name string, value any) {
	if shown {
		p.row(name, value)
	}
}

func (p *page) endTable() { p.WriteString("\n</table>\n") }

func (p *page) report(r *bench.Report) {
	p.element("<h2>", r.Broker.Product+" over "+r.Broker.Protocol+schedule(r.Parameters), "</h2>\n")
	p.element("<p><small>", fmt.Sprintf("%s, firemq %s, %s, %s/%s, %d CPUs",
		r.Started.Format(time.RFC3339), r.Version, r.Go, r.Host.OS, r.Host.Arch, r.Host.CPUs), "</small></p>\n")
	if err := r.Err(); err != nil {
		p.element(`<p class="bad">`, err.Error(), "</p>\n")
	}
	p.table("per second", "published", "confirmed", "consumed")
	p.row("messages", thousands(r.PublishRate, 0), thousands(r.ConfirmRate, 0), thousands(r.ConsumeRate, 0))
	p.endTable()
	p.table("milliseconds", "p50", "p90", "p95", "p99", "p99.9", "max")
	p.latency("delivery", r.Latency)
	p.latency("confirm", r.ConfirmLatency)
	p.endTable()
	p.WriteString(charts(r))
	p.totals(r)
	p.parameters(&r.Parameters)
}

func (p *page) latency(name string, l bench.Latency) {
	if l.Count > 0 {
		ms := func(us float64) string { return fmt.Sprintf("%.3f", us/1e3) }
		p.row(name, ms(l.P50), ms(l.P90), ms(l.P95), ms(l.P99), ms(l.P999), ms(l.Max))
	}
}

func (p *page) totals(r *bench.Report) {
	p.table("what", "value")
	p.row("published", r.Published)
	p.row("consumed", r.Consumed)
	p.rowIf(r.Broken != "", "lost", "not counted: the run broke")
	p.rowIf(r.Broken == "", "lost", r.Lost)
	p.row("duplicated", r.Duplicated)
	p.row("refused", r.Refused)
	if r.Unsent > 0 {
		p.row("not sent because the confirm window was full")
		p.element(`<td class="bad">`, fmt.Sprint(r.Unsent), "")
	}
	p.rowIf(r.Pauses > 0, "times the broker blocked publishers", r.Pauses)
	if r.Fill != nil {
		p.row("backlog, published per second", thousands(r.Fill.Rate, 0))
	}
	if u := r.BrokerUsage; u != nil {
		p.row("broker, microseconds of CPU per message", fmt.Sprintf("%.3f", u.PerDelivered))
		p.row("broker, cores", fmt.Sprintf("%.2f", u.Cores))
		p.row("broker, peak resident MiB", fmt.Sprintf("%.1f", float64(u.PeakRSS)/(1<<20)))
	}
	p.row("client, microseconds of CPU per message", fmt.Sprintf("%.3f", r.ClientCPU))
	p.endTable()
}

func (p *page) parameters(v *bench.Parameters) {
	p.table("parameter", "value")
	p.row("publishers", v.Publishers)
	p.row("consumers", v.Consumers)
	p.row("queues", v.Queues)
	p.rowIf(v.ExchangeType != "", "exchange", v.ExchangeType)
	p.rowIf(v.ExchangeType != "", "routing keys", v.Keys)
	for _, name := range slices.Sorted(maps.Keys(v.QueueArguments)) {
		p.row(name, v.QueueArguments[name])
	}
	p.row("body size, bytes", strings.ReplaceAll(strings.Trim(fmt.Sprint(v.Sizes), "[]"), " ", ", "))
	p.row("persistent", v.Persistent)
	p.row("window", v.Window)
	p.row("prefetch", v.Prefetch)
	p.row("warm-up, seconds", v.Warmup)
	p.row("duration, seconds", v.Duration)
	p.rowIf(v.Backlog != 0, "backlog", v.Backlog)
	p.rowIf(v.Priority != 0, "priority", v.Priority)
	p.rowIf(v.TTL != 0, "time to live, milliseconds", v.TTL)
	for _, name := range slices.Sorted(maps.Keys(v.Headers)) {
		p.row("header "+name, v.Headers[name])
	}
	p.rowIf(v.NoConfirms, "confirms", "none")
	p.rowIf(v.AutoAck, "acks", "none")
	p.rowIf(!v.AutoAck && v.Multiple, "acks", "one per batch")
	p.rowIf(v.Work != 0, "processing time per message, seconds", v.Work)
	p.rowIf(v.ConsumeRate != 0, "maximum consume rate, per second", v.ConsumeRate)
	p.rowIf(v.Jitter, "published", "with jitter")
	p.endTable()
}

// writePage writes the reports as one HTML file with its charts in it.
func writePage(path string, reports []*bench.Report) error {
	var b page
	b.WriteString(pageHead + curve(reports))
	for _, r := range reports {
		b.report(r)
	}
	b.WriteString("</html>\n")
	if err := os.WriteFile(path, b.Bytes(), 0o644); err != nil {
		return fmt.Errorf("write the HTML report: %w", err)
	}
	return nil
}

// writeSheet writes every second of the reports as CSV, with the columns of bench.Second in JSON after the run,
// counted from 1, and its rate.
func writeSheet(path string, reports []*bench.Report) error {
	var b bytes.Buffer
	w := csv.NewWriter(&b)
	w.Write([]string{"run", "rate", "phase", "elapsed_s", "published_s", "consumed_s", "backlog", "p50_us", "p99_us"})
	f := func(v float64) string { return strconv.FormatFloat(v, 'f', -1, 64) }
	for i, rep := range reports {
		for _, s := range rep.Seconds {
			w.Write([]string{
				strconv.Itoa(i + 1), f(rep.Parameters.Rate), string(s.Phase), f(s.Elapsed), f(s.Published), f(s.Consumed),
				strconv.FormatInt(s.Backlog, 10), f(s.P50), f(s.P99),
			})
		}
	}
	w.Flush() // into memory, which cannot fail
	if err := os.WriteFile(path, b.Bytes(), 0o644); err != nil {
		return fmt.Errorf("write the CSV file: %w", err)
	}
	return nil
}

// charts draws a run second by second.
func charts(rep *bench.Report) string {
	var at, published, consumed, p50, p99 []float64
	began := 0.0 // of the phase
	last, phase := 0.0, bench.Phase("")
	for _, s := range rep.Seconds {
		if s.Phase != phase {
			began, phase = last, s.Phase
		}
		last = began + s.Elapsed
		at = append(at, last)
		published, consumed = append(published, s.Published), append(consumed, s.Consumed)
		p50, p99 = append(p50, s.P50/1e3), append(p99, s.P99/1e3)
	}
	if len(at) == 0 {
		return ""
	}
	rates := plot.Lines{Title: "Messages per second", X: "seconds", Series: []plot.Line{{Name: "published", X: at, Y: published}, {Name: "consumed", X: at, Y: consumed}}}
	waits := plot.Lines{Title: "Latency in milliseconds", X: "seconds", Series: []plot.Line{{Name: "p50", X: at, Y: p50}, {Name: "p99", X: at, Y: p99}}}
	// The plots escape what they are given, which is ours anyway.
	return string(rates.SVG()) + string(waits.SVG())
}

// curve draws latency against the rate, where there were several.
func curve(reports []*bench.Report) string {
	if len(reports) < 2 {
		return ""
	}
	sorted := slices.SortedFunc(slices.Values(reports), func(a, b *bench.Report) int {
		return int(a.Parameters.Rate - b.Parameters.Rate)
	})
	var p50, p99 plot.Line
	p50.Name, p99.Name = "p50", "p99"
	for _, rep := range sorted {
		p50.X, p50.Y = append(p50.X, rep.Parameters.Rate), append(p50.Y, rep.Latency.P50/1e3)
		p99.X, p99.Y = append(p99.X, rep.Parameters.Rate), append(p99.Y, rep.Latency.P99/1e3)
	}
	return string(plot.Lines{Title: "Delivery latency in milliseconds by rate", X: "messages per second", LogX: true, Series: []plot.Line{p50, p99}}.SVG())
}
