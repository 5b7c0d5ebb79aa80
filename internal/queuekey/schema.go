package queuekey

import (
	"math"
	"strings"
)

// Schema is a JSON Schema of draft 2020-12, which OpenAPI 3.1 uses.
//
// The schemas describe requests. A response can have other values, because stored queues and imported
// policies keep invalid ones. Both may also have unknown keys.
type Schema = map[string]any

// ArgumentsSchema describes the arguments of a queue.
func ArgumentsSchema() Schema {
	properties := Schema{}
	for _, k := range All {
		if k.Argument != 0 {
			properties[k.argumentName] = k.Value.schema(k.description() + " Queue types: " + k.Argument.String() + ".")
		}
	}
	return Schema{"type": "object", "properties": properties, "additionalProperties": true}
}

// DefinitionSchema describes the definition of a policy or an operator policy.
func DefinitionSchema(operator bool) Schema {
	properties := Schema{}
	for _, k := range All {
		if k.InPolicy(operator) {
			properties[k.Name] = k.ValueInPolicy().schema(k.description() + mergeHelp[k.Merge])
		}
	}
	return Schema{"type": "object", "properties": properties, "additionalProperties": true, "minProperties": 1}
}

var mergeHelp = [...]string{
	LowerWins:    " If the queue also has the argument, the lower value applies.",
	ArgumentWins: " The queue's argument takes precedence.",
	PolicyWins:   " It takes precedence over the queue's argument.",
}

func (k *Key) description() string {
	if k.Ignored != "" {
		return "Has no effect, because " + k.Ignored + "."
	}
	return k.Help
}

func (s Scope) String() string {
	var names []string
	for i, name := range []string{"classic", "quorum", "stream", "exchange"} {
		if s&(1<<i) != 0 {
			names = append(names, name)
		}
	}
	return strings.Join(names, ", ")
}

// schema omits the spelling of numbers and Booleans as text, so that generated clients get plain types.
func (v Value) schema(description string) Schema {
	s := Schema{}
	switch v.Kind {
	case Integer:
		s = Schema{"type": "integer", "format": "int64"}
		if v.Min > math.MinInt64 {
			s["minimum"] = v.Min
		}
		if v.Max < math.MaxInt64 {
			s["maximum"] = v.Max
		}
	case Boolean:
		s = Schema{"type": "boolean"}
	case Text, Any: // Any is an unchecked argument, for which clients send text
		s = Schema{"type": "string"}
	case NonEmptyText:
		s = Schema{"type": "string", "minLength": 1}
	case Choice:
		s = Schema{"type": "string", "enum": v.Choices}
	case Age:
		s = Schema{"type": "string", "pattern": "^0*[1-9][0-9]{0,17}[YMDhms]$"}
	case CleanupPolicy:
		s = Schema{"type": "string", "pattern": "^(delete|compact)(, ?(delete|compact))?$"}
	case Rate:
		s = Schema{"type": "number", "minimum": MinRate, "maximum": MaxRate}
	case GroupSource:
		s = Schema{"type": "string", "pattern": "^(" + GroupByHeader + ".+|" + GroupByRoutingKey + "|" + GroupByID + ")$"}
	case Ratio:
		s = Schema{"type": "number", "minimum": 0, "maximum": 1}
	}
	s["description"] = description
	return s
}
