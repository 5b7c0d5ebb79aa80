// Package queuekey declares each queue argument and policy key once, as a row of All.
//
// The rows are immutable data. Package broker/policy validates values by them, and gives each key its
// effect. The lists of the protocols, the UI's forms and the JSON schemas also follow from the rows.
package queuekey

//go:generate go run ./gen ../../mgmt/ui/queuekeys.js ../../docs/policies.md

import (
	"cmp"
	"math"

	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/dataformat"
)

// Key is a policy key, a queue argument with the prefix "x-", or both.
type Key struct {
	Name    string
	Help    string // one line; empty if the key is Ignored
	Ignored string // why a key that exists only for compatibility with RabbitMQ has no effect
	Value   Value
	Feature Feature

	Argument Scope // the queue types that have the argument
	Check    Check
	// Refusal replaces the usual reason for an argument that is out of range. It is an Erlang term, as
	// in RabbitMQ, and %v stands for the value.
	Refusal string

	Policy      Scope  // the objects that a policy with the key can match
	PolicyValue *Value // replaces Value where RabbitMQ checks a policy differently
	Noun        string // completes the error "... is not a valid"
	Format      int    // the first data format whose releases read a policy with the key; 0 for all
	Import      Import
	Merge       Merge
	Operator    Operator

	// STOMP makes a header of the argument's name an argument. It must not change for a released key,
	// because a client that sends the header could then no longer redeclare its queue.
	STOMP bool
	Kafka string // the topic setting that the argument stores
	Loss  bool   // the argument decides whether a queue keeps a message, so a migration reads it
	UI    UI

	argumentName string
}

// Scope is a set of kinds of objects.
type Scope uint8

const (
	Classic Scope = 1 << iota
	Quorum
	Stream
	Exchange

	queues     = Classic | Quorum
	everything = queues | Stream | Exchange
)

// Feature groups the keys that broker/policy reads or checks together.
type Feature uint8

const (
	Deduplication Feature = iota + 1
	Retention
	Compaction
	Offloading
	Retry
	Federation
	WorkQueue // delivery limits and message groups
)

// Check says when the broker validates an argument.
type Check uint8

const (
	// WhenNew tolerates an invalid value in a stored queue, and the argument on other queue types. A
	// redeclaration may omit it. Every added argument needs this, because earlier releases stored it
	// like any unknown one.
	WhenNew Check = iota
	// Always is RabbitMQ's rule. Other queue types refuse the argument, and a redeclaration repeats it.
	Always
	// Never is for an argument that RabbitMQ accepts with any value.
	Never
)

// Import says how a key differs in a policy that keeps RabbitMQ's meaning.
type Import uint8

const (
	AnyType    Import = iota + 1 // it does not restrict the objects that the policy matches
	Unchecked                    // as AnyType, and with any value, because RabbitMQ lacks the key
	NotClassic                   // it does not apply to classic queues
)

// Merge says which value applies to a queue that has both the argument and the policy key.
type Merge uint8

const (
	LowerWins Merge = iota + 1
	ArgumentWins
	PolicyWins
)

// Operator says which of two numbers applies if a policy and an operator policy set the key. Of other
// values the operator's applies. It is 0 if an operator policy cannot set the key.
type Operator uint8

const (
	Cap      Operator = iota + 1 // the lower number; a negative one is unlimited
	Floor                        // the higher number
	Override                     // the operator's number
)

// UI says where the management UI shows an argument.
type UI struct {
	Label string
	Badge string // in lists of queues
	Form  string // "queue" or "stream": the dialog that has a field for it
}

// Kind is the type of a value.
type Kind uint8

const (
	Any Kind = iota
	Integer
	Boolean
	Text
	NonEmptyText
	Choice
	Age           // such as 7D
	CleanupPolicy // a list of delete and compact
	Ratio         // from 0 to 1, as a number or as text
	Rate          // from MinRate to MaxRate, likewise
	GroupSource   // one of the constants below
)

// The bounds of a Rate, per second.
const (
	MinRate = 0.00001
	MaxRate = 1e9
)

// The values of a GroupSource.
const (
	GroupByHeader     = "header:" // followed by the header's name
	GroupByRoutingKey = "routing-key"
	GroupByID         = "group-id"
)

// RequireGroupKey is the name of a policy key.
const RequireGroupKey = "require-group-key"

// Value is a type with its range.
type Value struct {
	Kind     Kind
	Min, Max int64    // of an Integer
	Choices  []string // of a Choice
	AlsoText bool     // an argument may spell the Integer or Boolean as text
}

// MaxTTL is the longest time to live and queue lease in ms: ten years.
const MaxTTL = 315_360_000_000

// Common values.
var (
	Signed  = between(math.MinInt64, math.MaxInt64)
	Natural = between(0, math.MaxInt64)
	Switch  = Value{Kind: Boolean}

	positive = between(1, math.MaxInt64)
	text     = Value{Kind: Text}
)

func between(low, high int64) Value { return Value{Kind: Integer, Min: low, Max: high} }

func oneOf(choices ...string) Value { return Value{Kind: Choice, Choices: choices} }

func (v Value) orText() Value {
	v.AlsoText = true
	return v
}

// WireKind returns the type to which a protocol that has only text converts the value.
func (v Value) WireKind() table.Kind {
	switch v.Kind {
	case Integer:
		return table.Int64
	case Boolean:
		return table.Bool
	}
	return table.String
}

// ArgumentName returns the name with its prefix, or "" if the key is not an argument.
func (k *Key) ArgumentName() string { return k.argumentName }

// ValueInPolicy returns the values that a policy accepts.
func (k *Key) ValueInPolicy() Value {
	if k.PolicyValue != nil {
		return *k.PolicyValue
	}
	v := k.Value
	v.AlsoText = false
	return v
}

// InPolicy reports whether a policy, or an operator policy, may have the key.
func (k *Key) InPolicy(operator bool) bool { return k.Policy != 0 && (!operator || k.Operator != 0) }

var (
	byName, byArgument, byKafka = index()

	// unknown is the result of a failed lookup. It has no scope and no feature, so callers need no
	// test for nil.
	unknown Key
)

func index() (names, arguments, kafka map[string]*Key) {
	names = map[string]*Key{}
	arguments = map[string]*Key{}
	kafka = map[string]*Key{}
	for _, k := range All {
		names[k.Name] = k
		if k.Argument != 0 {
			k.argumentName = "x-" + k.Name
			arguments[k.argumentName] = k
		}
		if k.Kafka != "" {
			kafka[k.Kafka] = k
		}
	}
	return names, arguments, kafka
}

// Named returns the row with that Name, or an empty row.
func Named(name string) *Key { return cmp.Or(byName[name], &unknown) }

// OfArgument returns the row of a queue argument, such as "x-expires", or an empty row.
func OfArgument(name string) *Key { return cmp.Or(byArgument[name], &unknown) }

// OfKafka returns the row whose argument stores a topic setting, or an empty row.
func OfKafka(setting string) *Key { return cmp.Or(byKafka[setting], &unknown) }

// Where returns the matching rows in order.
func Where(matches func(*Key) bool) (keys []*Key) {
	for _, k := range All {
		if matches(k) {
			keys = append(keys, k)
		}
	}
	return keys
}

// PolicyFormat returns the data format that all nodes must read before a policy can be set. rabbitMQ
// means that the policy keeps RabbitMQ's meaning.
func PolicyFormat(definition table.Table, rabbitMQ bool) (format int) {
	for _, f := range definition {
		switch k := Named(f.Name); {
		case k.Feature == Offloading: // setting the policy raises the format instead
		case k.Format == dataformat.Trash: // likewise, turning the trash on does
		case k.Feature == WorkQueue, k.Format == dataformat.EarlyDelivery: // likewise, setting the policy raises a cluster's version
		case rabbitMQ && k.Format >= dataformat.RabbitMQ43: // earlier releases keep it as an unknown key
		default:
			format = max(format, k.Format)
		}
	}
	return format
}
