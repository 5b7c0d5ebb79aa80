package stomp

import (
	"log/slog"
	"slices"
	"strconv"
	"strings"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/frames/table"
	wire "github.com/firemq/firemq/internal/frames/stomp"
	"github.com/firemq/firemq/internal/queuekey"
	"github.com/firemq/firemq/session/internal/endpoint"
)

// queueArguments and consumerArguments are the headers that become arguments, with their types.
var (
	queueArguments    = queueArgumentKinds()
	consumerArguments = map[string]table.Kind{
		"x-priority": table.Int64, "x-stream-offset": table.String,
		"x-stream-filter": table.Array, "x-stream-match-unfiltered": table.Bool,
	}
)

func queueArgumentKinds() map[string]table.Kind {
	kinds := map[string]table.Kind{}
	for _, k := range queuekey.All {
		if k.STOMP {
			kinds[k.ArgumentName()] = k.Value.WireKind()
		}
	}
	return kinds
}

func arguments(f *wire.Frame, kinds map[string]table.Kind) (args table.Table, err error) {
	for _, h := range f.Headers {
		kind, known := kinds[h.Name]
		if !known {
			continue
		}
		text := h.Value
		if unit, number, found := strings.Cut(text, "="); found && h.Name == "x-stream-offset" {
			kind, text = map[string]table.Kind{"offset": table.Int64, "timestamp": table.Time}[unit], number
		}
		value, ok := typed(kind, text)
		if !ok {
			return nil, wire.Errorf("Invalid header", "%s has the invalid value %.64q", h.Name, h.Value)
		}
		args = append(args, table.Field{Name: h.Name, Value: value})
	}
	return args.Clone(), nil
}

func typed(kind table.Kind, text string) (table.Value, bool) {
	switch kind {
	case table.Int64, table.Time:
		n, err := strconv.ParseInt(strings.TrimSpace(text), 10, 64)
		return table.Value{Kind: kind, Num: uint64(n)}, err == nil
	case table.Bool:
		on, err := strconv.ParseBool(strings.TrimSpace(text))
		return table.BoolValue(on), err == nil
	case table.Array:
		var list []table.Value
		for item := range strings.SplitSeq(text, ",") {
			list = append(list, table.StringValue(item))
		}
		return table.ArrayValue(list...), true
	}
	return table.StringValue(text), kind == table.String
}

// declare declares a queue. The frame's headers override the flags in d and supply the arguments.
func (s *client) declare(f *wire.Frame, d *broker.QueueDeclare) (err error) {
	for name, flag := range map[string]*bool{"auto-delete": &d.AutoDelete, "exclusive": &d.Exclusive} {
		if text, ok := f.Lookup(name); ok {
			*flag = isTrue(text)
		}
	}
	if d.Args, err = arguments(f, queueArguments); err != nil {
		return err
	}
	if _, known := s.declared[d.Name]; known && len(d.Args) == 0 { // later frames need not repeat them
		_, d.Passive = s.Broker.Queue(s.Conn.VHost(), d.Name)
	}
	if s.declared == nil || len(s.declared) == maxDeclared {
		s.declared = map[string]struct{}{}
	}
	s.declared[d.Name] = struct{}{}
	_, e := s.Conn.DeclareQueue(d)
	if e == nil {
		s.warnOfDroppedArguments(f, d.Name)
	}
	return endpoint.Err(e)
}

// keepsQueue reports whether a queue has an argument that the next SUBSCRIBE could not restore.
func (s *client) keepsQueue(name string) bool {
	return endpoint.HasForeignArgument(s.Broker, s.Conn.VHost(), name, func(f table.Field) bool {
		k := queuekey.OfArgument(f.Name)
		return k.STOMP || k.Argument == 0
	})
}

// warnOfDroppedArguments logs the headers that are queue arguments only in other protocols. Accepting
// them would make the client's redeclaration of its existing queue fail.
func (s *client) warnOfDroppedArguments(f *wire.Frame, queue string) {
	var dropped []string
	for _, h := range f.Headers {
		if k := queuekey.OfArgument(h.Name); k.Argument != 0 && !k.STOMP && !slices.Contains(dropped, h.Name) {
			dropped = append(dropped, k.ArgumentName())
		}
	}
	if len(dropped) > 0 {
		s.Log(slog.LevelWarn, "STOMP cannot set these queue arguments; use a policy, or declare the queue with another protocol",
			"queue", queue, "ignored", dropped)
	}
}
