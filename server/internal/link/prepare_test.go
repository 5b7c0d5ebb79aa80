package link

import (
	"bytes"
	"fmt"
	"os"
	"testing"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/frames/amqp"
	"github.com/firemq/firemq/frames/table"
	wire "github.com/firemq/firemq/internal/frames/amqp10"
	"github.com/firemq/firemq/internal/leak"
	"github.com/firemq/firemq/internal/linkdef"
	"github.com/firemq/firemq/route"
	"github.com/firemq/firemq/server/internal/link/client"
)

func TestMain(m *testing.M) { os.Exit(leak.Main(m.Run)) }

func newShovel(t testing.TB, keys string) *shovel {
	config, err := linkdef.ParseShovel([]byte(`{"src-uri": "amqp://a", "dest-uri": "amqp://b", ` + keys + "}"))
	if err != nil {
		t.Fatal(err)
	}
	return &shovel{config: config}
}

func newExchangeLink() *federatedExchange {
	f := &federation{federationDefinition: federationDefinition{object: broker.Federated{Name: "x"}}, w: new(worker)}
	f.connected(linkdef.LocalURI("up"))
	return &federatedExchange{federation: f, limit: route.HopLimit{MaxHops: 2, ClusterName: "here", VHost: "/"}}
}

func encode(p table.Properties) []byte { return amqp.PropertyCodec{}.Append(nil, &p) }

func TestShovelKeepsPropertiesByteForByte(t *testing.T) {
	unusual := table.Table{{Name: "z", Value: table.Value{Kind: table.Long, Num: 1}}, text("a", "\xff"), text("a", "twice")}
	for _, props := range [][]byte{
		encode(table.Properties{Has: table.AllPresent, Headers: unusual, ClusterID: "c"}),
		encode(table.Properties{Has: table.HasHeaders}),
		{0xff, 0xff, 1}, // malformed
	} {
		m := &client.Message{Props: bytes.Clone(props)}
		newShovel(t, `"src-queue": "a", "dest-queue": "b"`).prepare(m)
		if !bytes.Equal(m.Props, props) || string(m.Key) != "b" {
			t.Errorf("got %q to %s, want %q", m.Props, m.Key, props)
		}
	}
}

func TestShovelKeepsTheBareAMQP10Message(t *testing.T) {
	const char, decimal32 = "\x73\x00\x00\x00A", "\x74\x01\x02\x03\x04"
	bare := wire.Append(nil, wire.Described{Descriptor: wire.DescApplicationProperties, Value: wire.Map{
		"c", wire.Value(char), "d", wire.Value(decimal32), "s", wire.Symbol("symbol"),
	}})
	bare = wire.Append(bare, wire.Described{Descriptor: wire.DescValue, Value: wire.Symbol("body")})
	s := newShovel(t, `"src-protocol": "amqp10", "src-address": "a", "dest-protocol": "amqp10", "dest-address": "b"`)
	for _, sections := range [][]byte{bare, []byte("not sections")} {
		m := &client.Message{Body: bytes.Clone(sections)}
		s.prepare(m)
		if !bytes.HasSuffix(m.Body, sections) {
			t.Errorf("got %q, want the suffix %q", m.Body, sections)
		}
	}
}

// An upstream without the federation plugin has a plain fanout exchange, which prevents no loops.
func TestLinkAppliesTheHopLimit(t *testing.T) {
	hop := func(cluster string) table.Value {
		return table.TableValue(table.Table{text("cluster-name", cluster), text("vhost", "/")})
	}
	for _, c := range []struct {
		path table.Value
		want string
	}{
		{table.ArrayValue(hop("a")), "false 2 false"},
		{table.ArrayValue(hop("here")), "true 2 false"},
		{table.ArrayValue(hop("a"), hop("b")), "true 3 false"},
		{table.ArrayValue(table.IntValue(1)), "false 2 false"},
		{table.StringValue("set by a client"), "false 1 true"},
	} {
		m := &client.Message{Props: encode(table.Properties{Has: table.HasHeaders, Headers: table.Table{{Name: route.ReceivedFrom, Value: c.path}}})}
		newExchangeLink().prepare(m)
		headers := amqp.PropertyCodec{}.Headers(nil, m.Props)
		path, _ := headers.Get(route.ReceivedFrom)
		_, invalid := headers.Get("x-invalid-headers")
		if got := fmt.Sprint(m.Dropped, len(path.List), invalid); got != c.want {
			t.Errorf("%v: got %s, want %s", c.path, got, c.want)
		}
	}
}

func BenchmarkPrepare(b *testing.B) {
	props := encode(table.Properties{Has: table.HasHeaders | table.HasMessageID, Headers: table.Table{text("k", "v")}, MessageID: "m"})
	for name, r := range map[string]role{
		"shovel":   newShovel(b, `"src-queue": "a", "dest-queue": "b"`),
		"AMQP 1.0": newShovel(b, `"src-queue": "a", "dest-protocol": "amqp10", "dest-address": "b"`),
		"exchange": newExchangeLink(),
	} {
		b.Run(name, func(b *testing.B) {
			m := new(client.Message)
			for b.Loop() {
				m.Props = append(m.Props[:0], props...)
				m.Body = append(m.Body[:0], "body"...)
				r.prepare(m)
			}
		})
	}
}
