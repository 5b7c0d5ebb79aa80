package rabbitconf

import (
	"fmt"
	"reflect"
	"strings"
	"testing"

	"github.com/firemq/firemq/frames/amqp"
	"github.com/firemq/firemq/frames/table"
)

const (
	currentShovel = `{s, [
		{source, [{uris, ["amqp://u:hunter2@a/v"]}, {queue, <<>>}, {prefetch_count, 7}, {delete_after, 'queue-length'},
			{declarations, [{'exchange.declare', [{exchange, <<"x">>}, durable]},
				{'queue.declare', [{arguments, [{<<"n">>, short, -2}, {<<"l">>, array, [{bool, true}]}]}]}]}]},
		{destination, [{protocol, local}, {uris, ["amqp://b"]}, {dest_exchange, <<>>}, {dest_routing_key, <<"k_1">>}]},
		{reconnect_delay, 2.5}]}`
	legacyShovel = `{s, [{sources, [{broker, "amqp://u:hunter2@a"}]}, {destinations, [{brokers, ["amqp://", "amqp://b"]}]},
		{queue, <<"q">>}, {publish_fields, [{exchange, <<"x">>}]}, {publish_properties, [{delivery_mode, 2}]}]}`
	amqp10Shovel = `{s, [{source, [{protocol, amqp10}, {uris, ["amqp://a"]}, {source_address, <<"/queues/a">>}]},
		{destination, [{protocol, amqp10}, {uris, ["amqp://b"]}, {target_address, <<"/queues/b">>}, {properties, []}]},
		{ack_mode, on_confirm}]}`
)

// loadShovels reads an advanced.config with these shovels. plugins is a comma-separated list.
func loadShovels(shovels, plugins, ignore string) Result {
	l := testLoader()
	l.Env = func(name string) string { return map[string]string{"RABBITMQ_ENABLED_PLUGINS": plugins}[name] }
	l.Own = func(flag string) (string, bool) { return map[string]string{Ignore: ignore}[flag], flag == Ignore }
	l.readPlugins()
	parameters, err := parseErlang("f", "[{rabbitmq_shovel, [{shovels, ["+shovels+"]}]}].")
	l.check(err)
	l.replace(parameters)
	l.translate()
	return l.Result
}

func TestShovelFormats(t *testing.T) {
	for text, want := range map[string]string{
		currentShovel: `{false 7 2.5s 0s} -2 amqp://a/v amqp091 "" -> local "" "k_1" 0 []`,
		legacyShovel:  `{true 1000 5s 0s} -1 amqp://a amqp091 "q" -> amqp091 "x" nil 1 []`,
		amqp10Shovel: `{true 1000 5s 0s} -1 amqp://a amqp10 "/queues/a" -> amqp10/queues/b nil nil 0 ` +
			`[f:1: shovel.shovels.s: destination.properties is ignored: it has no effect in this place or with this protocol]`,
	} {
		r := loadShovels(text, "", "")
		if r.Errors != nil {
			t.Fatal(r.Errors)
		}
		quote := func(s *string) string {
			if s == nil {
				return "nil"
			}
			return fmt.Sprintf("%q", *s)
		}
		s := r.Shovels["s"]
		got := fmt.Sprintf("%v %d %s %s %q -> %s %s %s %d %v", s.Flow, s.DeleteAfter, s.Source.URIs[0], s.Source.Protocol,
			s.Source.Queue+s.Source.Address, s.Dest.Protocol+s.Dest.Address, quote(s.Dest.Exchange), quote(s.Dest.Key), len(s.Overrides), r.Warnings)
		if got != want {
			t.Errorf("got  %s\nwant %s", got, want)
		}
	}
	got := loadShovels(currentShovel, "", "").Shovels["s"].Source.Declarations
	want := []amqp.Method{
		&amqp.ExchangeDeclare{Exchange: []byte("x"), Type: []byte("direct"), Durable: true},
		&amqp.QueueDeclare{Queue: []byte{}, Arguments: []byte("\x01ns\xff\xfe\x01lA\x00\x00\x00\x02t\x01")},
	}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("declarations: got %+v and %+v", got[0], got[1])
	}
}

func TestInvalidShovels(t *testing.T) {
	for _, c := range [][4]string{
		{currentShovel, "hunter2@a", "hunter2/@a", "source.uris: expected amqp://"},
		{currentShovel, "count, 7", "count, -7", "source.prefetch_count must be an integer"},
		{currentShovel, "local", "mqtt", "destination.protocol must be one of"},
		{currentShovel, `<<"k_1">>`, "1", "destination.dest_routing_key must be a string"},
		{currentShovel, "-2", "40000", "source.declarations.queue.declare.arguments: expected a list"},
		{currentShovel, "durable", "durabel", "source.declarations.exchange.declare.durabel: unsupported key"},
		{currentShovel, "'exchange.declare'", "'basic.qos'", "source.declarations.basic.qos: expected a method"},
		{currentShovel, "2.5", "soon", "reconnect_delay: expected a number"},
		{legacyShovel, `<<"q">>`, "<<>>", "queue: an empty name needs"},
		{legacyShovel, "{queue,", "{ack_mode, never}, {queue,", "ack_mode must be one of"},
		{legacyShovel, "{queue,", "{queue, <<>>}, {queue,", "queue: duplicate key"},
		{amqp10Shovel, "ack_mode", "ack_mod", "ack_mod: unsupported key; did you mean ack_mode?"},
		{legacyShovel, "{broker, ", "{", "sources: expected a list of {key, value}"},
		{legacyShovel, "delivery_mode", "mode", `publish_properties: unsupported keys ["mode"]`},
		{amqp10Shovel, "target_address", "address", "destination.target_address must be a string"},
		{legacyShovel, "{s,", "{s, []}, {s,", "expected {Name, [Settings]}"},
	} {
		text := strings.Replace(c[0], c[1], c[2], 1)
		got := fmt.Sprint(loadShovels(text, "", "").Errors)
		if !strings.HasPrefix(got, "[f:1: shovel.shovels.s: "+c[3]) || strings.Contains(got, "hunter2") {
			t.Errorf("got %s, want %s", got, c[3])
		}
	}
}

func TestShovelSelection(t *testing.T) {
	for _, c := range []struct {
		plugins, ignore string
		want            int
	}{
		{"rabbitmq_shovel", "shovel.shovels.invalid", 1},
		{"rabbitmq_shovel_management", "shovel.shovels.invalid", 1},
		{"rabbitmq_management", "enabled_plugins,shovel.shovels.invalid", 1},
		{"rabbitmq_management", "", 0},
		{"", "shovel.shovels", 0},
	} {
		r := loadShovels(legacyShovel+", {invalid, []}", c.plugins, c.ignore)
		if len(r.Shovels) != c.want || r.Errors != nil {
			t.Errorf("%v: %d shovels, errors %v", c, len(r.Shovels), r.Errors)
		}
	}
}

// FuzzShovel checks that the engine can use every shovel that is accepted.
func FuzzShovel(f *testing.F) {
	f.Add(currentShovel)
	f.Add(legacyShovel)
	f.Add(amqp10Shovel)
	f.Fuzz(func(t *testing.T, text string) {
		for _, s := range loadShovels(text, "", "").Shovels {
			if len(s.Source.URIs) == 0 || len(s.Dest.URIs) == 0 || s.Prefetch < 1 || s.ReconnectDelay < 0 {
				t.Errorf("incomplete shovel: %+v", s)
			}
			for _, m := range append(s.Source.Declarations, s.Dest.Declarations...) {
				q, ok := m.(*amqp.QueueDeclare)
				if m == nil || ok && table.Check(q.Arguments) != nil {
					t.Errorf("invalid declaration: %+v", m)
				}
			}
		}
	})
}
