// Package prometheus checks the dashboards and alerts with a real Prometheus server that scrapes the
// firemq binary. Without Prometheus the tests are skipped, or fail if FIREMQ_REQUIRE_CLIENTS is set.
package prometheus

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/test/internal/brokertest"
)

func TestMain(m *testing.M) { os.Exit(brokertest.Main(m.Run)) }

const (
	bin   = ".cache/prometheus/usr/bin/" // where make deps puts it
	limit = 60 * time.Second             // for the server to start, and for all queries to have data
	every = 250 * time.Millisecond       // scrapes, and rounds of load
	span  = "10s"                        // of rates
)

// TestDashboards has every query of RabbitMQ's overview dashboard and of our own answered with data.
func TestDashboards(t *testing.T) {
	t.Parallel()
	b := startHealthy(t)
	p := startPrometheus(t, b.Broker)
	stop := startLoad(t, b.AMQPURL)
	defer stop()

	left := append(overview(t, p), own(t)...)
	deadline := time.Now().Add(limit)
	for {
		var without []expectation
		for _, x := range left {
			if why := p.check(x); why != "" {
				x.why = why
				without = append(without, x)
			}
		}
		if left = without; len(left) == 0 {
			return
		}
		if time.Now().After(deadline) {
			for _, x := range left {
				t.Errorf("%s: %s", x.expr, x.why)
			}
			return
		}
		<-time.After(every) // until the next scrape
	}
}

// TestAlerts has promtool check the sample configuration and rules and run their tests, and
// looks for the metrics that they speak of.
func TestAlerts(t *testing.T) {
	dir := filepath.Join(brokertest.Root(), "deploy", "prometheus")
	for _, args := range [][]string{
		{"check", "config", filepath.Join(dir, "prometheus.yml")},
		{"check", "rules", filepath.Join(dir, "alerts.yml")},
		{"test", "rules", filepath.Join("testdata", "alerts_test.yml"), filepath.Join("testdata", "cluster_alerts_test.yml")},
		{"test", "rules", filepath.Join("testdata", "bucket_alerts_test.yml"), filepath.Join("testdata", "failover_alerts_test.yml")},
		{"test", "rules", filepath.Join("testdata", "usage_alerts_test.yml")},
	} {
		if out, err := promtool(t, nil, args...); err != nil {
			t.Errorf("promtool %s: %v\n%s", strings.Join(args, " "), err, out)
		}
	}

	// A broker must have every metric that the rules speak of.
	rules, err := os.ReadFile(filepath.Join(dir, "alerts.yml"))
	if err != nil {
		t.Fatal(err)
	}
	b := startHealthy(t)
	metrics := string(get(t, b.HTTPURL+"/metrics"))
	names := regexp.MustCompile(`\b(?:firemq|rabbitmq)_\w+`).FindAllString(string(rules), -1)
	if len(names) < 10 {
		t.Fatalf("found only %q", names)
	}
	for _, name := range names {
		if !strings.Contains(metrics, "# TYPE "+name+" ") && !strings.Contains(metrics, ","+name+"=") {
			t.Errorf("no metric or label %s", name)
		}
	}
}

// TestLint has promtool read every exposition: it is valid, and promtool has no remarks about its style.
func TestLint(t *testing.T) {
	b := startHealthy(t)
	stop := startLoad(t, b.AMQPURL)
	defer stop()
	detailed := ""
	for _, f := range strings.Fields(`connection_churn_metrics node_coarse_metrics node_metrics node_persister_metrics
		auth_attempt_metrics auth_attempt_detailed_metrics queue_coarse_metrics queue_consumer_count queue_metrics queue_delivery_metrics channel_metrics
		channel_exchange_metrics channel_queue_metrics connection_coarse_metrics connection_metrics exchange_metrics
		vhost_status exchange_names exchange_bindings`) {
		detailed += "&family=" + f
	}
	for _, path := range []string{"/metrics", "/metrics/per-object", "/metrics/detailed", "/metrics/detailed?" + detailed[1:], "/metrics/memory-breakdown"} {
		if out, err := promtool(t, get(t, b.HTTPURL+path), "check", "metrics"); err != nil || len(out) > 0 {
			t.Errorf("%s: %v\n%s", path, err, out)
		}
	}
}

// expectation is a query that must be answered.
type expectation struct {
	expr string
	busy bool // with a value above 0
	why  string
}

// overview are the queries of RabbitMQ's dashboard, its variables chosen as Grafana does.
func overview(t *testing.T, p *prometheus) (all []expectation) {
	t.Helper()
	text, err := os.ReadFile(filepath.Join("testdata", "overview.txt"))
	if err != nil {
		t.Fatal(err)
	}
	id := fmt.Sprintf(`rabbitmq_identity_info{rabbitmq_cluster=%q, namespace="", rabbitmq_endpoint=%q}`,
		p.label(t, "rabbitmq_cluster"), p.label(t, "rabbitmq_endpoint"))
	words := strings.NewReplacer("[]", "["+span+"]", "ID", id,
		"JOIN", "* on(instance, job) group_left(rabbitmq_cluster, rabbitmq_node) "+id)
	for line := range strings.Lines(string(text)) {
		line = strings.TrimSpace(line)
		if line == "" || line[0] == '#' {
			continue
		}
		rest, busy := strings.CutPrefix(line, "busy ")
		kind, what, _ := strings.Cut(rest, " ")
		var exprs []string
		switch kind {
		case "gauge":
			exprs = []string{"sum(" + what + " JOIN)", "sum(" + what + " JOIN) by (rabbitmq_node)"}
		case "rate":
			exprs = []string{"sum(rate(" + what + "[]) JOIN) by (rabbitmq_node)"}
		case "plain":
			exprs = []string{what}
		default:
			t.Fatalf("no query: %q", line)
		}
		for _, x := range exprs {
			all = append(all, expectation{expr: words.Replace(x), busy: busy})
		}
	}
	return all
}

// own are the queries of our own dashboard.
func own(t *testing.T) (all []expectation) {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(brokertest.Root(), "deploy", "grafana", "firemq.json"))
	if err != nil {
		t.Fatal(err)
	}
	var d struct {
		Panels []struct {
			Targets []struct{ Expr string }
		}
	}
	if err := json.Unmarshal(text, &d); err != nil {
		t.Fatal(err)
	}
	words := strings.NewReplacer("$__rate_interval", span, "$instance", ".*", "$vhost", ".*")
	for _, p := range d.Panels {
		for _, x := range p.Targets {
			all = append(all, expectation{expr: words.Replace(x.Expr)})
		}
	}
	if len(all) < 40 {
		t.Fatalf("the dashboard has only %d queries", len(all))
	}
	return all
}

// prometheus is a running server.
type prometheus struct{ url string }

// startPrometheus runs a server with the sample configuration and rules. Only the targets and the
// durations differ.
func startPrometheus(t *testing.T, brokers ...*brokertest.Broker) *prometheus {
	t.Helper()
	return startPrometheusWith(t, shortened(rulesText(t)), every, brokers)
}

func startPrometheusWith(t *testing.T, rules string, interval time.Duration, brokers []*brokertest.Broker) *prometheus {
	t.Helper()
	program := brokertest.Need(t, bin+"prometheus")
	sample, err := os.ReadFile(filepath.Join(brokertest.Root(), "deploy", "prometheus", "prometheus.yml"))
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	var targets []string
	for _, b := range brokers {
		targets = append(targets, strings.TrimPrefix(b.HTTPURL, "http://"))
	}
	config := strings.NewReplacer("localhost:15672", strings.Join(targets, `", "`), "15s", interval.String()).Replace(string(sample))
	must.Succeed(t, os.WriteFile(filepath.Join(dir, "alerts.yml"), []byte(rules), 0o644))
	file := filepath.Join(dir, "prometheus.yml")
	if err := os.WriteFile(file, []byte(config), 0o644); err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(program, "--config.file="+file, "--storage.tsdb.path="+filepath.Join(dir, "data"), "--web.listen-address=127.0.0.1:0")
	listening := brokertest.Spawn(t, cmd).AwaitLog(t, `msg="Listening on" address=(\S+)\s`)
	return &prometheus{"http://" + listening[1]}
}

// ask gives the data of an answer of Prometheus' API.
func (p *prometheus) ask(path string, data any) error {
	resp, err := http.Get(p.url + path)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	answer := struct {
		Status, Error string
		Data          any
	}{Data: data}
	if err := json.NewDecoder(resp.Body).Decode(&answer); err != nil {
		return fmt.Errorf("%s: %w", resp.Status, err)
	}
	if answer.Status != "success" {
		return fmt.Errorf("%s: %s", resp.Status, answer.Error)
	}
	return nil
}

// label waits until a label of rabbitmq_identity_info has its one value.
func (p *prometheus) label(t *testing.T, name string) string {
	t.Helper()
	var values []string
	must.Succeed(t, must.Poll(every, limit, func() error {
		err := p.ask("/api/v1/label/"+name+"/values?match[]=rabbitmq_identity_info", &values)
		if err != nil || len(values) != 1 {
			return fmt.Errorf("label %s: %q, %v", name, values, err)
		}
		return nil
	}))
	return values[0]
}

// check says what is wrong with the answer to a query, "" for nothing.
func (p *prometheus) check(x expectation) string {
	var data struct {
		Result []struct {
			Value [2]any // time and value
		}
	}
	if err := p.ask("/api/v1/query?query="+url.QueryEscape(x.expr), &data); err != nil {
		return err.Error()
	}
	if len(data.Result) == 0 {
		return "no data"
	}
	most := 0.0
	for _, r := range data.Result {
		s, _ := r.Value[1].(string)
		v, err := strconv.ParseFloat(s, 64)
		if err != nil {
			return err.Error()
		}
		most = max(most, v) // NaN if one is: then the next comparison is false
	}
	if x.busy && !(most > 0) {
		return fmt.Sprintf("at most %v", most)
	}
	return ""
}

// promtool gives what it says.
func promtool(t *testing.T, input []byte, args ...string) ([]byte, error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	defer cancel()
	cmd := exec.CommandContext(ctx, brokertest.Need(t, bin+"promtool"), args...)
	cmd.Stdin = bytes.NewReader(input)
	return cmd.CombinedOutput()
}

func get(t *testing.T, url string) []byte {
	t.Helper()
	return []byte(brokertest.API{URL: url}.Call(t, "GET", "", nil))
}

func dial(t *testing.T, url string) *amqp.Connection {
	t.Helper()
	c, err := amqp.Dial(url)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c
}

func channel(t *testing.T, c *amqp.Connection) *amqp.Channel {
	t.Helper()
	ch, err := c.Channel()
	if err != nil {
		t.Fatal(err)
	}
	return ch
}

// startLoad has clients do all that the dashboards count until stop is called, after one round of it.
func startLoad(t *testing.T, url string) (stop func()) {
	t.Helper()
	conn := dial(t, url)
	ch, worker := channel(t, conn), channel(t, conn)
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	for _, q := range []string{"acked", "noack", "got", "kept"} {
		_, err := ch.QueueDeclare(q, true, false, false, false, nil)
		must(err)
	}
	must(ch.Confirm(false))
	must(worker.Qos(10, 0, false))
	acked, err := worker.Consume("acked", "", false, false, false, false, nil)
	must(err)
	noAck, err := worker.Consume("noack", "", true, false, false, false, nil)
	must(err)
	returns := ch.NotifyReturn(make(chan amqp.Return, 1))
	kept := channel(t, conn)
	must(kept.Qos(1, 0, false))
	_, err = kept.Consume("kept", "", false, false, false, false, nil)
	must(err)

	publish := func(key string, mandatory bool, size int) error {
		c, err := ch.PublishWithDeferredConfirm("", key, mandatory, false, amqp.Publishing{DeliveryMode: amqp.Persistent, Body: make([]byte, size)})
		if err != nil {
			return err
		}
		ctx, cancel := context.WithTimeout(context.Background(), limit)
		defer cancel()
		if ok, err := c.WaitContext(ctx); err != nil || !ok {
			return fmt.Errorf("not confirmed: %v", err)
		}
		return nil
	}
	round := func() error {
		for _, key := range []string{"acked", "noack", "got", "kept", "nowhere"} {
			if err := publish(key, false, 10); err != nil {
				return err
			}
		}
		if err := publish("nowhere", true, 500); err != nil {
			return err
		}
		<-returns
		<-noAck
		d := <-acked
		if err := d.Nack(false, true); err != nil {
			return err
		}
		d = <-acked
		if err := d.Ack(false); err != nil {
			return err
		}
		for _, auto := range []bool{false, true, true} { // the third finds nothing
			d, ok, err := worker.Get("got", auto)
			if err != nil {
				return err
			}
			if ok && !auto {
				if err := d.Nack(false, true); err != nil {
					return err
				}
			}
		}
		c, err := amqp.Dial(url)
		if err != nil {
			return err
		}
		defer c.Close()
		short, err := c.Channel()
		if err != nil {
			return err
		}
		q, err := short.QueueDeclare("", false, false, true, false, nil)
		if err != nil {
			return err
		}
		if _, err := short.QueueDelete(q.Name, false, false, false); err != nil {
			return err
		}
		return short.Close()
	}
	must(round())
	quit, done := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(done)
		for {
			select {
			case <-quit:
				return
			case <-time.After(every):
			}
			if err := round(); err != nil {
				t.Errorf("load: %v", err)
				return
			}
		}
	}()
	return func() {
		close(quit)
		<-done
	}
}
