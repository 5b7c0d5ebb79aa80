package kafkaquota

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math"
	"net/url"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Component is that of the runtime parameters that store the quotas. A parameter's name is an Entity,
// and its value has the Values.
const Component = "kafka-quota"

const (
	defaultName   = "<default>"
	maxNameLength = 255 // of any parameter
)

// Types has Kafka's names for the parts of an Entity.
var Types = [...]string{"user", "client-id"}

// Entity selects clients by their user, their client ID or both.
type Entity [len(Types)]Part

// Part is one criterion of an Entity. The zero value is absent.
type Part struct {
	Present bool
	Name    string // empty for the default, which matches every name
}

var escaper = strings.NewReplacer("%", "%25", ",", "%2C", "<", "%3C")

// String returns the name of the parameter, such as "user=alice,client-id=<default>".
func (e Entity) String() string {
	var parts []string
	for i, p := range e {
		if p.Name != "" {
			parts = append(parts, Types[i]+"="+escaper.Replace(p.Name))
		} else if p.Present {
			parts = append(parts, Types[i]+"="+defaultName)
		}
	}
	return strings.Join(parts, ",")
}

// Check reports why the entity cannot have a quota.
func (e Entity) Check() error {
	switch name := e.String(); {
	case name == "":
		return errors.New("the entity is empty; name a user, a client ID or both")
	case len(name) > maxNameLength:
		return fmt.Errorf("the entity has %d bytes, but the limit is %d; use shorter names", len(name), maxNameLength)
	case !utf8.ValidString(name) || strings.ContainsFunc(name, unicode.IsControl):
		return errors.New("the entity's names must be UTF-8 without control characters")
	}
	return nil
}

// ParseEntity accepts only the spelling of String, so that an entity cannot have two parameters.
func ParseEntity(name string) (e Entity, err error) {
	for part := range strings.SplitSeq(name, ",") {
		kind, escaped, _ := strings.Cut(part, "=")
		i := slices.Index(Types[:], kind)
		if i < 0 {
			break
		}
		e[i].Present = true
		if escaped != defaultName {
			e[i].Name, _ = url.PathUnescape(escaped) // an error fails the comparison below
		}
	}
	if e.String() != name {
		return e, errors.New("the name must be user=NAME, client-id=NAME or user=NAME,client-id=NAME, where NAME can be " + defaultName)
	}
	return e, e.Check()
}

// Direction is an index of Keys and Values.
type Direction int

// The directions.
const (
	Produce Direction = iota
	Fetch
)

// Keys has Kafka's names for the quotas.
var Keys = [...]string{"producer_byte_rate", "consumer_byte_rate"}

// Values has the quotas of an entity in bytes per second, or 0 for none.
type Values [len(Keys)]float64

// Set validates and sets one quota.
func (v *Values) Set(key string, value float64) error {
	i := slices.Index(Keys[:], key)
	if i < 0 {
		return unsupported(key)
	}
	if value < 1 || value > math.MaxInt64 || value != math.Trunc(value) {
		return fmt.Errorf("%s must be a whole number of bytes per second from 1 to 2^63, and not %v; delete the quota to allow any rate", key, value)
	}
	v[i] = value
	return nil
}

// Remove also accepts Kafka's other quotas, because tools remove all that they do not set.
func (v *Values) Remove(key string) error {
	if i := slices.Index(Keys[:], key); i >= 0 {
		v[i] = 0
	} else if key != "request_percentage" && key != "controller_mutation_rate" {
		return unsupported(key)
	}
	return nil
}

func unsupported(key string) error {
	return fmt.Errorf("FireMQ does not support the quota %.100q; use %s or %s", key, Keys[Produce], Keys[Fetch])
}

// String returns the value of the parameter, which is a JSON object.
func (v Values) String() string {
	var fields []string
	for i, value := range v {
		if value > 0 {
			fields = append(fields, fmt.Sprintf("%q:%.0f", Keys[i], value))
		}
	}
	return "{" + strings.Join(fields, ",") + "}"
}

// Quota is the content of one parameter.
type Quota struct {
	Entity Entity
	Values Values
}

// Parse validates a parameter.
func Parse(name, value string) (q Quota, err error) {
	q.Entity, err = ParseEntity(name)
	if err == nil {
		err = q.Values.parse(value)
	}
	if err != nil {
		return Quota{}, fmt.Errorf("invalid Kafka quota %.300q: %w", name, err)
	}
	return q, nil
}

func (v *Values) parse(text string) error {
	var fields map[string]float64
	if json.Unmarshal([]byte(text), &fields) != nil || len(fields) == 0 {
		return fmt.Errorf("the value must be an object with a number for %s, %s or both", Keys[Produce], Keys[Fetch])
	}
	for _, key := range slices.Sorted(maps.Keys(fields)) {
		if err := v.Set(key, fields[key]); err != nil {
			return err
		}
	}
	return nil
}
