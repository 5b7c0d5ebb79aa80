package definitions

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/broker/policy"
	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/jsonobject"
	"github.com/firemq/firemq/route"
)

func (m *importer) readExchange(b jsonobject.Object) {
	if b["name"] == "" {
		return // the default exchange
	}
	name, ok := m.name(b, "exchanges", "name")
	if !ok || strings.HasPrefix(name, "amq.") {
		return
	}
	vhost, ok := m.vhost(b, "exchanges")
	if !ok {
		return
	}
	d := broker.ExchangeDeclare{Name: name}
	d.Type, _ = b["type"].(string)
	if d.Type == "" {
		d.Type = "direct"
	}
	kind := d.Type
	if routed := stringArgument(b, "x-delayed-type"); kind == "x-delayed-message" && strings.HasPrefix(routed, "x-") {
		kind = routed
	}
	if !broker.IsExchangeType(kind) {
		m.warn("exchange '%s' in vhost '%s' was skipped: type '%s' is not supported, so publishing to it will fail", name, vhost, kind)
		return
	}
	var errs [4]error
	d.Durable, errs[0] = b.Bool("durable", true)
	d.AutoDelete, errs[1] = b.Bool("auto_delete", false)
	if b["internal"] != nil {
		d.Internal, errs[2] = b.Bool("internal", false)
	}
	d.Args, errs[3] = b.Table("arguments")
	if _, e := broker.ExchangeKind(d.Type, d.Args); e != nil && errs[3] == nil {
		errs[3] = errors.New(e.Text)
	}
	if e := broker.CheckTable(d.Args, "arguments"); e != nil {
		errs[3] = e
	}
	for _, err := range errs {
		if err != nil {
			m.fault("exchange '%s' in vhost '%s': %s", name, vhost, err)
			return
		}
	}
	if _, bad := policy.AlternateExchange(d.Args, name); bad != nil {
		m.fault("%s", bad.Text)
		return
	}
	m.exchanges = append(m.exchanges, inVHost[broker.ExchangeDeclare]{vhost, d})
}

func (m *importer) readQueue(b jsonobject.Object) {
	if b["name"] == "" {
		m.warn("a queue with an empty name was skipped: clients cannot address it")
		return
	}
	name, ok := m.name(b, "queues", "name")
	if !ok {
		return
	}
	vhost, ok := m.vhost(b, "queues")
	if !ok {
		return
	}
	if strings.HasPrefix(name, "amq.") {
		m.warn("queue '%s' in vhost '%s' was skipped: the prefix 'amq.' is reserved", name, vhost)
		return
	}
	declared := ""
	if m.native { // RabbitMQ reads the type from the arguments only
		declared, _ = b["type"].(string)
	}
	if args, _ := b["arguments"].(map[string]any); args["x-queue-type"] == "undefined" {
		delete(args, "x-queue-type") // written by some RabbitMQ versions for the default type
	} else if args["x-queue-type"] == "rabbit_stream_queue" {
		args["x-queue-type"] = "stream"
	}
	if kind := cmp.Or(stringArgument(b, "x-queue-type"), declared); slices.Contains(unsupportedQueueTypes, kind) {
		m.warn("queue '%s' in vhost '%s' was skipped: type '%s' is not supported, so messages for it will not be stored and its consumers will fail", name, vhost, kind)
		return
	}
	d := broker.QueueDeclare{Name: name, Imported: true}
	var errs [3]error
	d.Durable, errs[0] = b.Bool("durable", true)
	d.AutoDelete, errs[1] = b.Bool("auto_delete", false)
	d.Args, errs[2] = b.Table("arguments")
	if e := broker.CheckTable(d.Args, "arguments"); e != nil {
		errs[2] = e
	}
	for _, err := range errs {
		if err != nil {
			m.fault("queue '%s' in vhost '%s': %s", name, vhost, err)
			return
		}
	}
	if kind := declared; kind != "" && kind != "classic" && kind != "default" && d.Args == nil {
		d.Args = table.Table{{Name: "x-queue-type", Value: table.StringValue(kind)}}
	}
	if _, named := d.Args.Get("x-queue-type"); declared == "classic" && !named && m.defaultQueueType(vhost) != declared {
		d.Args = append(d.Args, table.Field{Name: "x-queue-type", Value: table.StringValue(declared)})
	}
	if kind := stringArgument(b, "x-queue-type"); (kind == "quorum" || kind == "stream") && (!d.Durable || d.AutoDelete) {
		m.warn("queue '%s' in vhost '%s' was skipped, as in RabbitMQ: a %s queue must be durable and not auto-delete", name, vhost, kind)
		return
	}
	settings, bad := policy.Parse(d.Args, policy.Properties{Durable: d.Durable, AutoDelete: d.AutoDelete}, fmt.Sprintf("queue '%s' in vhost '%s'", name, vhost))
	if bad != nil {
		m.fault("queue '%s' in vhost '%s': %s", name, vhost, bad.Text)
		return
	}
	if err := policy.CheckOffloading(d.Args, nil, m.b.HasBucket()); err != nil {
		m.warn("queue '%s' in vhost '%s' has an argument without effect: %v", name, vhost, err)
	}
	m.warnOfArguments(fmt.Sprintf("queue '%s' in vhost '%s'", name, vhost), d.Args, &settings)
	if m.rabbitMQ && (m.b.Extensions() || m.b.LegacyDeduplication()) && settings.Dedup.On && !settings.Dedup.Present {
		m.warn("queue '%s' in vhost '%s' will also drop duplicates of acknowledged messages, unlike in RabbitMQ; "+
			"remove x-cache-size and x-cache-ttl, or start the broker with --extensions=false and without --legacy-deduplication", name, vhost)
	}
	m.queues = append(m.queues, inVHost[broker.QueueDeclare]{vhost, d})
}

// defaultQueueType returns the default that a vhost will have when the queues are declared.
func (m *importer) defaultQueueType(vhost string) string {
	meta := m.b.VHostMeta(vhost)
	for _, change := range m.newVHosts[vhost] {
		change(&meta)
	}
	return cmp.Or(meta.DefaultQueueType, m.b.DefaultQueueType())
}

func (m *importer) readBinding(b jsonobject.Object) {
	source, ok := b["source"].(string)
	if !ok || source == "" {
		return // of the default exchange: there anyway
	}
	r := route.Binding{Source: source}
	if r.Dest, ok = m.name(b, "bindings", "destination"); !ok {
		return
	}
	if r.VHost, ok = m.vhost(b, "bindings"); !ok {
		return
	}
	r.Key, _ = b["routing_key"].(string)
	switch kind, _ := b["destination_type"].(string); kind {
	case "queue", "":
	case "exchange":
		r.ToExchange = true
	default:
		m.fault("binding of '%s' in vhost '%s' has the unknown destination type '%s'", r.Dest, r.VHost, kind)
		return
	}
	var err error
	if r.Args, err = b.Table("arguments"); err != nil {
		m.fault("binding of '%s' in vhost '%s': %s", r.Dest, r.VHost, err)
		return
	}
	if e := broker.CheckTable(r.Args, "arguments"); e != nil {
		m.fault("binding of '%s' in vhost '%s': %s", r.Dest, r.VHost, e.Text)
		return
	}
	if err := route.CheckBinding(m.kindOf(r.VHost, source), &r); err != nil {
		m.fault("binding of '%s' in vhost '%s': %s", r.Dest, r.VHost, err)
		return
	}
	m.bindings = append(m.bindings, r)
}

// kindOf is the type of an exchange that exists or is made; 0: there will be none.
func (m *importer) kindOf(vhost, name string) route.Kind {
	kind, args := "", table.Table(nil)
	if x, ok := m.b.Exchange(vhost, name); ok {
		kind, args = x.Type, x.Args
	} else if strings.HasPrefix(name, "amq.") {
		kind = map[string]string{"amq.headers": "headers", "amq.match": "headers"}[name]
	}
	for i := range m.exchanges {
		if x := &m.exchanges[i]; kind == "" && x.vhost == vhost && x.def.Name == name {
			kind, args = x.def.Type, x.def.Args
		}
	}
	k, _ := broker.ExchangeKind(kind, args)
	return k
}
