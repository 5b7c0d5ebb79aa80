package rabbitconf

import (
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/firemq/firemq/frames/amqp"
	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/linkdef"
	"github.com/firemq/firemq/internal/misspelt"
)

// shovelsKey has one key below it for each static shovel, whose value is the shovel's Erlang term.
const shovelsKey = "shovel.shovels"

// flattenShovels gives an invalid item an empty value, which addShovel refuses.
func flattenShovels(list term) (entries []entry) {
	if list.kind != '[' {
		return []entry{{shovelsKey, "", list.place}}
	}
	for _, item := range list.items {
		e := entry{shovelsKey, "", item.place}
		if item.isPair() {
			e.key += "." + item.items[0].text
			if !slices.ContainsFunc(entries, func(earlier entry) bool { return earlier.key == e.key }) {
				e.value = item.items[1].source
			}
		}
		entries = append(entries, e)
	}
	return entries
}

func addShovel(l *loader, e entry) verdict {
	if l.pluginList != "" && !slices.Contains(l.plugins, "rabbitmq_shovel") {
		return verdict{Irrelevant, l.pluginList + " does not enable rabbitmq_shovel"}
	}
	name, named := strings.CutPrefix(e.key, shovelsKey+".")
	t, err := ParseTerm(e.value)
	if err != nil || !named || name == "" {
		return refuse("expected {Name, [Settings]} in the Erlang format, with a unique name")
	}
	shovel, ignored, err := parseShovel(t)
	if err != nil {
		return appliedUnless(err)
	}
	for _, key := range ignored {
		l.warn("%s: %s: %s is ignored: it has no effect in this place or with this protocol", e.place, e.key, key)
	}
	if l.Shovels == nil {
		l.Shovels = map[string]*linkdef.Shovel{}
	}
	l.Shovels[name] = shovel
	return verdict{Applied, "runs a static shovel"}
}

// dynamicForm is a static shovel as the definition of a dynamic one, which linkdef validates.
type dynamicForm struct {
	values map[string]any
	names  []string // pairs of a dynamic key and the static key that it came from
}

// move takes a key of the static shovel, if it is present.
func (d *dynamicForm) move(from *proplist, key, dynamicKey string) {
	d.names = append(d.names, dynamicKey, from.path+key)
	if from.has(key) {
		d.values[dynamicKey] = jsonValue(from.take(key, Term{}))
	}
}

func jsonValue(t Term) any {
	n, err := strconv.ParseInt(t.Text, 10, 64)
	switch {
	case t.IsText():
		return t.Text
	case t.Kind != Atom:
		list := []any{}
		for _, item := range t.Items {
			list = append(list, jsonValue(item))
		}
		return list
	case err == nil:
		return n
	case t.Text == "true", t.Text == "false":
		return t.Text == "true"
	case t.Text == "undefined":
		return ""
	}
	return strings.ReplaceAll(t.Text, "_", "-")
}

func (d *dynamicForm) parse() (*linkdef.Shovel, error) {
	text, err := json.Marshal(d.values)
	if err != nil {
		return nil, err
	}
	shovel, err := linkdef.ParseShovel(text)
	if err != nil {
		return nil, errors.New(strings.NewReplacer(d.names...).Replace(err.Error()))
	}
	return shovel, nil
}

// shovelKeys are the optional keys of both formats.
var shovelKeys = []string{
	"ack_mode", "reconnect_delay", "protocol", "declarations", "prefetch_count", "delete_after", "delete_after_duration", "consumer_args",
	"publish_fields", "publish_properties", "dest_exchange", "dest_routing_key", "add_forward_headers", "add_timestamp_header",
}

// parseShovel also returns the keys that it has not read. RabbitMQ ignores such keys too.
func parseShovel(t Term) (shovel *linkdef.Shovel, ignored []string, err error) {
	top := newProplist("", t, &err)
	d := &dynamicForm{values: map[string]any{"ack-mode": "no-ack"}}
	srcKey, destKey := "source", "destination"
	legacy := !top.has(srcKey) && top.has("sources")
	if legacy {
		srcKey, destKey = "sources", "destinations"
		d.values["ack-mode"] = "on-confirm"
	}
	top.require(srcKey)
	top.require(destKey)
	src, dest := top.sublist(srcKey), top.sublist(destKey)
	consuming, publishing := src, dest
	if legacy {
		consuming, publishing = top, top
	}
	srcDeclarations := d.endpoint(src, "src", legacy)
	destDeclarations := d.endpoint(dest, "dest", legacy)
	queue, consumerArgs := d.source(consuming, srcDeclarations)
	overrides := d.destination(publishing)
	d.move(top, "ack_mode", "ack-mode")
	delay := top.seconds("reconnect_delay", "5")
	if err != nil {
		return nil, nil, err
	}
	shovel, err = d.parse()
	if err != nil {
		return nil, nil, err
	}
	shovel.Source.Queue = queue
	shovel.Source.Declarations = srcDeclarations
	shovel.Dest.Declarations = destDeclarations
	shovel.ConsumerArgs = consumerArgs
	shovel.Overrides = append(shovel.Overrides, overrides...)
	shovel.ReconnectDelay = delay
	for _, p := range []*proplist{top, src, dest} {
		for _, key := range p.unread() {
			// A default instead of the intended value can lose or misroute messages.
			meant, similar := misspelt.Meant(key, shovelKeys)
			if similar && meant != key {
				return nil, nil, fmt.Errorf("%s%s: unsupported key; did you mean %s?", p.path, key, meant)
			}
			ignored = append(ignored, p.path+key)
		}
	}
	return shovel, ignored, nil
}

func (d *dynamicForm) endpoint(p *proplist, side string, legacy bool) []amqp.Method {
	uris := "uris"
	switch {
	case !legacy:
		d.move(p, "protocol", side+"-protocol")
	case p.has("broker") && !p.has("brokers"):
		uris = "broker"
	default:
		uris = "brokers"
	}
	p.require(uris)
	d.move(p, uris, side+"-uri")
	if d.values[side+"-protocol"] == linkdef.AMQP10 {
		return nil
	}
	return p.declarations()
}

// source returns the settings that a dynamic shovel cannot express.
func (d *dynamicForm) source(p *proplist, declarations []amqp.Method) (queue string, consumerArgs table.Table) {
	d.move(p, "prefetch_count", "src-prefetch-count")
	d.move(p, "delete_after", "src-delete-after")
	d.move(p, "delete_after_duration", "src-delete-after-duration")
	if d.values["src-protocol"] == linkdef.AMQP10 {
		d.move(p, "source_address", "src-address")
		return "", nil
	}
	p.require("queue")
	queue = string(p.name("queue", ""))
	declaresQueue := slices.ContainsFunc(declarations, func(m amqp.Method) bool { return m != nil && m.ID() == amqp.IDQueueDeclare })
	if queue == "" && !declaresQueue {
		p.fail("queue", "an empty name needs a 'queue.declare' in the source's declarations")
	}
	d.values["src-queue"] = "placeholder" // a dynamic shovel's name cannot be empty
	d.values["src-predeclared"] = true
	return queue, p.table("consumer_args")
}

// destination returns the overrides that a dynamic shovel cannot express.
func (d *dynamicForm) destination(p *proplist) (overrides []func(*table.Properties)) {
	d.move(p, "add_forward_headers", "dest-add-forward-headers")
	d.move(p, "add_timestamp_header", "dest-add-timestamp-header")
	switch d.values["dest-protocol"] {
	case linkdef.AMQP10:
		d.move(p, "target_address", "dest-address")
		return nil
	case linkdef.Local:
		d.move(p, "dest_routing_key", "dest-exchange-key")
		d.move(p, "dest_exchange", "dest-exchange")
		return nil
	}
	fields := p.sublist("publish_fields")
	d.move(fields, "routing_key", "dest-exchange-key") // first, so that errors match the longer key
	d.move(fields, "exchange", "dest-exchange")
	for _, key := range []string{"mandatory", "immediate"} {
		if fields.flag(key) {
			p.rest["publish_fields."+key] = Term{} // reported as ignored
		}
	}
	fields.refuseUnread()

	properties := p.sublist("publish_properties")
	if properties.has("headers") {
		headers := properties.table("headers")
		overrides = append(overrides, func(p *table.Properties) {
			p.Headers = append(p.Headers[:0], headers...) // the shovel edits and reuses the slice
			p.Has |= table.HasHeaders
		})
	}
	values := map[string]any{}
	for key, t := range properties.rest {
		values[key] = jsonValue(t)
	}
	d.values["dest-publish-properties"] = values
	d.names = append(d.names, "dest-publish-properties", p.path+"publish_properties")
	return overrides
}

func (p *proplist) seconds(key, fallback string) time.Duration {
	x, err := strconv.ParseFloat(p.take(key, Term{Text: fallback}).Text, 64)
	if err != nil || !(x >= 0 && x <= math.MaxInt32) {
		p.fail(key, "expected a number of seconds")
	}
	return time.Duration(x * float64(time.Second))
}
