package catalog

import (
	"reflect"
	"strings"
	"testing"

	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/route"
)

// The records are those of release 0.2.0. A difference is a change of the stored format.
func TestStoredRecords(t *testing.T) {
	args := table.Table{{Name: "n", Value: table.Int32Value(1)}}
	for _, c := range []struct {
		change Change[int]
		record string
	}{
		{
			Change[int]{Op: OpDeclareExchange, VHost: "/", Exchange: &Exchange{Name: "x", Type: "topic", Durable: true, Args: args}},
			`{"op":"exchange.declare","vhost":"/","exchange":{"Name":"x","Type":"topic","Durable":true,"AutoDelete":false,"Internal":false,"Args":null},"args":"AW5JAAAAAQ=="}`,
		},
		{
			Change[int]{Op: OpDeclareQueue, VHost: "/", Queue: &QueueDef{VHost: "/", Name: "q", ID: 7, Args: args, User: "u", Paused: true}},
			`{"op":"queue.declare","vhost":"/","queue":{"VHost":"/","Name":"q","ID":7,"AutoDelete":false,"Args":null,"User":"u","Paused":true},"args":"AW5JAAAAAQ=="}`,
		},
		{
			Change[int]{Op: OpBind, VHost: "/", Binding: &route.Binding{Source: "x", Dest: "q", Args: args}},
			`{"op":"bind","vhost":"/","binding":{"VHost":"","Source":"x","ToExchange":false,"Dest":"q","Key":"","Args":null},"args":"AW5JAAAAAQ=="}`,
		},
		{
			Change[int]{Op: OpPutParameter, VHost: "/", Parameter: &Parameter{Component: "shovel", Name: "s", Value: "{}", Owner: "u"}},
			`{"op":"parameter.put","vhost":"/","parameter":{"component":"shovel","name":"s","value":"{}","owner":"u"}}`,
		},
		{
			Change[int]{Op: OpVHostMeta, VHost: "/", Meta: &VHostMeta{Tracing: true, Protected: true}},
			`{"op":"vhost.meta","vhost":"/","meta":{"tracing":true,"protected_from_deletion":true}}`,
		},
		{
			Change[int]{Op: OpDeletePolicy, VHost: "/", Policy: &PolicyChange{Name: "p", Operator: true}},
			`{"op":"policy.delete","vhost":"/","policy":{"name":"p","operator":true}}`,
		},
	} {
		if got := string(must.Get(c.change.Encode())(t)); got != c.record {
			t.Errorf("got  %s\nwant %s", got, c.record)
		}
		decoded := must.Get(Decode[int]([]byte(c.record)))(t)
		decoded.Args = nil
		if !reflect.DeepEqual(*decoded, c.change) {
			t.Errorf("%s decodes to %+v", c.record, decoded)
		}
		batch := Change[int]{Op: OpBatch, Batch: []*Change[int]{decoded}, Local: 1}
		if got := string(must.Get(batch.Encode())(t)); got != `{"op":"batch","vhost":"","steps":[`+c.record+`]}` {
			t.Errorf("the batch is %s", got)
		}
	}
}

func TestInvalidRecords(t *testing.T) {
	for record, want := range map[string]string{
		`{`:                           "unexpected end",
		`{"op":"bind","args":"/w=="}`: "arguments",
		`{"op":"policy.put"}`:         "without a policy",
		`{"op":"policy.delete"}`:      "without a policy",
		`{"op":"vhost.meta"}`:         "without its content",
		`{"op":"parameter.put"}`:      "without its content",
		`{"op":"topic.extend"}`:       "without its content",

		`{"op":"policy.put","policy":{"name":"p","pattern":"("}}`: "policy 'p'",
	} {
		if _, err := Decode[int]([]byte(record)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", record, err, want)
		}
	}
}

// throughJournal returns c as replay sees it.
func throughJournal(t *testing.T, c Change[int]) *Change[int] {
	return must.Get(Decode[int](must.Get(c.Encode())(t)))(t)
}
