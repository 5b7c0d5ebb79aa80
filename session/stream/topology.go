package stream

import (
	"cmp"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/frames/table"
	wire "github.com/firemq/firemq/internal/frames/stream"
	"github.com/firemq/firemq/route"
)

const (
	partitionOrder = "x-stream-partition-order"
	maxPartitions  = 1024
)

var numericArguments = []string{
	"max-length-bytes", "stream-max-segment-size-bytes", "stream-filter-size-bytes", "initial-cluster-size",
}

func (s *Session) isStream(name string) bool {
	q, ok := s.b.Queue(s.info.VHost, name)
	return ok && q.IsStream()
}

// streamCode is code for a request about a stream. To clients, other queues do not exist.
func (s *Session) streamCode(name string, e *broker.Error) wire.Code {
	if e != nil && e.Kind != broker.AccessRefused && !s.isStream(name) {
		return wire.NoStream
	}
	return s.code(e)
}

// queueArguments converts the arguments of Create. The broker validates the result.
func queueArguments(arguments map[string]string) table.Table {
	args := toTable(arguments)
	for i, f := range args {
		if n, err := strconv.ParseInt(f.Value.Str, 10, 64); err == nil && slices.Contains(numericArguments, f.Name) {
			args[i].Value = table.IntValue(n)
		}
		args[i].Name = "x-" + f.Name[:min(len(f.Name), message.MaxName-2)]
	}
	args.Set("x-queue-type", table.StringValue("stream"))
	return args
}

func checkName(name string) *broker.Error {
	if name == "" || len(name) > message.MaxName || strings.HasPrefix(name, "amq.") {
		return invalid("a stream name must have 1 to %d bytes and must not start with 'amq.'", message.MaxName)
	}
	return nil
}

func (s *Session) declare(name string, args table.Table) wire.Code {
	existed, e := s.isStream(name), checkName(name)
	if e == nil {
		_, e = s.conn.DeclareQueue(&broker.QueueDeclare{Name: name, Durable: true, Args: args})
	}
	if e == nil && existed {
		return wire.StreamExists
	}
	return s.code(e)
}

func (s *Session) create(r *request) {
	if name, arguments := r.Text(), r.Map(); r.Valid() {
		s.respond(s.result(s.declare(name, queueArguments(arguments))))
	}
}

func (s *Session) delete(r *request) {
	name := r.Text()
	switch e := s.conn.MayConfigureQueue(name); {
	case !r.Valid():
	case e == nil && !s.isStream(name):
		s.send(s.result(wire.NoStream))
	default:
		_, e = s.conn.DeleteQueue(name, false, false)
		s.respond(s.result(s.code(e)))
	}
}

// metadata reports one node, which leads every stream. Each node of a cluster serves all streams.
func (s *Session) metadata(r *request) {
	names := r.Texts()
	f := wire.Begin(s.response, wire.Metadata|wire.Response, 1).U32(r.correlation).
		U32(1).U16(0).Text(s.opt.Host).U32(uint32(s.opt.Port)).U32(uint32(len(names)))
	for _, name := range names {
		code, leader := wire.OK, uint16(0)
		if !s.isStream(name) {
			code, leader = wire.NoStream, math.MaxUint16
		}
		f = f.Text(name).Code(code).U16(leader).U32(0)
	}
	if r.Valid() {
		s.send(f)
	}
}

func (s *Session) streamStats(r *request) {
	name := r.Text()
	switch stats, e := s.conn.StreamStats(name); {
	case !r.Valid():
	case e != nil:
		s.send(s.result(s.streamCode(name, e)).U32(0))
	default:
		if stats.First == stats.Next {
			stats.First, stats.LastChunk = math.MaxUint64, math.MaxUint64 // -1
		}
		s.send(s.result(wire.OK).U32(4).Text("first_chunk_id").U64(stats.First).Text("last_chunk_id").U64(stats.LastChunk).
			Text("committed_chunk_id").U64(stats.LastChunk).Text("committed_offset").U64(stats.Next - 1))
	}
}

// partitions returns the streams of a super stream in order. With a key, it returns those that are
// bound with that key.
func (s *Session) partitions(exchange string, key *string) (names []string, code wire.Code) {
	if _, ok := s.b.Exchange(s.info.VHost, exchange); !ok || exchange == "" {
		return nil, wire.NoStream
	}
	order := func(b route.Binding) int64 {
		v, _ := b.Args.Get(partitionOrder)
		n, _ := strconv.ParseInt(v.String(), 10, 64) // a number or its text
		return n
	}
	bindings := s.b.Bindings(s.info.VHost, broker.BindingFilter{Source: &exchange})
	slices.SortStableFunc(bindings, func(a, b route.Binding) int { return cmp.Compare(order(a), order(b)) })
	for _, b := range bindings {
		if !b.ToExchange && (key == nil || b.Key == *key) && s.isStream(b.Dest) {
			names = append(names, b.Dest)
		}
	}
	s.conn.Charge(len(bindings))
	return names, wire.OK
}

// route handles Route and Partitions.
func (s *Session) route(r *request) {
	var key *string
	if r.key == wire.Route {
		key = new(r.Text())
	}
	if exchange := r.Text(); r.Valid() {
		names, code := s.partitions(exchange, key)
		s.send(s.result(code).Texts(names...))
	}
}

func (s *Session) createSuperStream(r *request) {
	name, partitions, keys, arguments := r.Text(), r.Texts(), r.Texts(), r.Map()
	if !r.Valid() {
		return
	}
	code := s.checkSuperStream(name, partitions, keys)
	if code == wire.OK {
		code = s.declareSuperStream(name, partitions, keys, queueArguments(arguments))
	}
	s.respond(s.result(code))
}

func (s *Session) checkSuperStream(name string, partitions, keys []string) wire.Code {
	e := cmp.Or(checkName(name), s.conn.MayConfigureQueue(name))
	n := len(partitions)
	if n == 0 || n > maxPartitions || n != len(keys) || n != len(slices.Compact(slices.Sorted(slices.Values(partitions)))) ||
		slices.ContainsFunc(keys, func(key string) bool { return len(key) > message.MaxName }) {
		e = invalid("a super stream needs 1 to %d distinct partitions, each with a binding key of at most %d bytes", maxPartitions, message.MaxName)
	}
	_, exists := s.b.Exchange(s.info.VHost, name)
	for _, partition := range partitions {
		_, found := s.b.Queue(s.info.VHost, partition)
		exists, e = exists || found, cmp.Or(e, s.conn.MayConfigureQueue(partition))
	}
	if e == nil && exists {
		return wire.StreamExists
	}
	return s.code(e)
}

// declareSuperStream removes what it created if a later step fails.
func (s *Session) declareSuperStream(name string, partitions, keys []string, args table.Table) wire.Code {
	if e := s.conn.DeclareExchange(&broker.ExchangeDeclare{
		Name: name, Type: "direct", Durable: true, Args: table.Table{{Name: "x-super-stream", Value: table.BoolValue(true)}},
	}); e != nil {
		return s.code(e)
	}
	var created []string
	for i, partition := range partitions {
		code := s.declare(partition, args)
		if code == wire.OK {
			created = append(created, partition)
		}
		if code == wire.OK || code == wire.StreamExists { // another client may be creating it too
			code = s.code(s.conn.BindQueue(partition, name, keys[i], table.Table{{Name: partitionOrder, Value: table.IntValue(int64(i))}}))
		}
		if code != wire.OK {
			for _, partition := range created {
				s.conn.DeleteQueue(partition, true, true)
			}
			s.conn.DeleteExchange(name, true)
			return code
		}
	}
	return wire.OK
}

func (s *Session) deleteSuperStream(r *request) {
	name := r.Text()
	if !r.Valid() {
		return
	}
	partitions, code := s.partitions(name, nil)
	var e *broker.Error
	for _, partition := range partitions {
		e = cmp.Or(e, s.conn.MayConfigureQueue(partition))
	}
	if code == wire.OK && e == nil {
		e = s.conn.DeleteExchange(name, false)
	}
	for i := 0; i < len(partitions) && e == nil; i++ {
		_, e = s.conn.DeleteQueue(partitions[i], false, false)
	}
	if e != nil {
		code = s.code(e)
	}
	s.respond(s.result(code))
}
