package amqp10

import (
	"bytes"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/broker/policy"
	"github.com/firemq/firemq/frames/table"
	wire "github.com/firemq/firemq/internal/frames/amqp10"
	"github.com/firemq/firemq/internal/frames/amqp10/filter"
)

const maxFilterSet = 16 << 10 // bytes

func (c *connection) isStream(queue string) bool {
	q, ok := c.b.Queue(c.info.VHost, queue)
	return ok && q.View().Type == policy.Stream
}

// applyFilters turns a source's filter set into consumer arguments and returns the filters that are
// in effect. Omitting a filter from that set is how the protocol declines it. Clients rarely check,
// so a link is refused instead if it would consume messages that an expression excludes.
func (c *connection) applyFilters(set wire.Entries, stream bool, args *broker.ConsumeArgs) (wire.Value, *fault) {
	if len(set) > maxFilterSet {
		return nil, faultf(resourceLimitExceeded, "the source's filters exceed %d bytes", maxFilterSet)
	}
	var effective wire.Map
	var predicates []filter.Predicate
	for name, described := range wire.Entries(bytes.Clone(set)).All {
		d, value := described.Described()
		if described.Type() != wire.TypeDescribed { // older clients identify a filter only by its name
			d, _ = wire.Value(wire.Append(nil, wire.Described{Descriptor: name})).Described()
		}
		predicate, err := filter.Compile(d, value)
		switch {
		case err != nil:
			return nil, faultf(invalidField, "invalid filter '%s': %v", name.Data(), err)
		case d == wire.DescSelectorFilter:
			return nil, faultf(notImplemented, "JMS selectors are not supported; use amqp:sql-filter on a stream")
		case predicate != nil && !stream:
			return nil, faultf(notImplemented, "filter '%s' requires a stream", name.Data())
		case predicate != nil:
			predicates = append(predicates, predicate)
		case !stream || !setStreamArgument(&args.Args, d, value):
			continue
		}
		effective = append(effective, name, described)
	}
	if len(predicates) > 0 {
		args.Match = matcher(c.b, filter.All(predicates))
	}
	if len(effective) == 0 {
		return nil, nil
	}
	return wire.Append(nil, effective), nil
}

// setStreamArgument reports whether the filter is known. The broker validates its value.
func setStreamArgument(args *table.Table, d wire.Descriptor, v wire.Value) bool {
	field := v.Field()
	switch d {
	case wire.DescStreamOffset:
		if ms, _ := v.Int(); v.Type() == wire.TypeTimestamp { // a table's timestamp has only seconds
			field = table.TableValue(table.Table{{Name: "ts", Value: table.IntValue(ms)}})
		}
		args.Set("x-stream-offset", field)
	case wire.DescStreamFilter:
		args.Set("x-stream-filter", field)
	case wire.DescStreamMatchUnfiltered:
		args.Set("x-stream-match-unfiltered", field)
	default:
		return false
	}
	return true
}

// matcher returns a function for one goroutine at a time.
func matcher(b *broker.Broker, predicate filter.Predicate) func(*message.Message) bool {
	var converter wire.Converter
	var view wire.Message
	return func(m *message.Message) bool {
		converter.View(&view, m, b.Codec(m))
		return predicate(&view)
	}
}
