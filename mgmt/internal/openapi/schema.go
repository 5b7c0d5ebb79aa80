package openapi

import (
	"encoding/json"
	"path"
	"reflect"
	"strings"
	"time"

	"github.com/firemq/firemq/internal/ops"
	"github.com/firemq/firemq/internal/queuekey"
	"github.com/firemq/firemq/mgmt/api"
)

// keySchemas has the objects whose keys are queue arguments or policy keys. Only requests use them.
var keySchemas = map[reflect.Type]object{
	reflect.TypeFor[ops.QueueArguments]():   queuekey.ArgumentsSchema(),
	reflect.TypeFor[ops.PolicyDefinition](): queuekey.DefinitionSchema(false),
}

// unions has the JSON types of the fields that Go declares as any.
var unions = map[string]object{
	"delivery_limit":       anyOf(object{"type": "integer"}, object{"type": "string"}),
	"max_message_size":     anyOf(object{"type": "integer"}, object{"type": "string"}),
	"messages_by_priority": {"type": "object", "additionalProperties": object{"type": "integer"}},
	"missing":              anyOf(object{"type": "integer"}, object{"type": "array", "items": object{"type": "string"}}),
	"reason":               anyOf(object{"type": "string"}, object{"type": "array", "items": object{}}),
}

// prefixes keeps the type names of other packages apart from those of api and ops.
var prefixes = map[string]string{"status": "Cluster", "moves": "Move"}

// direction decides what a nil pointer means: an absent field in a request, and null in a response.
type direction bool

const (
	inRequest  direction = false
	inResponse direction = true
)

func openObject() object { return object{"type": "object", "additionalProperties": true} }

// schema follows package jsonview, which encodes a nil slice or map as an empty one. The caller may
// change the result.
func (g *generator) schema(t reflect.Type, d direction) object {
	if keys := keySchemas[t]; keys != nil {
		return g.component(t.Name(), t, func() object { return keys })
	}
	switch zero := reflect.Zero(t).Interface().(type) {
	case nil, json.RawMessage:
		return object{"type": []string{"object", "array", "string", "number", "boolean", "null"}, "items": object{}}
	case interface{ Declared() reflect.Type }:
		return g.schema(zero.Declared(), d)
	case time.Time:
		return object{"type": "string", "format": "date-time"}
	case []byte:
		return object{"type": "string", "format": "binary"}
	case []any: // RabbitMQ's lists that are always empty here
		return g.schema(reflect.TypeFor[[]ops.Empty](), d)
	case map[string]any, ops.Arguments:
		return g.component("Table", nil, openObject)
	case api.Stats:
		return g.component("Stats", t, func() object { return object{"type": "object", "additionalProperties": g.counter()} })
	}
	return g.schemaByKind(t, d)
}

func (g *generator) schemaByKind(t reflect.Type, d direction) object {
	switch zero := reflect.Zero(t); {
	case t.Kind() == reflect.Bool:
		return object{"type": "boolean"}
	case t.Kind() == reflect.String:
		return object{"type": "string"}
	case zero.CanInt():
		return object{"type": "integer", "format": "int64"}
	case zero.CanUint():
		return object{"type": "integer", "format": "int64", "minimum": 0}
	case zero.CanFloat():
		return object{"type": "number", "format": "double"}
	case t.Kind() == reflect.Pointer:
		return g.schema(t.Elem(), d)
	case t.Kind() == reflect.Slice:
		return object{"type": "array", "items": g.schema(t.Elem(), d)}
	case t.Kind() == reflect.Map:
		return object{"type": "object", "additionalProperties": g.schema(t.Elem(), d)}
	case strings.HasPrefix(t.Name(), "Page["):
		items, _ := t.FieldByName("Items")
		return g.page(items.Type)
	}
	prefix := prefixes[path.Base(t.PkgPath())]
	return g.component(prefix+strings.TrimPrefix(t.Name(), prefix), t, func() object { return g.structure(t, d) })
}

// component returns a reference. It records the name first, because a type can contain itself.
func (g *generator) component(name string, t reflect.Type, build func() object) object {
	owner, known := g.owners[name]
	if known && owner != t {
		panic("BUG: openapi: two types have the name " + name)
	}
	if !known {
		g.owners[name] = t
		g.schemas[name] = build()
	}
	return ref("schemas", name)
}

func (g *generator) structure(t reflect.Type, d direction) object {
	properties := object{}
	s := object{"type": "object", "properties": properties}
	var required []string
	for _, f := range ops.Fields(t) {
		if f.Place == ops.InBody {
			properties[f.Name] = g.field(t, f, d)
		}
		if f.Required || f.Expected {
			required = append(required, f.Name)
			s["required"] = required
		}
	}
	if t == reflect.TypeFor[ops.Node]() {
		s["additionalProperties"] = g.counter()
	}
	return s
}

func (g *generator) field(owner reflect.Type, f ops.Field, d direction) object {
	if f.Type.Kind() == reflect.Interface {
		if unions[f.Name] == nil {
			panic("BUG: openapi: add the types of " + f.Name + " to unions")
		}
		return unions[f.Name]
	}
	s := g.schema(f.Type, d)
	omitted := strings.HasSuffix(owner.FieldByIndex(f.Index).Tag.Get("json"), ",omitempty")
	if d == inResponse && f.Type.Kind() == reflect.Pointer && !omitted {
		s = anyOf(s, object{"type": "null"})
	}
	if f.Doc != "" {
		s["description"] = f.Doc
	}
	if f.Enum != "" {
		s["enum"] = strings.Split(f.Enum, ",")
	}
	if f.Min < f.Max {
		s["minimum"] = f.Min
		s["maximum"] = f.Max
	}
	if f.Default != "" && s["type"] == "string" {
		s["default"] = f.Default
	} else if f.Default != "" {
		s["default"] = json.RawMessage(f.Default)
	}
	return s
}

// counter is the value of NAME or of NAME_details.
func (g *generator) counter() object {
	return anyOf(object{"type": "number"}, g.schema(reflect.TypeFor[api.Details](), inResponse))
}

// page is the api.Page of a slice type.
func (g *generator) page(list reflect.Type) object {
	return g.component(list.Elem().Name()+"Page", list, func() object {
		s := g.structure(reflect.TypeFor[api.Page[ops.Empty]](), inResponse)
		s["properties"].(object)["items"] = g.schema(list, inResponse)
		return s
	})
}
