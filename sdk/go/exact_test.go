package fire

import (
	"errors"
	"reflect"
	"strings"
	"testing"

	"github.com/firemq/firemq/frames/table"
)

func TestExactTypes(t *testing.T) {
	url, _ := startServer(t)
	config, err := ParseURL(url)
	must(t, err)
	config.ExactTypes, config.Reconnect.Off = true, true
	exact, err := config.Dial(t.Context())
	must(t, err)
	defer exact.Close()
	plain := dial(t, url)
	_, err = plain.DeclareQueue(t.Context(), "q", QueueOptions{})
	must(t, err)
	want := table.Properties{
		Has:  table.HasType | table.HasHeaders | table.HasDeliveryMode,
		Type: "t", DeliveryMode: 2, Headers: table.Table{{Name: "n", Value: table.Int32Value(7)}},
	}
	for _, c := range []*Client{exact, plain} {
		must(t, exact.Publish(t.Context(), Message{Key: "q", Exact: &want}))
		d, _, err := c.Get(t.Context(), "q", GetOptions{NoAck: true})
		must(t, err)
		got, isExact, err := d.ExactProperties()
		if err != nil || isExact != (c == exact) || reflect.DeepEqual(got, want) != isExact || !table.EqualTables(got.Headers, want.Headers) {
			t.Errorf("exact %t: %+v, error %v", isExact, got, err)
		}
		p, _ := d.Properties()
		if headers, _ := d.Headers(); p.Type != "t" || headers["n"] != int64(7) {
			t.Errorf("exact %t: %+v and %v", isExact, p, headers)
		}
	}
	for i, err := range []error{
		plain.Publish(t.Context(), Message{Exact: &want}),
		exact.Publish(t.Context(), Message{}),
		exact.Publish(t.Context(), Message{Exact: &want, Headers: map[string]any{"a": 1}}),
		exact.Publish(t.Context(), Message{Exact: &table.Properties{Type: strings.Repeat("x", 256)}}),
	} {
		if _, invalid := errors.AsType[*InvalidError](err); !invalid {
			t.Errorf("misuse %d: %v", i, err)
		}
	}
}

func TestExactTypesNeedTheCapability(t *testing.T) {
	c, broker := scripted(t, 0, Config{ExactTypes: true, Reconnect: Reconnect{Off: true}})
	defer c.Close()
	defer broker.c.Close()
	if err := c.Publish(t.Context(), Message{Exact: new(table.Properties)}); !errors.Is(err, errors.ErrUnsupported) {
		t.Error(err)
	}
}
