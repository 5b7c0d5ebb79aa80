package main

import (
	"cmp"
	"encoding/csv"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/firemq/firemq/bench/plot"
)

// report is what is known of one comparison.
type report struct {
	dir     string
	machine machine
	rows    []result // medians: one a scenario and broker
	runs    int      // lines of runs.csv
	brokers []string // in order of columns
	title   map[string]string
	samples map[[2]string][]result // all runs, by scenario and broker
	lost    []string
	failed  []failure
}

// failure is a run that ended with an error.
type failure struct{ scenario, broker, run, err string }

// sections are the parts of the document that are made here, by the name of their marker.
var sections = []struct {
	name string
	make func(*report, settings) (string, error)
}{
	{"method", method},
	{"throughput", throughput},
	{"latency", latency},
	{"perftest", perfTestTables},
	{"memory", memory},
	{"cluster", clusterTables},
	{"wins", peerWins},
	{"backlog", backlog},
	{"targets", targets},
	{"growth", growthTables},
}

// tables makes the marked parts of the document, and the figures beside the CSV files.
func tables(s settings, dir string) error {
	if dir == "" {
		var err error
		if dir, err = newest(s.results, "runs.csv"); err != nil {
			return err
		}
	}
	r, err := readReport(dir)
	if err != nil {
		return err
	}
	raw, err := os.ReadFile(s.document)
	if err != nil {
		return err
	}
	text := string(raw)
	for _, section := range sections {
		part, err := section.make(r, s)
		if err != nil {
			return err
		}
		if section.name != "backlog" && section.name != "growth" { // these have no heading of their own
			part = cmp.Or(part, "Not measured in this run.")
		}
		if text, err = replaceSection(text, section.name, part); err != nil {
			return err
		}
	}
	if err := os.WriteFile(s.document, []byte(text), 0o644); err != nil || s.readme == "" {
		return err
	}
	if raw, err = os.ReadFile(s.readme); err != nil {
		return err
	}
	if text, err = replaceSection(string(raw), "headline", headline(r)); err != nil {
		return err
	}
	return os.WriteFile(s.readme, []byte(text), 0o644)
}

// replaceSection replaces what is between the markers of a name.
func replaceSection(text, name, part string) (string, error) {
	begin, end := fmt.Sprintf("<!-- begin %s -->\n", name), fmt.Sprintf("<!-- end %s -->", name)
	i := strings.Index(text, begin)
	j := strings.Index(text, end)
	if i < 0 || j < i {
		return "", fmt.Errorf("the document has no %q before %q", strings.TrimSpace(begin), end)
	}
	return text[:i+len(begin)] + strings.TrimSpace(part) + "\n" + text[j:], nil
}

// newest is the latest folder by its name that has such a file.
func newest(results, file string) (string, error) {
	found, err := filepath.Glob(filepath.Join(results, "*", file))
	if err != nil || len(found) == 0 {
		return "", fmt.Errorf("there is no %s in %s", file, results)
	}
	return filepath.Dir(slices.MaxFunc(found, byDate)), nil
}

// byDate orders 2026-11-29, 2026-11-29-2, 2026-11-29-10.
func byDate(a, b string) int {
	day := func(path string) string {
		dir := filepath.Base(filepath.Dir(path))
		return dir[:min(len(dir), len(time.DateOnly))]
	}
	return cmp.Or(cmp.Compare(day(a), day(b)), cmp.Compare(len(a), len(b)), cmp.Compare(a, b))
}

func readReport(dir string) (*report, error) { return readRuns(dir, "runs.csv") }

func readRuns(dir, file string) (*report, error) {
	r := &report{dir: dir, title: map[string]string{}}
	var err error
	if r.machine, err = readMachine(dir); err != nil {
		return nil, err
	}
	records, err := readCSV(filepath.Join(dir, file))
	if err != nil {
		return nil, err
	}
	all := map[[2]string][]result{}
	var keys [][2]string
	for i, rec := range records {
		res, err := parseResult(rec)
		if err != nil {
			return nil, fmt.Errorf("%s, line %d: %w", file, i+2, err)
		}
		key := [2]string{res.Scenario, res.Broker}
		if all[key] == nil {
			keys = append(keys, key)
		}
		all[key] = append(all[key], res)
		if !slices.Contains(r.brokers, res.Broker) {
			r.brokers = append(r.brokers, res.Broker)
		}
		if res.Product != "" {
			r.title[res.Broker] = title(res.Broker, res.Product)
		}
		if res.Lost+res.Again > 0 {
			r.lost = append(r.lost, fmt.Sprintf("%s, %s: %d lost and %d delivered twice of %d", res.Scenario, res.Broker, res.Lost, res.Again, res.Expected))
		}
	}
	r.runs, r.samples = len(records), all
	failed, err := readCSV(filepath.Join(dir, failuresFile))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	for i, rec := range failed {
		if len(rec) != 4 {
			return nil, fmt.Errorf("%s, line %d: %d fields, not 4", failuresFile, i+2, len(rec))
		}
		r.failed = append(r.failed, failure{rec[0], rec[1], rec[2], strings.Join(strings.Fields(rec[3]), " ")})
		if !slices.Contains(r.brokers, rec[1]) {
			r.brokers = append(r.brokers, rec[1])
		}
	}
	order := columnNames()
	slices.SortStableFunc(r.brokers, func(a, b string) int { return slices.Index(order, a) - slices.Index(order, b) })
	for _, key := range keys {
		r.rows = append(r.rows, median(all[key]))
	}
	return r, nil
}

func readMachine(dir string) (m machine, err error) {
	raw, err := os.ReadFile(filepath.Join(dir, "machine.json"))
	if err != nil {
		return m, err
	}
	if err := json.Unmarshal(raw, &m); err != nil {
		return m, fmt.Errorf("machine.json: %w", err)
	}
	return m, nil
}

// title is a product with how it was used.
func title(broker, product string) string {
	product = strings.TrimSpace(strings.Replace(product, "firemq", "FireMQ", 1))
	switch {
	case broker == "baseline":
		return "FireMQ baseline"
	case strings.HasSuffix(broker, "-quorum"):
		return product + ", quorum queue"
	case strings.HasSuffix(broker, "-nodelay"):
		return product + ", tcp_nodelay"
	case strings.HasSuffix(broker, "-fmq1"):
		return product + ", FMQ1"
	case broker == "nats":
		return product + ", core"
	case broker == "nats-jetstream":
		return product + ", JetStream, sync every 2 minutes"
	case broker == "nats-jetstream-sync":
		return product + ", JetStream, sync always"
	}
	return product
}

// median is that of each figure by itself.
func median(runs []result) result {
	m := runs[0]
	of := func(get func(*result) *float64) {
		var vs []float64
		for i := range runs {
			vs = append(vs, *get(&runs[i]))
		}
		slices.Sort(vs)
		*get(&m) = (vs[(len(vs)-1)/2] + vs[len(vs)/2]) / 2
	}
	for _, get := range []func(*result) *float64{
		func(r *result) *float64 { return &r.Published }, func(r *result) *float64 { return &r.Delivered },
		func(r *result) *float64 { return &r.CPU }, func(r *result) *float64 { return &r.Cores },
		func(r *result) *float64 { return &r.LoadCPU }, func(r *result) *float64 { return &r.RSS },
		func(r *result) *float64 { return &r.DeliveryP50 }, func(r *result) *float64 { return &r.DeliveryP99 },
		func(r *result) *float64 { return &r.ConfirmP50 }, func(r *result) *float64 { return &r.ConfirmP99 },
		func(r *result) *float64 { return &r.Seconds }, func(r *result) *float64 { return &r.Anonymous },
	} {
		of(get)
	}
	return m
}

func readCSV(path string) ([][]string, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	records, err := csv.NewReader(f).ReadAll()
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	if len(records) == 0 {
		return nil, fmt.Errorf("%s is empty", path)
	}
	return records[1:], nil
}

// get finds a row; a row that was not measured is the zero result.
func (r *report) get(scenario, broker string) (result, bool) {
	for _, row := range r.rows {
		if row.Scenario == scenario && row.Broker == broker {
			return row, true
		}
	}
	return result{}, false
}

// fails says whether a run of it ended with an error.
func (r *report) fails(scenario, broker string) bool {
	return slices.ContainsFunc(r.failed, func(f failure) bool { return f.scenario == scenario && f.broker == broker })
}

// of are the brokers with results, or failures, in any of these scenarios.
func (r *report) of(scenarios ...string) (brokers []string) {
	for _, b := range r.brokers {
		if b != "floor" && slices.ContainsFunc(scenarios, func(s string) bool { _, ok := r.get(s, b); return ok || r.fails(s, b) }) {
			brokers = append(brokers, b)
		}
	}
	return brokers
}

func (r *report) titles(brokers []string) (names []string) {
	for _, b := range brokers {
		names = append(names, cmp.Or(r.title[b], b))
	}
	return names
}

// grid is a table with a row for each scenario and a column for each broker.
func (r *report) grid(scenarios []string, cell func(result) string) string {
	brokers := r.of(scenarios...)
	if len(brokers) == 0 {
		return ""
	}
	var b strings.Builder
	fmt.Fprintf(&b, "| | %s |\n|%s\n", strings.Join(r.titles(brokers), " | "), strings.Repeat(" --- |", len(brokers)+1))
	for _, s := range scenarios {
		cells := make([]string, len(brokers))
		empty := true
		for i, broker := range brokers {
			if row, ok := r.get(s, broker); ok {
				cells[i] = cell(row)
				empty = false
			} else if r.fails(s, broker) {
				cells[i] = "failed"
				empty = false
			}
		}
		if !empty {
			fmt.Fprintf(&b, "| %s | %s |\n", rowName(s, r.machine), strings.Join(cells, " | "))
		}
	}
	return b.String() + "\n"
}

func rowName(scenario string, m machine) string {
	names := map[string]string{
		"transient": "transient, 1 publisher, 1 consumer", "transient-4x4": "transient, 4 and 4 on one queue",
		"persistent": "persistent, 1 and 1", "persistent-4x4": "persistent, 4 and 4 on one queue",
		"persistent-1k": "persistent, 1 and 1, 1 KiB", "fanout": "persistent, fanout to 10 queues",
		"queues":  "persistent, 100 queues, 10 and 10",
		"latency": "transient, 1,000/s", "latency-persistent": "persistent, 1,000/s",
		"half": "transient, half of its own full rate", "half-persistent": "persistent, half of its own full rate",
		"fill":  fmt.Sprintf("fill %s persistent", plot.Short(float64(m.Messages))),
		"drain": fmt.Sprintf("drain %s persistent", plot.Short(float64(m.Messages))),
		"sync":  "window 1, prefetch 1", "sync-50x50": "window 1, prefetch 1, 50 and 50", "paced": "paced at 5,000/s",
		"persistent-16k": "16 KiB, window 100", "persistent-1m": "1 MiB, window 8", "rpc": "RPC, transient",
		"topic": "10,000 topic bindings", "headers": "10 headers", "tls": "TLS", "reconnect": "connection per publish",
		"queues-10k": "transient, 4 and 4 on 10,000 queues", "pairs-1k": "transient, 1,000 pairs",
		"perftest": "PerfTest, window 1,000", "perftest-sync": "PerfTest, window 1",
		"idle": "after first use", "ready-after-stop": "after a clean stop", "ready-after-kill": "after kill -9",
	}
	return cmp.Or(names[scenario], scenario)
}

var (
	loads     = slices.Concat(targetLoads, featureLoads, growthLoads, []string{"persistent-4x4", "persistent-1k", "fanout", "queues"})
	latencies = []string{"sync", "paced", "rpc", "latency", "latency-persistent", "half", "half-persistent"}
)

func method(r *report, _ settings) (string, error) {
	m := r.machine
	var b strings.Builder
	fmt.Fprintf(&b, "Measured on %s at commit %s: %d cores of an %s, %s, %s; %s. There are %d measurements. Timed runs last %g s, and each figure is the median of %d runs.\n",
		m.Date, cmp.Or(m.Commit, "(not committed)"), m.Cores, m.CPU, m.Kernel, m.Go, m.Engine, r.runs, m.Seconds, m.Runs)
	if len(r.lost) > 0 {
		fmt.Fprintf(&b, "\nLost or delivered twice:\n\n- %s\n", strings.Join(r.lost, "\n- "))
	} else {
		fmt.Fprint(&b, "\nNo message was lost or delivered twice in any completed run.\n")
	}
	for _, f := range r.failed {
		fmt.Fprintf(&b, "\nRun %s of *%s* of %s failed: %s\n", f.run, rowName(f.scenario, m), cmp.Or(r.title[f.broker], f.broker), f.err)
	}
	if len(m.Without) > 0 {
		fmt.Fprint(&b, "\nNot measured:\n\n")
		for _, w := range m.Without {
			fmt.Fprintf(&b, "- `%s`: %s\n", w.Broker, w.Why)
		}
	}
	return b.String(), nil
}

func throughput(r *report, _ settings) (string, error) {
	if len(r.of(loads...)) == 0 {
		return "", nil
	}
	return r.spreadGrid("Broker CPU time per delivered message, in µs", loads, cpu) + r.figure("cpu.svg", "CPU per message") +
		r.spreadGrid("Messages delivered per second", loads, rate), r.bars("cpu.svg", "Broker CPU per delivered message", "us", loads, cpu)
}

func latency(r *report, _ settings) (string, error) {
	grid := func(p50, p99 metric) string {
		return r.grid(latencies, func(row result) string {
			return r.spread(row.Scenario, row.Broker, p50) + " / " + r.spread(row.Scenario, row.Broker, p99)
		})
	}
	return captioned("Publish to delivery, p50 / p99 in ms", grid(deliveryP50, deliveryP99)) +
		captioned("Publish to confirm or RPC reply, p50 / p99 in ms", grid(confirmP50, confirmP99)), nil
}

func backlog(r *report, _ settings) (string, error) {
	filled := r.grid([]string{"fill", "drain"}, func(r result) string {
		return fmt.Sprintf("%s/s, %.2f us", thousands(max(r.Published, r.Delivered)), r.CPU)
	})
	ready := r.grid([]string{"ready-after-stop", "ready-after-kill"}, func(r result) string {
		if r.Lost > 0 {
			return fmt.Sprintf("%.2f s, %s missing", r.Seconds, thousands(float64(r.Lost)))
		}
		return fmt.Sprintf("%.2f s", r.Seconds)
	})
	if filled+ready == "" {
		return "", nil
	}
	return "Messages per second, and broker CPU per message:\n\n" + filled + fmt.Sprintf("Time from process start until all %s messages are recovered:\n\n",
		plot.Short(float64(r.machine.Messages))) + ready, nil
}

// bars draws a figure of all brokers into the folder of the results.
func (r *report) bars(file, name, unit string, scenarios []string, of func(result) float64) error {
	brokers := r.of(scenarios...)
	chart := plot.Bars{Title: name, Unit: unit, Series: r.titles(brokers)}
	for _, s := range scenarios {
		g := plot.Group{Name: s}
		measured := false
		for _, broker := range brokers {
			v := math.NaN()
			if row, ok := r.get(s, broker); ok {
				v, measured = of(row), true
			}
			g.Values = append(g.Values, v)
		}
		if measured {
			chart.Groups = append(chart.Groups, g)
		}
	}
	return os.WriteFile(filepath.Join(r.dir, file), []byte(chart.SVG()), 0o644)
}

// figure is the line of the document that shows a figure.
func (r *report) figure(file, says string) string { return figureIn(r.dir, file, says) }

func figureIn(dir, file, says string) string {
	return fmt.Sprintf("![%s](%s)\n\n", says, filepath.ToSlash(filepath.Join(dir, file)))
}

// thousands is a number without its fraction, in groups of three.
func thousands(v float64) string {
	digits := fmt.Sprintf("%.0f", v)
	var b strings.Builder
	for i, d := range digits {
		if i > 0 && (len(digits)-i)%3 == 0 {
			b.WriteByte(',')
		}
		b.WriteRune(d)
	}
	return b.String()
}
