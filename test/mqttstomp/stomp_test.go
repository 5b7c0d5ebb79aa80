package mqttstomp

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"strconv"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/must"
)

// session is a STOMP client. Its methods write "|" for the end of a line.
type session struct {
	t testing.TB
	net.Conn
	in   *bufio.Reader
	last string
}

func (b *target) socket(t testing.TB) *session {
	conn := dial(t, b.stomp)
	return &session{t: t, Conn: conn, in: bufio.NewReaderSize(conn, 64<<10)}
}

func (b *target) session(t testing.TB, headers string) *session {
	t.Helper()
	return b.socket(t).send(strings.ReplaceAll("CONNECT|"+headers+"|accept-version:1.2", "||", "|"), "").expect("CONNECTED")
}

func (s *session) send(head, body string) *session {
	_, err := io.WriteString(s, strings.ReplaceAll(head, "|", "\n")+"\n\n"+body+"\x00")
	must.Succeed(s.t, err)
	return s
}

func (s *session) call(head, body string) *session {
	s.t.Helper()
	return s.send(head+"|receipt:r", body).expect("RECEIPT|receipt-id:r")
}

// expect reads a frame for each argument, which lists some of its lines.
func (s *session) expect(frames ...string) *session {
	s.t.Helper()
	for _, want := range frames {
		for s.last = "\n"; ; {
			part, err := s.in.ReadString(0)
			must.Succeed(s.t, err)
			s.last += part
			_, body, _ := strings.Cut(strings.TrimLeft(s.last, "\n"), "\n\n")
			if length, _ := strconv.Atoi(s.header("content-length")); len(body) > length {
				break
			}
		}
		for line := range strings.SplitSeq(want, "|") {
			contains(s.t, strings.TrimSuffix(s.last, "\x00")+"\n", "\n"+line+"\n")
		}
	}
	return s
}

func (s *session) header(name string) string {
	_, rest, _ := strings.Cut(s.last, "\n"+name+":")
	value, _, _ := strings.Cut(rest, "\n")
	return value
}

func (s *session) fill(destination string, bodies ...string) *session {
	s.t.Helper()
	for _, body := range bodies {
		s.call("SEND|persistent:true|destination:"+destination, body)
	}
	return s
}

func TestSTOMP(t *testing.T) {
	t.Parallel()
	runScenarios(t, fireMQ(t), stompScenarios)
}

var stompScenarios = []scenario{
	{"destinations", "", func(t *testing.T, b *target) {
		pub := b.session(t, "")
		for _, c := range [][3]string{
			{"/queue/a%2Fb", "/amq/queue/a%2Fb", "/queue/a%2Fb"},
			{"/topic/d.*", "/exchange/amq.topic/d.1", "/topic/d.1"},
			{"/exchange/amq.direct/k", "/exchange/amq.direct/k", "/exchange/amq.direct/k"},
			{"/exchange/amq.fanout", "/exchange/amq.fanout", "/exchange/amq.fanout"},
		} {
			sub := b.session(t, "").call("SUBSCRIBE|id:s|destination:"+c[0], "")
			pub.fill(c[1], "x")
			sub.expect("MESSAGE|subscription:s|redelivered:false|persistent:true|x|destination:" + c[2])
		}
	}},
	{"headers and bodies", "", func(t *testing.T, b *target) {
		tap, s := b.tap(t, "h"), b.session(t, "").call("SUBSCRIBE|id:s|destination:/topic/h", "")
		const headers = `content-type:a/b|content-encoding:e|correlation-id:c|amqp-message-id:m|type:t|app-id:a|user-id:guest|` +
			`priority:3|timestamp:9|expiration:90000|k\c: a\n\\\r|content-length:3`
		s.send("SEND\r|destination:/topic/h\r|"+headers+"|type:second", "a\x00b").expect(headers + "|a\x00b")
		d := must.Receive(t, tap)
		equal(t, fmt.Sprintln(d.ContentType, d.ContentEncoding, d.CorrelationId, d.MessageId, d.Type, d.AppId, d.UserId, d.Priority, d.Timestamp.Unix(), d.Expiration, d.Headers["k:"]),
			"a/b e c m t a guest 3 9 90000  a\n\\\r\n")
		large := strings.Repeat("0123456789", 300_000)
		s.send("SEND|destination:/topic/h", large).expect(large)
		must.Receive(t, tap)
	}},
	{"typed and reserved headers", "RabbitMQ drops some and forwards receipts", func(t *testing.T, b *target) {
		s := b.session(t, "").call("SUBSCRIBE|id:s|destination:/topic/typed", "")
		must.Succeed(t, b.channel(t).Publish("amq.topic", "typed", false, false, amqp.Publishing{Headers: amqp.Table{
			"b": true, "f": 1.5, "n": int8(-1), "content-length": 9, "subscription": "forged", "nul": "\x00",
		}}))
		equal(t, strings.Contains(s.expect("b:true|f:1.5|n:-1|content-length:0").last, "forged"), false)
		b.session(t, "").fill("/topic/typed", "")
		equal(t, s.expect("MESSAGE").header("receipt"), "")
	}},
	{"cumulative acks", "RabbitMQ also acks other subscriptions", func(t *testing.T, b *target) {
		s := b.session(t, "").fill("/queue/other", "o").fill("/queue/sum", "1", "2", "3")
		s.send("SUBSCRIBE|id:o|destination:/queue/other|ack:client", "").expect("o")
		s.send("SUBSCRIBE|id:s|destination:/queue/sum|ack:client|prefetch-count:2", "").expect("1", "2")
		s.send("ACK|id:"+s.header("ack"), "").expect("3").call("DISCONNECT", "")
		s = b.session(t, "").send("SUBSCRIBE|id:o|destination:/queue/other", "").expect("o|redelivered:true")
		s.send("SUBSCRIBE|id:s|destination:/queue/sum", "").expect("3")
	}},
	{"ack modes in each version", "", func(t *testing.T, b *target) {
		for version, names := range map[string][2]string{"1.0": {"message-id", "message-id"}, "1.1": {"message-id", "message-id"}, "1.2": {"id", "ack"}} {
			queue := "/queue/ack" + version
			s := b.session(t, "accept-version:"+version)
			equal(t, s.header("version"), version)
			settle := func(command string) *session {
				return s.send(command+"|subscription:s|"+names[0]+":"+s.header(names[1]), "")
			}
			s.fill(queue, "1", "2", "3", "4").send("SUBSCRIBE|id:s|ack:client-individual|prefetch-count:2|destination:"+queue, "").expect("1", "2")
			settle("NACK").expect("2|redelivered:true")
			settle("NACK|requeue:false").expect("3")
			settle("ACK").expect("4").call("DISCONNECT", "")
			s = b.session(t, "accept-version:"+version).send("SUBSCRIBE|id:s|ack:client|prefetch-count:2|destination:"+queue, "").expect("1", "4")
			b.session(t, "").fill(queue, "5", "6")
			settle("ACK").expect("5", "6")
		}
	}},
	{"transactions", "", func(t *testing.T, b *target) {
		s := b.session(t, "").fill("/queue/tx", "first").send("SUBSCRIBE|id:s|destination:/queue/tx|ack:client|prefetch-count:1", "").expect("first")
		for _, name := range []string{"ABORT", "COMMIT"} {
			in := "|transaction:" + name
			s.send("BEGIN"+in, "").send("ACK|id:"+s.header("ack")+in, "").send("SEND|destination:/queue/tx"+in, name)
		}
		s.call("ABORT|transaction:ABORT", "").send("COMMIT|transaction:COMMIT", "").expect("MESSAGE|COMMIT")
	}},
	{"a failed commit publishes nothing", "RabbitMQ replays frame by frame", func(t *testing.T, b *target) {
		b.session(t, "").send("BEGIN|transaction:t", "").send("SEND|transaction:t|destination:/queue/atomic", "partial").
			send("SEND|transaction:t|destination:/exchange/missing", "").send("COMMIT|transaction:t|receipt:c", "").expect("ERROR|receipt-id:c")
		b.session(t, "").fill("/queue/atomic", "only").send("SUBSCRIBE|id:s|destination:/queue/atomic", "").expect("only")
	}},
	{"durable subscriptions", "", func(t *testing.T, b *target) {
		const headers = "|id:mine|destination:/topic/news|durable:true|auto-delete:false"
		b.session(t, "").call("SUBSCRIBE"+headers, "").call("UNSUBSCRIBE|id:mine", "").fill("/topic/news", "1").call("DISCONNECT", "")
		_, err := b.channel(t).QueueDeclarePassive("stomp-subscription-Uyz8gDisTUvA8acUY61Q5w", true, false, false, false, nil)
		must.Succeed(t, err)
		s := b.session(t, "").send("SUBSCRIBE"+headers, "").expect("1").call("UNSUBSCRIBE"+headers, "").fill("/topic/news", "2")
		s.call("SUBSCRIBE"+headers, "").send("SEND|destination:/topic/news", "3").expect("3")
	}},
	{"queue arguments", "", func(t *testing.T, b *target) {
		b.session(t, "").call("SUBSCRIBE|id:s|destination:/topic/last|durable:true|auto-delete:false|x-queue-name:last|x-max-length:1", "").
			call("UNSUBSCRIBE|id:s", "").fill("/topic/last", "1", "2").send("SUBSCRIBE|id:s|destination:/amq/queue/last", "").expect("2")
	}},
	{"temporary reply queues", "", func(t *testing.T, b *target) {
		client := b.session(t, "").call("SEND|destination:/queue/rpc|reply-to:/temp-queue/t", "ping")
		server := b.session(t, "").send("SUBSCRIBE|id:s|destination:/queue/rpc", "").expect("ping")
		contains(t, server.header("reply-to"), "/reply-queue/amq.gen-")
		server.send("SEND|destination:"+server.header("reply-to"), "pong")
		client.expect("pong|subscription:/temp-queue/t")
	}},
	{"stream offsets", "", func(t *testing.T, b *target) {
		b.session(t, "").fill("/queue/log|x-queue-type:stream", "a", "b", "c")
		for offset, want := range map[string]string{"first": "a|x-stream-offset:0", "offset=2": "c|x-stream-offset:2", "timestamp=1": "a"} {
			b.session(t, "").send("SUBSCRIBE|id:s|destination:/amq/queue/log|ack:client|prefetch-count:1|x-stream-offset:"+offset, "").expect(want)
		}
	}},
	{"NUL between frames", "", func(t *testing.T, b *target) {
		b.session(t, "").call("\x00SUBSCRIBE|id:s|destination:/queue/nul", "").send("|\x00|SEND|destination:/queue/nul", "x").expect("x")
	}},
	{"content-length in an ACK", "", func(t *testing.T, b *target) {
		s := b.session(t, "").fill("/queue/echo", "one", "two").send("SUBSCRIBE|id:s|destination:/queue/echo|ack:client|prefetch-count:1", "").expect("one")
		s.send("ACK|content-length:3|id:"+s.header("ack"), "").expect("two")
	}},
	{"spaces after the colon", "", func(t *testing.T, b *target) {
		s := b.socket(t).send("CONNECT|login: guest|passcode: guest", "").expect("CONNECTED").call("SUBSCRIBE|destination: /queue/padded", "")
		s.send("SEND|destination: /queue/padded|k:  v ", "").expect("k:v ")
		b.socket(t).send("CONNECT|accept-version:1.0,1.1|login:guest|passcode: guest", "").expect("ERROR")
	}},
	{"receipts in a transaction", "", func(t *testing.T, b *target) {
		s := b.session(t, "")
		for _, name := range []string{"aborted", "committed"} {
			s.send("BEGIN|transaction:"+name, "").send("SEND|destination:/queue/receipts|transaction:"+name+"|receipt:"+name, "")
		}
		s.call("ABORT|transaction:aborted", "").send("COMMIT|transaction:committed", "").expect("RECEIPT|receipt-id:committed")
	}},
	{"a deleted queue ends only its subscription", "", func(t *testing.T, b *target) {
		s := b.session(t, "").call("SUBSCRIBE|id:1|destination:/queue/deleted", "").call("SUBSCRIBE|id:2|destination:/queue/kept", "")
		_, err := b.channel(t).QueueDelete("deleted", false, false, false)
		must.Succeed(t, err)
		s.expect("ERROR|message:Server cancelled subscription|subscription:1")
		s.send("UNSUBSCRIBE|id:1", "").expect("ERROR|message:No subscription found")
		s.send("SEND|destination:/queue/kept", "").expect("MESSAGE|subscription:2")
		s.call("SUBSCRIBE|id:1|destination:/queue/new", "").send("SEND|destination:/queue/new", "").expect("MESSAGE|subscription:1")
	}},
	{"message IDs", "", func(t *testing.T, b *target) {
		s := b.session(t, "")
		session := s.header("session")
		s.fill("/queue/ids", "x").send("SUBSCRIBE|id:s|destination:/queue/ids|ack:client", "").expect("x")
		contains(t, s.header("message-id"), "T_s@@"+session+"@@")
		s.call("ACK|id:"+s.header("ack"), "")
	}},
	{"heartbeats", "", func(t *testing.T, b *target) {
		s := b.session(t, "heart-beat:500,1000")
		equal(t, s.header("heart-beat"), "1000,1000")
		rest, _ := io.ReadAll(s.in)
		if len(rest) < 2 || len(rest) > 30 {
			t.Errorf("got %q before the timeout", rest)
		}
	}},
	{"errors", "", func(t *testing.T, b *target) {
		for frame, want := range map[string]string{
			"WRONG": "Bad command", "SEND": "Missing destination", "SEND|destination:/other/x": "Unknown destination",
			"SEND|destination:/topic/a/b": "Invalid destination", "SEND|destination:/queue/e|message-id:1": "Invalid header",
			"COMMIT|transaction:x": "Bad transaction", "ACK|id:1": "Invalid header", "UNSUBSCRIBE|id:x": "No subscription found",
			"SUBSCRIBE|id:1|destination:/queue/e": "Duplicated subscription identifier", "SUBSCRIBE|id:2|destination:/amq/queue/none": "not_found",
		} {
			b.session(t, "").call("SUBSCRIBE|id:1|destination:/queue/e", "").send(frame, "").expect("ERROR|message:" + want)
		}
		contains(t, b.session(t, "").send("SEND|destination:/exchange/none", "").expect("ERROR").last, "\n\nNOT_FOUND - ")
		b.socket(t).send("CONNECT|login:x|passcode:y", "").expect("message:Bad CONNECT")
		b.socket(t).send("CONNECT|accept-version:2.0", "").expect("message:Version mismatch")
	}},
}

func TestSTOMPReplyQueueIsReplaced(t *testing.T) {
	t.Parallel()
	b := fireMQ(t)
	s := b.session(t, "").call("SUBSCRIBE|id:s|destination:/queue/rpc", "")
	request := func() string {
		return s.send("SEND|destination:/queue/rpc|reply-to:/temp-queue/t", "").expect("subscription:s").header("reply-to")
	}
	name := strings.TrimPrefix(request(), "/reply-queue/")
	s.send("UNSUBSCRIBE|id:x|destination:/topic/x|durable:true|x-queue-name:"+name, "").expect("ERROR|subscription:/temp-queue/t")
	s.send("SEND|destination:"+request(), "pong").expect("pong|subscription:/temp-queue/t")
}

func TestSTOMPWarnsOfDroppedArguments(t *testing.T) {
	t.Parallel()
	b := fireMQ(t)
	const headers = "|x-queue-type:quorum|x-dead-letter-strategy:at-least-once|x-custom:1"
	for queue, frame := range map[string]string{"sent": "SEND", "subscribed": "SUBSCRIBE|id:s"} {
		b.session(t, "").call(frame+"|destination:/queue/"+queue+headers, "")
		b.process.AwaitLog(t, `STOMP cannot set.*`+queue+`.*\["?x-dead-letter-strategy"?\]`)
		// The redeclaration would fail if the queue had the argument.
		b.session(t, "").call(frame+"|destination:/queue/"+queue+"|x-queue-type:quorum", "")
	}
}

func TestInvalidSTOMPFrames(t *testing.T) {
	t.Parallel()
	b := fireMQ(t, "--max-message-size", "100KiB")
	const send = "SEND\ndestination:/queue/q\n"
	for frame, want := range map[string]string{
		send + "content-length:999999999999\n\n":   "Frame too large",
		send + "\n" + strings.Repeat("x", 110_000): "Frame too large",
		send + strings.Repeat("x", 70_000):         "Frame too large",
		send + strings.Repeat("a:b\n", 300):        "Frame too large",
		send + "content-length:-1\n":               "Invalid header",
		send + "content-length:1\n\nab\x00":        "Bad frame",
		send + "\x00":                              "Bad frame",
		send + "a:\\t\n\n\x00":                     "Invalid header",
		send + "priority:256\n\n\x00":              "Invalid header",
		send + "expiration:soon\n\n\x00":           "precondition_failed",
		send + "user-id:other\n\n\x00":             "precondition_failed",
		"SEND\ndestination:/queue/full\nx-max-length:0\nx-overflow:reject-publish\nreceipt:2\n\n\x00": "resource_error",
	} {
		response := exchange(t, b.stomp, "CONNECT\naccept-version:1.2\n\n\x00"+send+"persistent:true\nreceipt:1\n\n\x00"+frame)
		contains(t, response, "RECEIPT\nreceipt-id:1\n\n\x00\nERROR\nmessage:"+want)
	}
	b.await(t, "/api/queues/%2F/q", `"messages":12,`)
}
