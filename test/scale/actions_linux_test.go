package scale

import (
	"encoding/json"
	"flag"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"golang.org/x/sys/unix"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/mgmt/api"
	"github.com/firemq/firemq/test/internal/brokertest"
)

var (
	actionMessages = flag.Int("messages", 1_000_000, "the backlog of BenchmarkActions")
	actionBytes    = flag.Int("size", 1024, "the body size of BenchmarkActions")
)

type object = map[string]any

// Previews and actions on a backlog that is only on disk. The step "idle" is the baseline of the stalls
// and of the memory.
func BenchmarkActions(b *testing.B) {
	limitTo := func(definition object) object { return object{"pattern": "^scale$", "definition": definition} }
	const messages = "/queues/%2F/scale/messages/"
	for _, c := range []struct {
		name, method, path string
		body               object
	}{
		{"purge", "DELETE", "/queues/%2F/scale/contents", nil},
		{"delete-by-body", "POST", messages + "delete", object{"filter": object{"body": "m"}}},
		{"move", "POST", messages + "move", object{"all": true, "to": "other"}},
		{"limit", "PUT", "/policies/%2F/p", limitTo(object{"max-length": 0})},
		{"limit-with-dead-letters", "PUT", "/policies/%2F/p", limitTo(object{"max-length": 0, "dead-letter-exchange": "amq.fanout"})},
	} {
		b.Run(c.name, func(b *testing.B) {
			for b.Loop() {
				r, data := startWithBacklog(b)
				ch := r.channel(r.dial())
				r.coldStep("idle", data, func() {})
				r.coldStep("preview", data, func() { r.previewAll(c.method, c.path, c.body) })
				r.coldStep("action", data, func() {
					r.actOnAll(c.method, c.path, c.body)
					must.Within(b, 20*time.Minute, "an empty queue", func() bool { return r.ready(ch, "scale") == 0 })
				})
			}
		})
	}
}

func startWithBacklog(b *testing.B) (r *bench, data string) {
	data = b.TempDir()
	r = &bench{B: b, broker: brokertest.Start(b, brokertest.Options{Data: data})}
	b.ReportMetric(0, "ns/op")
	conn := r.dial()
	ch := r.channel(conn)
	for _, name := range []string{"scale", "other"} {
		must.Get(ch.QueueDeclare(name, true, false, false, false, nil))(r)
	}
	must.Succeed(r, ch.QueueBind("other", "", "amq.fanout", false, nil))
	body := []byte(strings.Repeat("m", *actionBytes))
	r.fillWith(ch, "", "scale", *actionMessages, amqp.Publishing{DeliveryMode: amqp.Persistent, Body: body})
	conn.Close()
	r.broker.Stop(b) // which frees the memory that publishing took
	r.broker.Start(b)
	r.probe = r.newProbe()
	return r, data
}

// previewAll reports the share of the backlog that a preview has examined within its time limit.
func (r *bench) previewAll(method, path string, body object) {
	body = maps.Clone(body)
	if method == "POST" {
		body["limit"] = *actionMessages
	}
	var p api.Preview
	must.Succeed(r, json.Unmarshal([]byte(r.broker.API.Call(r, method, "/api"+api.PreviewPrefix+path, body)), &p))
	examined := p.Lost
	if p.Transfer != nil {
		examined = p.Transfer.Done
	} else if len(p.Effects) > 1 {
		examined = p.Effects[0].DeadLettered
	}
	r.ReportMetric(100*float64(examined)/float64(*actionMessages), "previewed-%")
}

func (r *bench) actOnAll(method, path string, body object) {
	if method != "POST" {
		r.broker.API.Call(r, method, "/api"+path, body)
		return
	}
	body = maps.Clone(body)
	for done := (api.Transferred{More: true}); done.More; {
		body["limit"], body["cursor"] = 100_000, done.Cursor
		must.Succeed(r, json.Unmarshal([]byte(r.broker.API.Call(r, method, "/api"+path, body)), &done))
	}
}

// coldStep is step after the data directory has left the page cache. It also reports the peak memory.
func (r *bench) coldStep(name, data string, f func()) {
	must.Succeed(r, filepath.WalkDir(data, func(path string, d fs.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(d.Name(), ".seg") {
			return err
		}
		file, err := os.Open(path)
		if err != nil {
			return err
		}
		defer file.Close()
		return unix.Fadvise(int(file.Fd()), 0, 0, unix.FADV_DONTNEED)
	}))
	peak, done := make(chan float64), make(chan struct{})
	go func() {
		highest := 0.0
		for tick := time.Tick(10 * time.Millisecond); ; <-tick {
			kib, _ := r.anonymousKiB() // the step fails if the broker is gone
			highest = max(highest, kib)
			select {
			case <-done:
				peak <- highest
				return
			default:
			}
		}
	}()
	r.step(name, f)
	close(done)
	r.ReportMetric(<-peak/1024, name+"-peak-MiB")
}
