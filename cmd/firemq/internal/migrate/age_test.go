package migrate

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"testing"
	"time"

	"github.com/firemq/firemq/broker/queue"
	"github.com/firemq/firemq/internal/must"
)

// agedSource responds as a RabbitMQ whose queue has had 3,000 publishes, 1,000 of them in the samples.
func agedSource(t *testing.T, uptime string) migrationSource {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.URL.Path == "/api/nodes":
			fmt.Fprintf(w, `[{"uptime": 1000}, {"uptime": %s}]`, uptime)
		case r.URL.Query().Has("msg_rates_age"):
			fmt.Fprint(w, `{"message_stats": {"publish": 2900, "publish_details": {"samples": [{"sample": 2900}, {"sample": 2000}]}}}`)
		default:
			fmt.Fprint(w, `{"message_stats": {"publish": 3000}}`)
		}
	}))
	t.Cleanup(server.Close)
	base := must.Get(url.Parse(server.URL))(t)
	base.User = url.User("admin")
	return migrationSource{http: server.Client(), base: base}
}

func TestOnlyOldMessagesCanExpire(t *testing.T) {
	const day, month = "86400000", "2592000000"
	const week = 7 * 24 * time.Hour
	for _, c := range []struct {
		title, uptime string
		ttl           time.Duration
		overflow      queue.Overflow
		want          int
	}{
		{"10 are from before the start", day, week, queue.DropHead, 10},
		{"only the samples are young", month, week, queue.DropHead, 2010},
		{"a node is down", "null", week, queue.DropHead, 2010},
		{"the TTL is too short for samples", day, time.Minute, queue.DropHead, 3010},
		{"the count includes rejections", day, week, queue.RejectPublish, 3010},
	} {
		m := &migration{source: agedSource(t, c.uptime)}
		q := &migratedQueue{VHost: "/", Name: "q"}
		q.settings.Config = queue.Config{MessageTTL: c.ttl.Milliseconds(), Overflow: c.overflow}
		if got := m.expirable(t.Context(), q, 3010, time.Time{}); got != c.want {
			t.Errorf("%s: got %d, want %d", c.title, got, c.want)
		}
	}
}
