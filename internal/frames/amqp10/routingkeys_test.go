package amqp10

import (
	"math"
	"slices"
	"testing"

	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/must"
)

// routingKeys returns the keys that would route the message as a dead letter.
func routingKeys(m *Message) (keys []string) {
	cc, _ := m.AppendHeaders(nil).Get(headerCC)
	for _, key := range cc.List {
		if key.Kind == table.String {
			keys = append(keys, key.Str)
		}
	}
	return keys
}

// deadLetter returns the message after its death in a queue with or without a dead-letter routing key.
func deadLetter(m Message, replaceKeys bool) *Message {
	p := m.Decode(nil)
	p.Headers.Set("x-last-death-queue", table.StringValue("work"))
	if replaceKeys {
		p.Headers = slices.DeleteFunc(p.Headers, func(f table.Field) bool { return f.Name == headerCC })
	}
	m.Update(&p, 1)
	return &m
}

// The broker checks a message's keys against the ACLs when it is published, so no key may appear later.
func FuzzRoutingKeysOfDeadLetters(f *testing.F) {
	hidden := table.Value{Kind: table.Bytes, Str: "hidden"}
	notANumber := table.Value{Kind: table.Float64, Num: math.Float64bits(math.NaN())}
	originals := table.Append(nil, table.Table{{Name: headerCC, Value: table.ArrayValue(hidden, notANumber)}})
	for _, annotations := range []Map{
		{},
		{Symbol(AnnotationCC), List{"annotated"}},
		{Symbol(annotationHeaders), originals},
		{Symbol(AnnotationCC), List{"annotated"}, Symbol(annotationHeaders), originals},
	} {
		for _, application := range []Map{{}, {headerCC, List{"property"}}, {headerCC, "text"}} {
			f.Add(encode(Described{DescMessageAnnotations, annotations}, Described{DescApplicationProperties, application}))
		}
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		var m Message
		if m.Parse(b) != nil {
			return
		}
		if got, want := routingKeys(deadLetter(m, false)), routingKeys(&m); !slices.Equal(got, want) {
			t.Errorf("the dead letter has the keys %q, want %q", got, want)
		}
		if left := routingKeys(deadLetter(m, true)); len(left) > 0 {
			t.Errorf("a dead-letter routing key has left the keys %q", left)
		}
	})
}

func TestDeadLetterKeepsAPropertyCCWithoutKeys(t *testing.T) {
	const address = "sales@example.com"
	var m Message
	must.Succeed(t, m.Parse(encode(Described{DescApplicationProperties, Map{headerCC, address}})))
	dead := deadLetter(m, true)
	if cc, _ := dead.AppendHeaders(nil).Get(headerCC); cc.Str != address || dead.Annotation(AnnotationCC) != nil {
		t.Errorf("CC is %v, and the annotations are %q", cc, dead.Annotations)
	}
}
