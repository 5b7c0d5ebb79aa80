package main

import (
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/tier"
)

func TestPubReadsWhatSubWrites(t *testing.T) {
	fireURL, amqpURL, c := startBroker(t)
	declare(t, c, "source", "copy")
	conn := must.Get(amqp091.Dial(amqpURL))(t)
	defer conn.Close()
	ch := must.Get(conn.Channel())(t)
	must.Succeed(t, ch.Confirm(false))
	when := time.Unix(1700000000, 0)
	originals := []amqp091.Publishing{{DeliveryMode: amqp091.Transient}, {
		Body: []byte{0xff, 0}, ContentType: "a/b", ContentEncoding: "c", CorrelationId: "\xfe\x01", ReplyTo: "e", Expiration: "6000000",
		MessageId: "f", Timestamp: when, Type: "g", UserId: "guest", AppId: "h", Priority: 7, DeliveryMode: amqp091.Persistent,
		Headers: amqp091.Table{
			"numbers": []any{int8(-1), byte(255), int16(-2), uint16(2), int32(3), uint32(4), int64(1<<63 - 1), float32(0.1), 2.0},
			"x-death": []any{amqp091.Table{"time": when, "count": int64(1)}},
			"price":   amqp091.Decimal{Scale: 2, Value: 150}, "bytes": []byte("abc"), "latin": "\xe9", "nil": nil, "yes": true,
		},
	}}
	for _, m := range originals {
		must.Get(ch.PublishWithDeferredConfirm("", "source", false, false, m))(t).Wait()
	}
	file := filepath.Join(t.TempDir(), "messages.jsonl")
	must.Succeed(t, os.WriteFile(file, []byte(command(t, fireURL, "", "sub", "source", "--peek", "--json")), 0o600))
	take := func(queue string) (list []amqp091.Delivery) {
		for range originals {
			d, _, err := ch.Get(queue, true)
			must.Succeed(t, err)
			d.DeliveryTag, d.RoutingKey = 0, ""
			list = append(list, d)
		}
		return list
	}
	want := take("source")
	for _, url := range []string{fireURL, amqpURL} {
		command(t, url, "", "pub", "--json", "--file", file)
		command(t, url, "", "pub", "--json", "--file", file, "--queue", "copy")
		for _, queue := range []string{"source", "copy"} {
			if got := take(queue); !reflect.DeepEqual(got, want) {
				t.Errorf("%s, queue %s:\n got %+v\nwant %+v", url, queue, got, want)
			}
		}
	}
}

func TestPubJSONChecksEverythingFirst(t *testing.T) {
	url, _, c := startBroker(t)
	declare(t, c, "q")
	const valid = `{"routing_key":"q","body":"a"}` + "\n"
	for mistake, want := range map[string]string{
		`{"body":a}`:   "invalid JSON",
		`{"body":"a"}`: "no exchange or routing_key",
		`{"routing_key":"q","body":"","properties":{"user_id":"other"}}`:                   "--user-id remove",
		`{"routing_key":"q","body":"","headers":{"CC":"q"}}`:                               "must be an array",
		`{"routing_key":"q","body":"","headers":{"h":"` + strings.Repeat("x", 2e5) + `"}}`: "headers exceed",
	} {
		got := runWith(t.Context(), nil, valid+mistake, "pub", "--json", "--url", url)
		if got.status != 1 || !strings.Contains(got.err, "line 2: ") || !strings.Contains(got.err, want) {
			t.Errorf("%.60s: status %d, %s", mistake, got.status, got.err)
		}
	}
	for _, args := range []string{"--json file", "--json -q q body", "--json --count 2", "--json --user-id me", "-q q body --user-id keep"} {
		if got := runWith(t.Context(), nil, valid, strings.Fields("pub --url "+url+" "+args)...); got.status != 2 {
			t.Errorf("%s: status %d, %s", args, got.status, got.err)
		}
	}
	if got := runWith(t.Context(), nil, "", "sub", "q", "--peek", "--url", url); !strings.Contains(got.err, "is empty") {
		t.Errorf("published: %s", got.out)
	}
}

func TestPubJSONUsesTheSizeLimitOfAnAMQPBroker(t *testing.T) {
	tier.System(t)
	_, url, c := startBroker(t)
	declare(t, c, "q")
	for size, want := range map[int]string{
		17 << 20:    "2 messages confirmed",
		128<<20 + 1: "line 2: the message exceeds 134217728 bytes; shorten it, or raise the broker's --max-message-size; nothing was published",
	} {
		file := `{"body":"a"}` + "\n" + `{"body":"` + strings.Repeat("x", size) + `"}`
		got := runWith(t.Context(), nil, file, "pub", "--json", "--queue", "q", "--url", url)
		if !strings.Contains(got.out+got.err, want) {
			t.Errorf("%d bytes: status %d, %s%s", size, got.status, got.out, got.err)
		}
	}
}

func TestPubJSONAppliesItsFlags(t *testing.T) {
	url, _, c := startBroker(t)
	declare(t, c, "q")
	in := `{"body":"a","exchange":"x","transient":true,"properties":{"user_id":"other"},"headers":{"CC":["r"],"k":1}}`
	got := runWith(t.Context(), nil, in, strings.Fields("pub --json -q q --user-id remove -H k=v --priority 3 --content-type a/b --persistent --url "+url)...)
	if got.status != 0 || !strings.Contains(got.err, "CC and BCC are omitted") {
		t.Fatal(got)
	}
	want := `{"body":"a","exchange":"","routing_key":"q","redelivered":false,"properties":{"content_type":"a/b","priority":3},"headers":{"k":"v"}}` + "\n"
	if got := command(t, url, "", "sub", "q", "--peek", "--json"); got != want {
		t.Error(got)
	}
	got = runWith(t.Context(), nil, in, "pub", "--json", "-q", "q", "--user-id", "keep", "--url", url)
	if got.status != 1 || !strings.Contains(got.err, "authenticated user was 'guest'") {
		t.Error("another user's ID:", got)
	}
}

func TestPubJSONListsTheUnconfirmedLines(t *testing.T) {
	fireURL, amqpURL, c := startBroker(t)
	declare(t, c, "q")
	var in string
	for _, queue := range []string{"q", "q", "missing", "missing"} {
		in += fmt.Sprintf("{\"routing_key\":%q,\"body\":\"\"}\n", queue)
	}
	for _, url := range []string{fireURL, amqpURL} {
		got := runWith(t.Context(), nil, in, "pub", "--json", "--url", url)
		if got.status != 1 || !strings.Contains(got.err, "line 3: ") || !strings.Contains(got.err, "confirmed: 2 of 4 messages; unconfirmed lines: 3-4") {
			t.Errorf("%s: %+v", url, got)
		}
		command(t, url, in, "pub", "--json", "--mandatory=false")
	}
}
