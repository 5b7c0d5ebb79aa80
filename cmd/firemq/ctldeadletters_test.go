package main

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"
)

// newDeadLetterScript adds three dead letters from the queue a to q, and one from the deleted queue b.
func newDeadLetterScript(t *testing.T) ctlScript {
	s := newCtlScript(t)
	for _, queue := range []string{"a", "b", "a", "a"} {
		s.want(0, "declare-queue --arg x-max-length=0 --arg x-dead-letter-exchange= --arg x-dead-letter-routing-key=q "+queue)
		s.want(0, "publish amq.default "+queue+" from-"+queue)
		s.want(0, "delete-queue "+queue)
	}
	s.want(0, "declare-queue a")
	return s
}

func TestDeadLettersByCause(t *testing.T) {
	s := newDeadLetterScript(t)
	s.want(0, "publish amq.default q x -H x-delay=600000")
	s.want(0, "dead-letters q", "a             maxlen  3", "b (missing)   maxlen  1", "3 messages without", "not counted: 1 delayed")
	s.want(1, "dead-letters absent", "queue absent not found")
	s.want(0, "search q --source-queue b", "from-b")
	s.want(0, "delete-messages q --reason expired", "no matching")
	s.want(2, "replay q --reason expird", `unknown --reason "expird"`)
	s.want(0, "search q --reason ^max --regex", "from-b")
	s.want(0, "delete-messages q --source-queue=", "no matching")
	s.want(1, "delete-messages q --source-queue= --regex", "source_queue is empty")
	s.want(1, "replay q --source-queue b", "1 left", "no queue 'b'")
	s.want(2, "replay q --all --rate 0", "at least 1")
	s.want(0, "replay q --source-queue a --rate 1 --dry-run", "3 messages would be replayed", "about 3s")
	began := time.Now()
	s.want(0, "replay q --source-queue a --reason maxlen --rate 2", "3 messages replayed")
	if took := time.Since(began); took < time.Second {
		t.Errorf("two batches took %s", took)
	}
	s.wantReady("a", 3)
	s.wantReady("q", 4)
}

func TestInterruptedReplayCountsItsLastRequest(t *testing.T) {
	s := newDeadLetterScript(t)
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	proxy := s.behind(func(string, map[string]any) int {
		interrupt()
		return 0
	})
	r := runWith(ctx, map[string]string{"FIREMQ_HTTP_URL": proxy.url}, "", strings.Fields("ctl replay q --source-queue a --rate 2")...)
	if r.status != 1 || !strings.Contains(r.err, "interrupted; 2 messages were replayed") {
		t.Errorf("got %+v", r)
	}
	s.wantReady("a", 2)
	s.wantReady("q", 5)
}

func TestCausesNeedANewBroker(t *testing.T) {
	old := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.Path, "/dead-letters") {
			w.WriteHeader(http.StatusNotFound)
		}
		io.WriteString(w, `{"messages": [{"sequence": 1}]}`)
	}))
	defer old.Close()
	s := ctlScript{t: t, url: old.URL}
	s.want(1, "dead-letters q", "upgrade it")
	s.want(1, "search q --reason expired", "upgrade it")
}
