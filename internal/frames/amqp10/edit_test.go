package amqp10

import (
	"bytes"
	"reflect"
	"testing"

	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/must"
)

// A stream keeps the headers that AMQP 1.0 cannot express in an annotation.
func TestEditOfConvertedHeaders(t *testing.T) {
	properties := func(headers map[string]any) *table.Properties {
		return &table.Properties{Has: table.HasHeaders, Headers: must.Get(table.FromMap(headers))(t)}
	}
	versions := []map[string]any{
		{"a": 1},
		{"a": map[string]any{"b": []byte("c")}, "x-a": table.TimeValue(1)},
		{"a": []byte("text"), "x-a": "text", "traceparent": "1"},
		{"CC": []any{"key"}},
	}
	for _, from := range versions {
		original := message.New(message.Attributes{}, nil, nil, Codec{}.Append(nil, properties(from)), 0)
		for _, to := range versions {
			got := must.Get(Codec{}.Decode(Edit(original, properties(to), nil)))(t)
			if !reflect.DeepEqual(got.Headers.Sorted(), properties(to).Headers) {
				t.Errorf("from %v to %v: got %v", from, to, got.Headers)
			}
		}
		original.Release()
	}
}

func TestEditOfEncodedBody(t *testing.T) {
	const value = "\x00\x53\x77\xa1\x03" // an amqp-value section with a string of three bytes
	var m Message
	must.Succeed(t, m.Parse([]byte(value+"old")))
	original := new(Converter).Store(&m, m.Attributes(), nil, nil)
	defer original.Release()
	p := m.Decode(nil)
	if !bytes.Equal(Edit(original, &p, original.Body()), original.Props()) {
		t.Error("the properties changed without an edit")
	}
	for body, want := range map[string]bodyForm{value + "new": bodyEncoded, value + "longer": bodyData} {
		m.loadProperties(Edit(original, &p, []byte(body)))
		if m.form != want {
			t.Errorf("%q has the form %d, want %d", body, m.form, want)
		}
	}
}
