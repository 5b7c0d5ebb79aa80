package linkdef

import (
	"strconv"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
)

// upstreams maps a definition to a part of its error, or to "".
var upstreams = map[string]string{
	`{"uri": ["amqp://a", "amqps://b/v?depth=2"], "expires": 0, "ha-policy": "all"}`: "",
	`{}`:                             "uri: expected amqp://",
	`[]`:                             "JSON object",
	`{"uri": "amqp://u:hunter2/@h"}`: "percent-encoded",
	`{"uri": "amqps://h?password=a&hunter2"}`: "percent-encode",
	`{"uri": "amqps://h?versions=tlsv1.1"}`:   "tlsv1.2 or tlsv1.3",
	`{"uri": "amqps://h?cacertfil=f"}`:        "did you mean cacertfile?",
	`{"uri": "amqp://", "max_hops": 2}`:       "did you mean max-hops?",
	`{"uri": "amqp://", "max-hops": -1}`:      "max-hops must be an integer",
	`{"uri": "amqp://", "expires": "1h"}`:     "expires must be an integer",
	`{"uri": "amqp://", "queue-type": "x"}`:   "queue-type must be one of",
	`{"uri": "amqp://", "trust-user-id": 1}`:  "trust-user-id must be true or false",
}

var sets = map[string]string{
	`[]`:                                    "",
	`{"upstream": "a"}`:                     "JSON array",
	`[null]`:                                "element 1: upstream",
	`[{"upstream": "a", "uri": "amqp://"}]`: `unsupported keys ["uri"]`,
	`[{"upstream": "a"}, {"upstream": "b", "ack-mode": "x"}]`: "element 2: ack-mode",
}

func TestCheck(t *testing.T) {
	for component, cases := range map[string]map[string]string{ComponentUpstream: upstreams, ComponentUpstreamSet: sets} {
		for value, want := range cases {
			_, err := Check(component, "/", "name", []byte(value))
			wantError(t, value, err, want)
		}
	}
	_, err := Check(ComponentUpstreamSet, "/", AllUpstreams, []byte("[]"))
	wantError(t, "all", err, "built in")
}

func wantError(t *testing.T, input string, err error, want string) {
	t.Helper()
	if (err == nil) != (want == "") || err != nil && (!strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hunter2")) {
		t.Errorf("%s: got %v, want %q", input, err, want)
	}
}

func TestUnknownURIParameterIsReported(t *testing.T) {
	summary, err := Check(ComponentUpstream, "/", "name", []byte(`{"uri": "amqp://h?locale=hunter2"}`))
	if want := `uri (unknown URI parameters ["locale"])`; err != nil || strings.Join(summary.Ignored, "") != want {
		t.Errorf("got %q and %v", summary.Ignored, err)
	}
	_, err = ParseURI("amqp://h?locale=en")
	wantError(t, "ParseURI", err, "unsupported")
}

func TestSetOverridesItsUpstream(t *testing.T) {
	u, _ := ParseUpstream([]byte(`{"uri": ["amqp://a", "amqp://b/other"], "ack-mode": "no-ack", "max-hops": 3, "reconnect-delay": 0}`), "own")
	members, _ := ParseUpstreamSet([]byte(`[{"upstream": "a", "max-hops": 4, "queue": "q"}]`))
	want := defaultOptions
	want.Confirm, want.ReconnectDelay, want.MaxHops, want.Queue = false, time.Second, 4, "q"
	for range 2 {
		if got := members[0].Apply(u.Options); got != want {
			t.Errorf("got %+v", got)
		}
	}
	if u.URIs[0].VHost != "own" || u.URIs[1].VHost != "other" {
		t.Errorf("got the vhosts %s and %s", u.URIs[0].VHost, u.URIs[1].VHost)
	}
}

func FuzzUpstream(f *testing.F) {
	for _, cases := range []map[string]string{upstreams, sets} {
		for value := range cases {
			f.Add(value)
		}
	}
	f.Fuzz(func(t *testing.T, value string) {
		u, err := ParseUpstream([]byte(value), "/")
		if err == nil && (len(u.URIs) == 0 || u.Prefetch < 1 || u.ReconnectDelay <= 0) {
			t.Fatalf("unusable upstream: %+v", u)
		}
		members, _ := ParseUpstreamSet([]byte(value))
		for _, m := range members {
			if o := m.Apply(defaultOptions); m.Upstream == "" || o.Prefetch < 1 || o.ReconnectDelay <= 0 {
				t.Fatalf("unusable member: %+v", m)
			}
		}
	})
}

// Stored shovels were validated with the library's parser, so they must keep its meaning.
func FuzzURIMatchesTheLibrary(f *testing.F) {
	for _, text := range []string{"amqp://", "amqp:///", "amqp:////v", "amqp://///v", "amqps://u@[::1]/%2F", "amqp://:p@:1/a%20b?heartbeat=0", "amqp://h/a/b"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		want, theirs := amqp.ParseURI(text)
		got, ours := ParseURI(text)
		if theirs != nil || ours != nil {
			return
		}
		port, _ := strconv.Atoi(got.port)
		if got.VHost != want.Vhost || got.User != want.Username || got.Password() != want.Password || got.host != want.Host || port != want.Port {
			t.Fatalf("got %+v, want %+v", got, want)
		}
	})
}
