package stream

import (
	"bytes"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	amqp1 "github.com/Azure/go-amqp"
	amqp "github.com/rabbitmq/amqp091-go"
	client "github.com/rabbitmq/rabbitmq-stream-go-client/pkg/stream"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/mgmt/api"
	"github.com/firemq/firemq/test/internal/brokertest"
)

func (s *scene) browse(query string) (page api.Browse) {
	s.Helper()
	s.fire.API.Get(s.T, "/api/queues/%2F/"+s.stream+"/messages?"+query, &page)
	return page
}

// payloads lists a page as offset:payload pairs.
func payloads(page api.Browse) (list []string) {
	for _, m := range page.Messages {
		list = append(list, fmt.Sprintf("%d:%s", m.Sequence, m.Payload))
	}
	return list
}

func contains(t testing.TB, got, want string) {
	t.Helper()
	if !strings.Contains(got, want) {
		t.Fatalf("got %q, want it to contain %q", got, want)
	}
}

// ctl runs firemq ctl, and joins the columns of its output with single spaces.
func (g *target) ctl(t *testing.T, line string, env ...string) brokertest.Result {
	t.Helper()
	r := brokertest.Run(t, "", append(env, "FIREMQ_HTTP_URL="+g.fire.HTTPURL), strings.Fields("ctl "+line)...)
	var rows []string
	for row := range strings.Lines(r.Stdout) {
		rows = append(rows, strings.Join(strings.Fields(row), " "))
	}
	r.Stdout = strings.Join(rows, "\n")
	return r
}

func TestBrowsePagesThroughCompressedBatches(t *testing.T) {
	s := newScene(t, startFireMQ(t, t.TempDir()), "s")
	equal(t, s.browse("").Stream.CommittedOffset, -1)
	var c client.Compression
	var want, got []string
	for _, codec := range []client.Compression{c.None(), c.Gzip(), c.Snappy(), c.Lz4(), c.Zstd()} {
		s.send(client.NewProducerOptions().SetSubEntrySize(3).SetCompression(codec), messages("a b c"))
		for _, body := range []string{"a", "b", "c"} {
			want = append(want, fmt.Sprint(len(want), ":", body))
		}
	}
	for page := (api.Browse{More: true}); page.More; {
		page = s.browse("count=2&cursor=" + page.Cursor)
		got = append(got, payloads(page)...)
	}
	equal(t, got, want)
	equal(t, payloads(s.browse("offset=4&count=1")), "[4:b]")
	equal(t, payloads(s.browse("offset=last&count=2")), "[13:b 14:c]")
	equal(t, payloads(s.browse("offset=1h&count=1")), "[0:a]")
	equal(t, payloads(s.browse("offset=1960-01-01T00:00:00Z&count=1")), "[0:a]")
	equal(t, payloads(s.browse("offset=2999-01-01T00:00:00%2B02:00")), "[]")
	equal(t, payloads(s.browse("offset=9&body=c")), "[11:c 14:c]")
	short := s.browse("body=z&scan=4")
	equal(t, []any{short.Scanned, short.More}, "[4 true]")

	out := s.ctl(t, "browse s --offset 7 --count 1").Stdout
	contains(t, out, "OFFSET STORED EXCHANGE KEY BYTES PROPERTIES PAYLOAD\n7 20")
	contains(t, out, " b\nmore with --cursor stored.0.0.8")
	contains(t, s.ctl(t, "search s --body c --cursor stored.0.0.12").Stdout, "PAYLOAD\n14 ")
}

func TestBrowseShowsRoutedAndLargeMessages(t *testing.T) {
	s := newScene(t, startFireMQ(t, t.TempDir()), "s")
	large := strings.Repeat("0123456789", 500_000)
	s.send(nil, messages("native"))
	ch := s.channel(t)
	must.Succeed(t, ch.QueueBind("s", "key", "amq.direct", false, nil))
	must.Succeed(t, ch.Publish("amq.direct", "key", false, false, amqp.Publishing{Headers: amqp.Table{"n": 7}, Body: []byte(large)}))
	s.awaitHTTP(t, "/api/queues/%2F/s", `"committed_offset":1`)
	equal(t, brokertest.Run(t, "", nil, "pub", "--url", s.fire.FireURL, "--queue", "s", "fire").Stderr, "")

	page := s.browse("truncate=6")
	equal(t, payloads(page), "[0:native 1:012345 2:fire]")
	m := page.Messages[1]
	equal(t, []any{m.State, m.Exchange, m.RoutingKey, m.PayloadBytes, m.Properties["headers"]}, "[stored amq.direct key 5000000 map[n:7]]")
	equal(t, s.browse("offset=1&count=1").Messages[0].Payload == large, true)
	equal(t, payloads(s.browse("header=n%3D7&truncate=1")), "[1:0]")
}

func TestBrowseShowsOtherProtocols(t *testing.T) {
	s := newScene(t, startFireMQ(t, t.TempDir(), "--stomp=127.0.0.1:0", "--mqtt=127.0.0.1:0"), "s")
	must.Succeed(t, s.channel(t).QueueBind("s", "t", "amq.topic", false, nil))
	for offset, p := range [][2]string{
		{"STOMP", "CONNECT\nlogin:guest\npasscode:guest\n\n\x00SEND\ndestination:/topic/t\ncolour:red\n\nstomp\x00"},
		{"MQTT", "\x10\x1c\x00\x04MQTT\x04\xc2\x00\x00\x00\x02id\x00\x05guest\x00\x05guest\x30\x07\x00\x01tmqtt"},
	} {
		c, err := net.Dial("tcp", s.fire.Addr(strings.ToLower(p[0])))
		must.Succeed(t, err)
		defer c.Close()
		_, err = c.Write([]byte(p[1]))
		must.Succeed(t, err)
		s.awaitHTTP(t, "/api/queues/%2F/s", fmt.Sprint(`"committed_offset":`, offset))
	}
	login := &amqp1.ConnOptions{SASLType: amqp1.SASLTypePlain("guest", "guest")}
	conn, err := amqp1.Dial(t.Context(), "amqp://"+s.fire.Addr("amqp"), login)
	must.Succeed(t, err)
	defer conn.Close()
	session, err := conn.NewSession(t.Context(), nil)
	must.Succeed(t, err)
	sender, err := session.NewSender(t.Context(), "/queues/s", nil)
	must.Succeed(t, err)
	m := amqp1.NewMessage([]byte("amqp10"))
	m.ApplicationProperties = map[string]any{"colour": "red"}
	must.Succeed(t, sender.Send(t.Context(), m, nil))

	equal(t, payloads(s.browse("")), "[0:stomp 1:mqtt 2:amqp10]")
	equal(t, payloads(s.browse("header=colour%3Dred")), "[0:stomp 2:amqp10]")
}

func TestBrowseReportsRetention(t *testing.T) {
	s := newScene(t, startFireMQ(t, t.TempDir()), "s")
	retention(s)
	page := s.browse("offset=3&count=1")
	first := page.Stream.FirstOffset
	equal(t, page.Messages[0].Sequence, first)
	notice := fmt.Sprintf("Retention has removed offsets 3 to %d.", first-1)
	equal(t, page.Stream.Gaps, []api.StreamGap{{FirstOffset: 3, LastOffset: first - 1, Reason: "retention", Description: notice}})
	equal(t, s.browse("offset=first").Stream.Gaps, "[]")
	equal(t, s.browse("offset=7D").Stream.Gaps, "[]")
	r := s.ctl(t, "browse short --offset 3")
	equal(t, []any{r.Code, r.Stderr}, []any{0, notice + "\n"})
}

func TestBrowseReportsDamage(t *testing.T) {
	data := t.TempDir()
	s := newScene(t, startFireMQ(t, data), "s")
	s.send(nil, slices.Collect(slices.Chunk(messages("zero damage-one two damage-three"), 1))...)
	s.env.Close()
	s.fire.Stop(t)
	s.target = startFireMQ(t, data)
	files, err := filepath.Glob(filepath.Join(data, "streams", "*.seg"))
	must.Succeed(t, err)
	content, err := os.ReadFile(files[0])
	must.Succeed(t, err)
	must.Succeed(t, os.WriteFile(files[0], bytes.ReplaceAll(content, []byte("damage"), []byte("DAMAGE")), 0o600))

	for _, start := range []string{"first", "1h"} {
		page := s.browse("offset=" + start)
		equal(t, payloads(page), "[0:zero 2:two]")
		equal(t, page.More, false)
		var gaps []any
		for _, g := range page.Stream.Gaps {
			gaps = append(gaps, g.FirstOffset, g.LastOffset, g.Reason)
		}
		equal(t, gaps, "[1 1 damaged 3 3 damaged]")
	}
	equal(t, s.browse("offset=2&count=1").Stream.Gaps, "[]")
	r := s.ctl(t, "browse s")
	equal(t, r.Code, 1)
	contains(t, r.Stdout, " two")
	contains(t, r.Stderr, "Cannot read offset 1: the data is damaged or lost. Check the disk and run firemq doctor.")
}

func TestBrowseRefusals(t *testing.T) {
	s := newScene(t, startFireMQ(t, ""), "s")
	s.send(nil, messages("secret"))
	s.fire.API.Call(t, "PUT", "/api/queues/%2F/q", `{"durable": true}`)
	for query, want := range map[string]string{
		"s/messages?offset=soon":         "offset must be first, last, next, a number, an age",
		"s/messages?offset=-1":           "offset must be first",
		"s/messages?state=unacked":       "has only stored messages",
		"s/messages?cursor=ready.0.5.5":  "has only stored messages",
		"q/messages?offset=last":         "offset must be a number",
		"q/messages?cursor=stored.0.0.1": "is not a stream",
	} {
		status, response := s.fire.API.Request("GET", "/api/queues/%2F/"+query, nil)
		equal(t, status, http.StatusBadRequest)
		contains(t, response, want)
	}
	contains(t, s.ctl(t, "delete-messages s --all").Stderr, "not supported by stream")

	app := []string{"FIREMQ_USER=app", "FIREMQ_PASS=app"}
	s.fire.API.Call(t, "PUT", "/api/users/app", `{"password": "app", "tags": "management"}`)
	s.fire.API.Call(t, "PUT", "/api/permissions/%2F/app", `{"configure": ".*", "write": ".*", "read": ""}`)
	contains(t, s.ctl(t, "browse s", app...).Stderr, "Access refused")
	s.fire.API.Call(t, "PUT", "/api/permissions/%2F/app", `{"configure": "", "write": "", "read": "^s$"}`)
	contains(t, s.ctl(t, "browse s", app...).Stdout, "secret")
}
