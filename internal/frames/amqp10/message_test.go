package amqp10

import (
	"bytes"
	"reflect"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/frames/amqp"
	"github.com/firemq/firemq/frames/fmq1"
	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/seeded"
)

func encode(sections ...any) (b []byte) {
	for _, s := range sections {
		b = Append(b, s)
	}
	return b
}

// barePart returns the bare message and the footer of an encoded message, in the standard's order.
func barePart(b []byte) (bare []byte) {
	for want := DescProperties; want <= DescFooter; want++ {
		for section, rest := Cut(b); section != nil; section, rest = Cut(rest) {
			if d, _ := section.Described(); d == want {
				bare = append(bare, section...)
			}
		}
	}
	return bare
}

// FuzzMessage checks that any accepted message converts for the other protocols, and keeps its bare
// message byte for byte through storage, dead-lettering and a stream.
func FuzzMessage(f *testing.F) {
	front := encode(
		Composite(DescHeader, true, uint8(9), uint32(5000)), Described{DescDeliveryAnnotations, Map{Symbol("x-hop"), true}},
		Described{DescMessageAnnotations, Map{
			Symbol("x-cc"), List{"a"}, Symbol("x-exchange"), "forged", Symbol(annotationHeaders), []byte("\x01at\x01"),
			Symbol(annotationDeaths), Array{Map{Symbol("queue"), "q", Symbol("ttl"), uint32(1)}},
		}},
		Described{Symbol("amqp:properties:list"), List{uint64(1), []byte("u"), "to", "s", "/queues/a%2F", []byte{255}}},
		Described{DescApplicationProperties, Map{"x-death", "forged", "n", int64(1)}},
	)
	for _, body := range [][]byte{
		nil, unhex("005375 a00161"), unhex("005375 b00000000161"), unhex("00 800000000000000075 a000"),
		unhex("005375 a00161 005375 a000 005375 b0000000026263"), unhex("005377 40"), unhex("005376 45 005376 c0020141"),
		encode(Described{Symbol("amqp:data:binary"), make([]byte, 300)}), encode(Described{DescData, make([]byte, 300)}),
	} {
		footer := encode(Described{DescFooter, Map{Symbol("x-sum"), "1"}})
		for _, b := range [][]byte{body, slices.Concat(front, body, footer), slices.Concat(footer, body, front)} {
			if err := new(Message).Parse(b); err != nil {
				f.Fatalf("%x: %v", b, err)
			}
			f.Add(b)
		}
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		var m Message
		var c Converter
		if m.Parse(b) != nil {
			MinSize(b)
			c.FromEntry(b, "stream", 0).Release()
			return
		}
		if n := MinSize(b[:len(b)/2]); n > uint64(len(b)) {
			t.Fatalf("MinSize is %d for %d bytes", n, len(b))
		}
		stored := c.Store(&m, m.Attributes(), []byte("x"), []byte("k"))
		defer stored.Release()
		p, err := Codec{}.Decode(stored.Props())
		if err != nil {
			t.Fatal(err)
		}
		for _, codec := range []message.Codec{amqp.PropertyCodec{}, fmq1.Codec{}, Codec{}} {
			if _, err := codec.Decode(codec.Append(nil, &p)); err != nil {
				t.Fatalf("%T: %v", codec, err)
			}
		}
		p.Headers.Set(headerDeath, table.ArrayValue(table.TableValue(table.Table{{Name: "queue", Value: table.StringValue("died")}})))
		dead := message.New(stored.Attributes, stored.Exchange(), stored.Key(), Update(stored.Props(), &p, 1), len(stored.Body()))
		defer dead.Release()
		copy(dead.Body(), stored.Body())
		read := c.FromEntry(c.AppendEntry(nil, dead, Codec{}), "stream", 7)
		defer read.Release()
		if got := barePart(c.AppendEntry(nil, read, Codec{})); !bytes.Equal(got, barePart(b)) || string(read.Exchange()) != "x" {
			t.Fatalf("exchange %q, bare message\n%x, want\n%x", read.Exchange(), got, barePart(b))
		}
		if deaths, _ := (Codec{}).Headers(nil, read.Props()).Get(headerDeath); len(deaths.List) != 1 {
			t.Fatalf("x-death is %v", deaths)
		}
	})
}

func TestInvalidMessages(t *testing.T) {
	for name, text := range map[string]string{
		"not a section": "a10161", "unknown section": "005379 40", "truncated": "005375 a005 61",
		"repeated section": "005373 45 005375 a000 005373 45", "interrupted body": "005375 a000 005373 45 005375 a000",
		"two values": "005377 40 005377 40", "mixed body": "005375 a000 005376 45",
		"data that is not binary": "005375 40", "durable that is not boolean": "005370 c00201 43", "odd map": "005374 c10201 40",
	} {
		if new(Message).Parse(unhex(text)) == nil {
			t.Errorf("accepted: %s", name)
		}
	}
}

func TestSectionsInAnyOrder(t *testing.T) {
	sections := []any{
		Composite(DescHeader, true), Described{DescMessageAnnotations, Map{Symbol("x-a"), true}}, Composite(DescProperties, "id"),
		Described{DescApplicationProperties, Map{"a", true}}, Described{DescData, []byte("hello")},
	}
	seeded.Check(t, func(t *rapid.T) {
		m := new(Converter).FromEntry(encode(rapid.Permutation(sections).Draw(t, "sections")...), "stream", -1)
		defer m.Release()
		p, err := Codec{}.Decode(m.Props())
		if err != nil || string(m.Body()) != "hello" || !m.Persistent || p.MessageID != "id" || len(p.Headers) != 2 {
			t.Fatalf("body %q, properties %+v, %v", m.Body(), p, err)
		}
	})
}

func drawValue(t *rapid.T, depth int) table.Value {
	kinds := "tbBsuIilfdDSxTVAF"
	if depth == 2 {
		kinds = kinds[:len(kinds)-2]
	}
	v := table.Value{Kind: table.Kind(rapid.SampledFrom([]byte(kinds)).Draw(t, "kind"))}
	switch v.Kind {
	case table.Array:
		v.List = []table.Value{drawValue(t, depth+1), drawValue(t, depth+1)}
	case table.Nested:
		v.Table = table.Table{{Name: "inner", Value: drawValue(t, depth+1)}}
	case table.Bool:
		v.Num = 1
	default:
		v.Num, v.Str = rapid.Uint64().Draw(t, "number"), string(rapid.SliceOf(rapid.Byte()).Draw(t, "bytes"))
	}
	return v
}

func TestStreamEntriesKeep091Messages(t *testing.T) {
	codec := amqp.PropertyCodec{}
	seeded.Check(t, func(t *rapid.T) {
		text := func() string { return rapid.StringN(-1, -1, 255).Draw(t, "text") }
		p := table.Properties{
			Has:         table.Present(rapid.Uint16().Draw(t, "flags")) | table.HasDeliveryMode | table.HasHeaders,
			ContentType: text(), ContentEncoding: text(), CorrelationID: text(), ReplyTo: text(), MessageID: text(), Type: text(),
			UserID: text(), AppID: text(), ClusterID: text(), DeliveryMode: 2, Priority: 3, Expiration: "60000", Timestamp: 1700000000,
		}
		for _, name := range []string{"a", "b", "x-a", "x-routing-key", "\xff"} {
			p.Headers = append(p.Headers, table.Field{Name: name, Value: drawValue(t, 0)})
		}
		in := message.New(message.Attributes{Encoding: message.AMQP, Persistent: true, HasHeaders: true}, nil, []byte("k"), codec.Append(nil, &p), 0)
		defer in.Release()
		var c Converter
		out := c.FromEntry(c.AppendEntry(nil, in, codec), "stream", -1)
		defer out.Release()
		want, _ := codec.Decode(in.Props())
		got, err := Codec{}.Decode(out.Props())
		if got.Headers = got.Headers.Sorted(); err != nil || !reflect.DeepEqual(got, want) || string(out.Key()) != "k" {
			t.Fatalf("key %q, %v\n got %+v\nwant %+v", out.Key(), err, got, want)
		}
	})
}
