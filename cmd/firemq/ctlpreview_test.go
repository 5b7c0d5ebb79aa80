package main

import (
	"bytes"
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"testing"

	"github.com/firemq/firemq/internal/apiclient"
	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/mgmt/api"
)

// ctlScript runs command lines, whose arguments contain no spaces, against one URL.
type ctlScript struct {
	t       *testing.T
	url, in string
}

// newCtlScript starts a broker with three messages in the queue q.
func newCtlScript(t *testing.T) ctlScript {
	s := ctlScript{t: t, url: brokerEnv(t)["FIREMQ_HTTP_URL"]}
	s.want(0, "declare-queue q")
	for _, header := range []string{"k=a", "k=ab", "other=a"} {
		s.want(0, "publish amq.default q x -H "+header)
	}
	return s
}

// want checks the exit status, and that either output contains each of the texts.
func (s ctlScript) want(status int, line string, texts ...string) result {
	s.t.Helper()
	r := runWith(s.t.Context(), map[string]string{"FIREMQ_HTTP_URL": s.url}, s.in, strings.Fields("ctl "+line)...)
	ok := r.status == status
	for _, text := range texts {
		ok = ok && strings.Contains(r.out+r.err, text)
	}
	if !ok {
		s.t.Errorf("%s: got %+v, want status %d and %q", line, r, status, texts)
	}
	return r
}

func (s ctlScript) wantReady(queue string, n int) {
	s.t.Helper()
	if got := strings.Count(s.want(0, "browse --json "+queue).out, `"sequence"`); got != n {
		s.t.Errorf("%s has %d ready messages, want %d", queue, got, n)
	}
}

// behind adds a proxy. intercept may change a request's body, and returns an error status or 0.
func (s ctlScript) behind(intercept func(path string, body map[string]any) int) ctlScript {
	target := must.Get(url.Parse(s.url))(s.t)
	broker := httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) { r.SetURL(target) }}
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var body map[string]any
		json.NewDecoder(r.Body).Decode(&body)
		if status := intercept(r.URL.Path, body); status != 0 {
			w.WriteHeader(status)
			return
		}
		if body != nil {
			p, _ := json.Marshal(body)
			r.Body, r.ContentLength = io.NopCloser(bytes.NewReader(p)), int64(len(p))
		}
		broker.ServeHTTP(w, r)
	}))
	s.t.Cleanup(proxy.Close)
	s.url = proxy.URL
	return s
}

// inBatches limits each request to one message, and calls between before all but the first.
func (s ctlScript) inBatches(between func() (status int)) ctlScript {
	return s.behind(func(_ string, body map[string]any) int {
		body["limit"] = 1
		if body["cursor"] == nil {
			return 0
		}
		return between()
	})
}

const cappingDefinitions = `{"policies": [{"vhost": "/", "name": "cap", "pattern": "^q$", "definition": {"max-length": 1}}]}`

func TestCtlDeletionSparesLaterMessages(t *testing.T) {
	s := newCtlScript(t)
	publish := func() int { return s.want(0, "publish amq.default q later").status }
	s.inBatches(publish).want(0, "delete-messages q --all --limit 9", "3 messages deleted")

	var preview api.Preview
	must.Succeed(t, json.Unmarshal([]byte(s.want(0, "delete-messages q --all --dry-run --json").out), &preview))
	publish()
	s.want(0, "delete-messages q --all --selection "+preview.Transfer.Selection)
	s.wantReady("q", 1)
}

func TestCtlReplaysEachDeadLetterOnce(t *testing.T) {
	s := newCtlScript(t)
	s.want(0, "declare-queue dead")
	s.want(0, "declare-queue jobs --arg x-dead-letter-exchange= --arg x-dead-letter-routing-key=dead")
	for range 3 {
		s.want(0, "publish amq.default jobs x")
	}
	rejectAll := func() int {
		worker := apiclient.Client{URL: s.url, User: "guest", Password: "guest"}
		_, _, err := worker.Do(t.Context(), apiclient.Request{
			Method: "POST", Path: api.Path("queues", "/", "jobs", "get"),
			Body: map[string]any{"count": 3, "ackmode": "reject_requeue_false", "encoding": "auto"},
		})
		if err != nil {
			t.Error(err)
		}
		return 0
	}
	rejectAll()
	s.inBatches(rejectAll).want(0, "replay dead --all --limit 9", "3 messages replayed")
}

func TestCtlDryRunAndMaxLost(t *testing.T) {
	s := newCtlScript(t)
	s.in = cappingDefinitions
	for _, line := range []string{
		"declare-exchange later x-delayed-message --arg x-delayed-type=direct --arg x-delayed-routing=when-due",
		"bind later q --key k", "publish later k x -H x-delay=3600000",
		"declare-super-stream topic --partitions 1", "publish topic 0 x",
		"declare-queue big", "copy q big --all",
		`set-policy wide big {"max-length":9} --priority 1`, `set-policy narrow big {"max-length":1}`,
	} {
		s.want(0, line)
	}
	before := s.want(0, "inventory", "3 ready", "later").out
	for line, lost := range map[string]string{
		"purge q": "3", "delete-queue q --if-unused": "4", "delete-exchange later": "1", "delete-super-stream topic": "1",
		"delete-vhost /": "8", "delete-policy wide": "2", `set-policy cap ^q$ {"max-length":1}`: "2", "import": "2",
	} {
		s.want(0, line+" --dry-run", "\n"+lost+" message", "Dry run: nothing was changed.")
		s.want(1, line+" --dry-run --json --max-lost 0", `"messages_lost":`+lost)
		s.want(1, line+" --max-lost 0", "nothing was changed")
	}
	s.want(0, "delete-policy wide --dry-run", "narrow")
	s.want(0, "delete-messages q --all --limit 2 --dry-run", "2 messages would be deleted", "More messages may match")
	s.want(0, "import --dry-run --json", `{"objects":`)
	s.want(1, "delete-queue q --if-empty --dry-run", "not empty")
	s.want(1, "purge absent --dry-run", "queue absent not found")
	s.want(2, "delete-user guest --dry-run", "unknown flag")
	s.want(0, "inventory", before)

	s.want(0, "inventory --exchange later --json", `"total":1`)
	s.want(1, "inventory absent", "queue absent not found")
	if r := s.want(0, "delete-exchange later", "1 message lost"); r.out != "exchange later deleted\n" {
		t.Errorf("standard output is %q", r.out)
	}
	s.want(0, "delete-queue q --max-lost 3 --json", `"messages_lost":3`)
	s.want(0, "delete-vhost /", "messages lost")
}

func TestCtlPurgeCountsRetainedDeadLetters(t *testing.T) {
	s := newCtlScript(t)
	s.want(0, "declare-queue safe --arg x-queue-type=quorum --arg x-overflow=reject-publish --arg x-message-ttl=0 "+
		"--arg x-dead-letter-strategy=at-least-once --arg x-dead-letter-exchange=absent")
	s.want(0, "publish amq.default safe x")
	must.Eventually(t, "a retained dead letter", func() bool { return strings.Contains(s.want(0, "browse safe").out, "retained") })
	s.want(0, "purge --help", "retained dead letters")
	s.want(0, "inventory safe", "1 retained")
	s.want(0, "purge safe --dry-run", "1 message would be lost")
	s.want(0, "purge safe", "1 message removed")
}

func TestCtlMoveStopsAtAFullDestination(t *testing.T) {
	s := newCtlScript(t)
	s.want(0, "declare-queue small --arg x-max-length=1")
	s.want(1, "move q small --all --dry-run", "1 message would be moved, 2 left")
	s.want(1, "move q small --all", "1 message was moved, 2 left")
	s.wantReady("q", 2)
	s.want(0, "move q small --all --allow-drops --dry-run", "2 messages would be lost")
	s.want(0, "move q small --all --allow-drops", "2 messages moved, 2 dropped")
}

func TestCtlReportsIncompleteActions(t *testing.T) {
	s := newCtlScript(t)
	s.want(0, "declare-queue full --arg x-max-length=0 --arg x-overflow=reject-publish")
	s.want(1, "move q full --all --json", `"failed":3`)
	s.want(1, "publish amq.direct nowhere x --json", `"routed":false`)
	failing := s.inBatches(func() int { return http.StatusServiceUnavailable })
	failing.want(1, "delete-messages q --all --json", `"done":1`, "1 message was deleted before")
	s.want(0, "delete-messages q --sequence 1,2,2", "1 message deleted", "1 of 2 sequence numbers matched no ready message")
}

func TestCtlFilters(t *testing.T) {
	s := newCtlScript(t)
	for _, filter := range []string{"-H k -H k=ab", "-H k=ab -H k", "-H k=b -H k=a --regex"} {
		if r := s.want(0, "search q --json "+filter, `"k":"ab"`); strings.Count(r.out, `"sequence"`) != 1 {
			t.Errorf("%s: %s", filter, r.out)
		}
		s.want(0, "delete-messages q --dry-run "+filter, "1 message would be deleted")
	}
	for age, seconds := range map[string]float64{"999ms": 0.999, "3600": 3600, "7d": 604_800, "1.5D": 129_600, "1h30m": 5400} {
		s.behind(func(_ string, body map[string]any) int {
			if got := body["filter"].(map[string]any)["older_than"]; got != seconds {
				t.Errorf("--older-than %s was sent as %v", age, got)
			}
			return 0
		}).want(0, "delete-messages q --body none --older-than "+age)
	}
	s.want(2, "delete-messages q --older-than=", "expected seconds")
	s.want(1, "delete-messages q -H k= -H k= --regex", "is empty")
	s.want(0, "delete-messages q --exchange= --dry-run", "--exchange is empty", "3 messages would be deleted")
	s.want(0, "delete-messages q --exchange amq.default", "3 messages deleted")
}

func TestCtlWithAnOlderBroker(t *testing.T) {
	s := newCtlScript(t).behind(func(path string, body map[string]any) int {
		switch {
		case strings.HasPrefix(path, "/api/preview/"), strings.HasPrefix(path, "/api/inventory/"):
			return http.StatusNotFound
		case body["selection"] != nil, body["allow_drops"] != nil:
			return http.StatusBadRequest
		}
		return 0
	})
	s.in = cappingDefinitions
	for _, line := range []string{
		"purge q --dry-run", "purge q --max-lost 9", "delete-messages q --all --dry-run", "delete-retained # --dry-run",
		"import --max-lost 9", "import --max-lost 9 --dry-run", "inventory q",
	} {
		s.want(1, line, "upgrade it")
	}
	s.want(0, "import --dry-run", "Supported objects:", "were not computed")
	s.want(0, "declare-queue other")
	s.want(0, "move q other --all", "3 messages moved")
}
