package rabbitmqadmin

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/firemq/firemq/mgmt/api"
)

// operation is a command with named arguments.
type operation struct {
	// path has a segment {FIELD} for each field that is not sent in the body.
	method, path string
	// Both lists are separated by spaces. An optional field can have a default: "durable=true".
	required, optional string
}

const bindingPath = "bindings/{vhost}/e/{source}/{destination_type}/{destination}"

var operations = map[string]operation{
	"declare exchange":        {"PUT", "exchanges/{vhost}/{name}", "name type", "durable=true auto_delete=false internal=false arguments={}"},
	"declare queue":           {"PUT", "queues/{vhost}/{name}", "name", "durable=true auto_delete=false arguments={} queue_type type node"},
	"declare stream":          {"PUT", "queues/{vhost}/{name}", "name", "expiration max_length_bytes stream_max_segment_size_bytes arguments={}"},
	"declare binding":         {"POST", bindingPath, "source destination", "destination_type=queue routing_key= arguments={}"},
	"declare vhost":           {"PUT", "vhosts/{name}", "name", "tracing default_queue_type description"},
	"declare user":            {"PUT", "users/{name}", "name tags", "password password_hash hashing_algorithm"},
	"declare permission":      {"PUT", "permissions/{vhost}/{user}", "vhost user configure write read", ""},
	"declare parameter":       {"PUT", "parameters/{component}/{vhost}/{name}", "component name value", ""},
	"declare policy":          {"PUT", "policies/{vhost}/{name}", "name pattern definition", "priority=0 apply_to"},
	"declare operator_policy": {"PUT", "operator-policies/{vhost}/{name}", "name pattern definition", "priority=0 apply_to"},
	"declare vhost_limit":     {"PUT", "vhost-limits/{vhost}/{name}", "vhost name value", ""},
	"declare user_limit":      {"PUT", "user-limits/{user}/{name}", "user name value", ""},

	"delete exchange": {"DELETE", "exchanges/{vhost}/{name}", "name", "idempotently"},
	"delete queue":    {"DELETE", "queues/{vhost}/{name}", "name", "idempotently"},
	"delete stream":   {"DELETE", "queues/{vhost}/{name}", "name", "idempotently"},
	"delete binding": {
		"DELETE", bindingPath + "/{properties_key}", "source destination_type destination", "properties_key routing_key arguments idempotently",
	},
	"delete vhost":           {"DELETE", "vhosts/{name}", "name", "idempotently"},
	"delete user":            {"DELETE", "users/{name}", "name", "idempotently"},
	"delete permission":      {"DELETE", "permissions/{vhost}/{user}", "vhost user", "idempotently"},
	"delete parameter":       {"DELETE", "parameters/{component}/{vhost}/{name}", "component name", "idempotently"},
	"delete policy":          {"DELETE", "policies/{vhost}/{name}", "name", "idempotently"},
	"delete operator_policy": {"DELETE", "operator-policies/{vhost}/{name}", "name", "idempotently"},
	"delete vhost_limit":     {"DELETE", "vhost-limits/{vhost}/{name}", "vhost name", "idempotently"},
	"delete user_limit":      {"DELETE", "user-limits/{user}/{name}", "user name", "idempotently"},

	"close connection": {"DELETE", "connections/{name}", "name", ""},
	"purge queue":      {"DELETE", "queues/{vhost}/{name}/contents", "name", ""},

	"publish": {"POST", "exchanges/{vhost}/{exchange}/publish", "routing_key", "exchange=amq.default payload payload_encoding=string properties={}"},
	"get":     {"POST", "queues/{vhost}/{queue}/get", "queue", "count=1 ackmode=ack_requeue_true encoding=auto payload_file"},
}

// All other fields are text, even if they look like JSON.
var (
	objectFields  = []string{"arguments", "definition", "properties"}
	jsonFields    = []string{"value", "priority", "count", "max_length_bytes", "stream_max_segment_size_bytes"}
	booleanFields = []string{"durable", "auto_delete", "internal", "tracing", "idempotently"}
)

// queueArguments are the fields that stand for an argument of a queue.
var queueArguments = map[string]string{
	"queue_type": "x-queue-type", "type": "x-queue-type", "expiration": "x-max-age",
	"max_length_bytes": "x-max-length-bytes", "stream_max_segment_size_bytes": "x-stream-max-segment-size-bytes",
}

func (op operation) accepts(field string) bool {
	return slices.ContainsFunc(strings.Fields(op.required+" "+op.optional), func(entry string) bool {
		name, _, _ := strings.Cut(entry, "=")
		return name == field
	})
}

func (op operation) usage() string {
	text := strings.ReplaceAll(op.required, " ", "=... ") + "=..."
	for entry := range strings.FieldsSeq(op.optional) {
		if !strings.Contains(entry, "=") {
			entry += "=..."
		}
		text += " [" + entry + "]"
	}
	return text
}

// values are the fields of a request. JSON that the user wrote stays raw, so numbers keep their type.
type values map[string]any

func (v values) text(name string) string {
	text, _ := v[name].(string)
	return text
}

// readFields combines the arguments of both syntaxes with the defaults.
func (s *session) readFields(op operation, words []string) (values, error) {
	fields := maps.Clone(s.fields)
	for i, word := range words {
		name, value, found := strings.Cut(word, "=")
		switch {
		case !found:
			return nil, usagef("argument %d is not in the name=value format; expected %s", i+1, op.usage())
		case !op.accepts(fieldName(name)):
			return nil, usagef("argument %q is not recognised; expected %s", name, op.usage())
		}
		fields[fieldName(name)] = value
	}
	defaults := strings.Fields(op.optional)
	if len(s.fields) > 0 || !op.accepts("vhost") {
		defaults = append(defaults, "vhost="+cmp.Or(s.settings["vhost"], s.settings["declare-vhost"], "/"))
	}
	if len(s.fields) > 0 {
		defaults = append(defaults, version2Defaults[s.words[0]]...)
	}
	for _, entry := range defaults {
		name, value, hasDefault := strings.Cut(entry, "=")
		if _, given := fields[name]; hasDefault && !given {
			fields[name] = value
		}
	}
	for name := range strings.FieldsSeq(op.required) {
		if _, given := fields[name]; !given {
			return nil, usagef("mandatory argument %q is required", name)
		}
	}
	v := values{}
	for name, text := range fields {
		value, err := convertField(name, text)
		if err != nil {
			return nil, err
		}
		v[name] = value
	}
	return v, nil
}

// version2Defaults are the fields that only version 2 lets a command omit, by object.
var version2Defaults = map[string][]string{"exchange": {"type=direct"}, "user": {"tags="}}

func convertField(name, text string) (any, error) {
	switch {
	case slices.Contains(objectFields, name):
		var object map[string]json.RawMessage
		err := json.Unmarshal([]byte(text), &object)
		if err != nil || object == nil {
			return nil, usagef(`%s must be a JSON object, such as '{"key":"value"}'`, name)
		}
		return object, nil
	case slices.Contains(jsonFields, name):
		if !json.Valid([]byte(text)) {
			return nil, usagef("%s is not valid JSON; check its quotes", name)
		}
		return json.RawMessage(text), nil
	case slices.Contains(booleanFields, name):
		if !strings.EqualFold(text, "true") && !strings.EqualFold(text, "false") {
			return nil, usagef("%s must be true or false", name)
		}
		return strings.EqualFold(text, "true"), nil
	}
	return text, nil
}

// expand fills a path's placeholders. An empty name would address another resource.
func (v values) expand(template string) (string, error) {
	segments := strings.Split(template, "/")
	for i, segment := range segments {
		if segment[0] != '{' {
			continue
		}
		name := strings.Trim(segment, "{}")
		switch text := v.text(name); {
		case text == "":
			return "", usagef("%s must not be empty", name)
		case name != "destination_type":
			segments[i] = text
		case text == "queue" || text == "exchange" || text == "q" || text == "e":
			segments[i] = text[:1]
		default:
			return "", usagef("destination_type must be queue or exchange")
		}
	}
	return api.Path(segments[0], segments[1:]...), nil
}

func (s *session) send(op operation, v values) ([]byte, error) {
	path, err := v.expand(op.path)
	if err != nil {
		return nil, err
	}
	if op.method == "DELETE" {
		return s.request(op.method, path, nil)
	}
	body := maps.Clone(v)
	maps.DeleteFunc(body, func(name string, _ any) bool { return name == "vhost" || strings.Contains(op.path, "{"+name+"}") })
	return s.request(op.method, path, body)
}

// change runs declare, delete, close and purge.
func (s *session) change() error {
	if len(s.words) == 0 {
		return usagef("specify the type of object to %s", s.verb)
	}
	object := s.words[0]
	name := s.verb + " " + object
	op, known := operations[name]
	if !known {
		return usagef("cannot %s an object of type %q", s.verb, object)
	}
	v, err := s.readFields(op, s.words[1:])
	if err != nil {
		return err
	}
	err = s.prepare(name, v)
	if err == nil {
		_, err = s.send(op, v)
	}
	if errors.Is(err, errNotFound) && v["idempotently"] == true {
		return s.report(object + " does not exist")
	}
	if err != nil {
		return err
	}
	return s.report(object + " " + s.verb + "d")
}

// prepare translates the fields that the API names differently or does not have.
func (s *session) prepare(command string, v values) error {
	switch command {
	case "declare stream":
		v["type"], v["durable"] = "stream", true
		return moveQueueArguments(v)
	case "declare queue":
		arguments, _ := v["arguments"].(map[string]json.RawMessage)
		if len(s.fields) > 0 && arguments["x-queue-type"] == nil {
			arguments["x-queue-type"] = json.RawMessage(`"classic"`) // version 2 ignores the vhost's default
		}
		return moveQueueArguments(v)
	case "declare policy", "declare operator_policy":
		if target, given := v["apply_to"]; given {
			v["apply-to"] = target
			delete(v, "apply_to")
		}
	case "declare user":
		if v["password"] == nil && v["password_hash"] == nil {
			return usagef("either password or password_hash is required")
		}
		if algorithm := strings.ToLower(v.text("hashing_algorithm")); strings.HasPrefix(algorithm, "sha") {
			v["hashing_algorithm"] = "rabbit_password_hashing_" + algorithm
		}
	case "delete binding":
		return s.findBinding(v)
	}
	return nil
}

func moveQueueArguments(v values) error {
	arguments, _ := v["arguments"].(map[string]json.RawMessage)
	for field, argument := range queueArguments {
		if value, given := v[field]; given {
			encoded, err := json.Marshal(value)
			if err != nil {
				return err
			}
			arguments[argument] = encoded
			delete(v, field)
		}
	}
	return nil
}

// findBinding sets properties_key from the routing key and arguments. The API reports success for
// the deletion of a binding that does not exist, so a given key is checked too.
func (s *session) findBinding(v values) error {
	path, err := v.expand(bindingPath)
	if err != nil {
		return err
	}
	response, err := s.request("GET", path, nil)
	if err != nil {
		return err
	}
	var bindings []struct {
		RoutingKey    string                     `json:"routing_key"`
		PropertiesKey string                     `json:"properties_key"`
		Arguments     map[string]json.RawMessage `json:"arguments"`
	}
	err = decode(response, &bindings)
	if err != nil {
		return err
	}
	key := v.text("properties_key")
	arguments, _ := v["arguments"].(map[string]json.RawMessage)
	sameJSON := func(a, b json.RawMessage) bool { return inlineJSON(a) == inlineJSON(b) }
	for _, b := range bindings {
		matches := b.RoutingKey == v.text("routing_key") && maps.EqualFunc(b.Arguments, arguments, sameJSON)
		if key == "" && matches || key != "" && key == b.PropertiesKey {
			v["properties_key"] = b.PropertiesKey
			return nil
		}
	}
	return fmt.Errorf("%w: %s has no such binding; see 'list bindings source destination properties_key'", errNotFound, path)
}
