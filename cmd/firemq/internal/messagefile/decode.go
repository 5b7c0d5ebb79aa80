package messagefile

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/misspelt"
)

// maxExpiration is the broker's limit of ten years, in ms.
const maxExpiration = 315_360_000_000

// decode converts one JSON object.
func decode(object []byte) (*Message, error) {
	var in struct {
		record
		Body json.RawMessage `json:"body"` // keeps the order of an object's keys
	}
	d := json.NewDecoder(bytes.NewReader(object))
	d.UseNumber()
	d.DisallowUnknownFields() // a misspelt name would lose its value
	if err := d.Decode(&in); err != nil {
		return nil, explain(err)
	}
	body, err := decodeBody(in.Body, in.BodyBase64)
	if err != nil {
		return nil, err
	}
	m := &Message{Body: body}
	for _, f := range textFields(&in.record, m) {
		*f.value = f.written.unescape()
		if len(*f.value) > table.MaxName {
			return nil, fmt.Errorf("%s has %d bytes; shorten it to %d", f.name, len(*f.value), table.MaxName)
		}
		if *f.value != "" {
			m.Properties.Has |= f.has
		}
	}
	return m, in.decodeProperties(&m.Properties)
}

// explain replaces the errors of encoding/json that name Go's types.
func explain(err error) error {
	if e, ok := errors.AsType[base64.CorruptInputError](err); ok {
		return fmt.Errorf("body_base64: %w; put plain text in body instead", e)
	}
	if e, ok := errors.AsType[*json.UnmarshalTypeError](err); ok {
		wanted := map[string]string{
			"string": "a string in quotes", "slice": "a string in base64", "bool": "true or false",
			"uint8": "a number from 0 to 255", "uint64": "a whole number, without quotes or a sign",
			"map": "an object", "struct": "an object",
		}
		return fmt.Errorf("%s must be %s", strings.TrimPrefix(e.Field, "record."), wanted[e.Type.Kind().String()])
	}
	if name, ok := strings.CutPrefix(err.Error(), "json: unknown field "); ok {
		return fmt.Errorf("unknown field %.60s; %s", name, fieldFix(strings.Trim(name, `"`)))
	}
	return err
}

// fieldFix advises on an unknown field. encoding/json does not say in which object it is.
func fieldFix(name string) string {
	switch {
	case slices.Contains(propertyKeys, name):
		return "move it into properties"
	case slices.Contains(recordKeys, name):
		return "move it out of properties"
	}
	name = name[:min(len(name), table.MaxName)] // bounds the work for a huge key
	if meant, ok := misspelt.Meant(name, slices.Concat(recordKeys, propertyKeys)); ok {
		return fmt.Sprintf("did you mean %q?", meant)
	}
	return "correct or remove it, and put your own data in body or headers"
}

// decodeBody also accepts JSON that is not in a string, as jq's fromjson leaves it.
func decodeBody(plain json.RawMessage, binary *[]byte) ([]byte, error) {
	hasPlain := plain != nil && string(plain) != "null"
	switch {
	case hasPlain == (binary != nil):
		return nil, errors.New("a message needs exactly one of body and body_base64")
	case !hasPlain:
		return *binary, nil
	case plain[0] == '"':
		var s string
		err := json.Unmarshal(plain, &s)
		return []byte(s), err
	}
	var b bytes.Buffer
	err := json.Compact(&b, plain)
	return b.Bytes(), err
}

// decodeProperties sets the properties that are not strings.
func (r *record) decodeProperties(p *table.Properties) (err error) {
	p.Has |= table.HasDeliveryMode
	p.DeliveryMode = Persistent
	if r.Transient {
		p.DeliveryMode = Transient
	}
	if ms := r.Properties.Expiration; ms != nil {
		if *ms > maxExpiration {
			return fmt.Errorf("the expiration of %d ms exceeds ten years; lower or remove it", *ms)
		}
		p.Has |= table.HasExpiration
		p.Expiration = strconv.FormatUint(*ms, 10)
	}
	if r.Properties.Timestamp != nil {
		p.Has |= table.HasTimestamp
		p.Timestamp = *r.Properties.Timestamp
	}
	if r.Properties.Priority != nil {
		p.Has |= table.HasPriority
		p.Priority = *r.Properties.Priority
	}
	if len(r.Headers) > 0 {
		p.Has |= table.HasHeaders
	}
	p.Headers, err = decodeTable(r.Headers, r.HeaderTypes)
	if err != nil {
		return fmt.Errorf("header %w", err)
	}
	if p.Headers.Validate() != nil {
		return fmt.Errorf("a header's name can have %d bytes, and its value %d levels of nesting", table.MaxName, table.MaxDepth)
	}
	return nil
}
