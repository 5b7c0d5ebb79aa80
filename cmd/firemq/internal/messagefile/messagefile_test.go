package messagefile

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"reflect"
	"slices"
	"strings"
	"testing"

	"golang.org/x/text/encoding/unicode"
	"pgregory.net/rapid"

	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/seeded"
)

func readAll(file string) (list []*Message, err error) {
	for m, err := range Read(strings.NewReader(file), MaxBody) {
		if err != nil {
			return list, err
		}
		list = append(list, m)
	}
	return list, nil
}

func drawText(t *rapid.T) string { return string(rapid.SliceOfN(rapid.Byte(), 1, 8).Draw(t, "text")) }

func drawValue(t *rapid.T, depth int) table.Value {
	n := rapid.Uint64().Draw(t, "number")
	choices := []table.Value{
		table.VoidValue(), table.BoolValue(n%2 == 0), table.IntValue(-int64(n)), table.TimeValue(int64(n)), table.Int32Value(int32(n)),
		table.StringValue(drawText(t)), table.BytesValue([]byte(drawText(t))), table.BytesValue(nil),
		table.FloatValue(rapid.Float64().Draw(t, "float64")), table.FloatValue(float64(n)),
		{Kind: table.Float32, Num: uint64(math.Float32bits(rapid.Float32().Draw(t, "float32")))},
		{Kind: table.Int8, Num: uint64(int8(n))}, {Kind: table.Uint8, Num: uint64(uint8(n))},
		{Kind: table.Int16, Num: uint64(int16(n))}, {Kind: table.Uint16, Num: uint64(uint16(n))},
		{Kind: table.Uint32, Num: uint64(uint32(n))}, {Kind: table.Decimal, Num: uint64(uint32(n)), Scale: rapid.Byte().Draw(t, "scale")},
	}
	if depth > 0 && rapid.Bool().Draw(t, "nested") {
		a, b := drawValue(t, depth-1), drawValue(t, depth-1)
		choices = []table.Value{table.ArrayValue(a, b), table.TableValue(table.Table{{Name: "a", Value: a}, {Name: "b", Value: b}})}
	}
	return rapid.SampledFrom(choices).Draw(t, "value")
}

func TestMessagesSurviveAFile(t *testing.T) {
	seeded.Check(t, func(t *rapid.T) {
		want := &Message{Line: 1, Body: []byte(drawText(t)), Properties: table.Properties{
			Has: table.AllPresent, Expiration: "0", Timestamp: rapid.Uint64().Draw(t, "timestamp"), Priority: rapid.Byte().Draw(t, "priority"),
			DeliveryMode: rapid.Uint8Range(Transient, Persistent).Draw(t, "mode"), Headers: table.Table{{Name: drawText(t), Value: drawValue(t, 3)}},
		}}
		for _, f := range textFields(new(record), want) {
			*f.value = drawText(t)
		}
		line, _ := want.Encode()
		if got, err := readAll(string(line)); !reflect.DeepEqual(got, []*Message{want}) {
			t.Fatalf("%s is read differently, error %v", line, err)
		}
	})
}

func TestOddFloatsAreStrings(t *testing.T) {
	values, types := encodeTable(table.Table{
		{Name: "a", Value: table.ArrayValue(table.FloatValue(math.Inf(1)), table.FloatValue(1.5))},
		{Name: "b", Value: table.FloatValue(math.Inf(-1))},
	})
	got := must.Get(json.Marshal([]any{values, types}))(t)
	if string(got) != `[{"a":["+Inf",1.5],"b":"-Inf"},{"a":["float64",null],"b":"float64"}]` {
		t.Errorf("%s", got)
	}
}

func TestDecimalsWithAnExponent(t *testing.T) {
	for literal, want := range map[string]string{"1.50E+00": "150e-2", "1e-05": "1e-5", "1.5e3": "1500e-0"} {
		if got := must.Get(parseDecimal(literal))(t).String(); got != want {
			t.Errorf("%s is %s, want %s", literal, got, want)
		}
	}
}

func TestPropertiesHaveTheKeysOfTheProtocol(t *testing.T) {
	var m map[string]any
	all := properties{"a", "b", "c", "d", new(uint64), "e", new(uint64), "f", "g", "h", new(uint8), ""}
	must.Succeed(t, json.Unmarshal(must.Get(json.Marshal(all))(t), &m))
	want := "[app_id content_encoding content_type correlation_id expiration message_id priority reply_to timestamp type user_id]"
	if got := fmt.Sprint(slices.Sorted(maps.Keys(m))); got != want {
		t.Error(got)
	}
}

const (
	first  = `{"body":"é }\"\\"}`
	second = `{"body":"{\"b\":1,\"a\":2}"}`
)

func TestEditedFilesAreAccepted(t *testing.T) {
	utf16 := func(order unicode.Endianness) string {
		return must.Get(unicode.UTF16(order, unicode.UseBOM).NewEncoder().String(first + "\r\n" + second + "\r\n"))(t)
	}
	for file, secondLine := range map[string]int{
		first + "\n" + second: 2,
		"\ufeff" + first + "\r\n\r\n\ufeff" + second + " \r\n":             3,
		"[\n" + first + ",\n" + second + ",\n]\n":                          3,
		"# note\n" + first + "\n// " + first + "\n" + second:               4,
		first + "\n{\n \"body\": {\n  \"b\": 1, \"a\": 2},\n}":             2,
		first + `{"body":{"b":1,"a":2},"header_types":{"removed":"int8"}}`: 1,
		utf16(unicode.LittleEndian):                                        2,
		utf16(unicode.BigEndian):                                           2,
	} {
		got, err := readAll(file)
		if err != nil || len(got) != 2 || string(got[0].Body) != `é }"\` || string(got[1].Body) != `{"b":1,"a":2}` || got[1].Line != secondLine {
			t.Errorf("%q: %d messages, error %v", file, len(got), err)
		}
	}
}

var mistakes = map[string]string{
	`hello`:                         `line 2: unexpected character 'h'`,
	`{"body":"a}` + "\n":            `line 2: a string does not end`,
	`{"body":"a"` + "\n" + first:    `line 3, in the message from line 2: an object starts`,
	`{"body":"a"` + "\n":            `line 2: the file ends inside this message`,
	"[" + first:                     `line 2: the file ends inside an array`,
	"{\n\"body\": 'a'\n}":           `line 3, in the message from line 2: invalid JSON`,
	"{\"body\":\"\xe9\"}":           `line 2: the text is not UTF-8`,
	"{\x00\"\x00":                   `line 2: the file is binary`,
	`{"body":"a","body":"b"}`:       `line 2: the key "body" is repeated`,
	`{"body":"","body_base64":""}`:  `line 2: a message needs exactly one`,
	`{"body":null}`:                 `line 2: a message needs exactly one`,
	`{"body_base64":"plain text"}`:  `line 2: body_base64: illegal base64`,
	`{"body":"","routingkey":"k"}`:  `line 2: unknown field "routingkey"; did you mean "routing_key"?`,
	`{"body":"","customer":1}`:      `line 2: unknown field "customer"; correct or remove it`,
	`{"body":"","priority":1}`:      `line 2: unknown field "priority"; move it into properties`,
	`{"properties":{"headers":{}}}`: `line 2: unknown field "headers"; move it out of properties`,
	`{“body”:"a"}`:                  `line 2: unexpected character '“' outside a string`,
	"{\"body\":\u00a0\"a\"}":        `line 2: unexpected character '\u00a0' outside a string`,
	strings.Repeat(`{"body":`, 2e3): `line 2: objects are nested`,

	`{"body":"","properties":{"priority":256}}`:                          `line 2: properties.priority must be a number from 0 to 255`,
	`{"body":"","properties":{"expiration":315360000001}}`:               `line 2: the expiration`,
	`{"body":"","exchange":"` + strings.Repeat("x", 256) + `"}`:          `line 2: exchange has 256 bytes`,
	`{"body":"","headers":{"` + strings.Repeat("x", 256) + `":1}}`:       `line 2: a header's name`,
	`{"body":"","headers":{"n":9223372036854775808}}`:                    `line 2: header "n": "9223372036854775808" is not a valid`,
	`{"body":"","headers":{"n":[128]},"header_types":{"n":["int8"]}}`:    `line 2: header "n": item 1: "128" is not a valid`,
	`{"body":"","headers":{"n":[1]},"header_types":{"n":["int8",null]}}`: `line 2: header "n": the array has 1 items and 2 types`,
	`{"body":"","headers":{"n":true},"header_types":{"n":"int8"}}`:       `line 2: header "n": the value does not have the type`,
	`{"body":"","headers":{"n":1},"header_types":{"n":"int"}}`:           `line 2: header "n": unknown type "int"; use int8`,
}

func TestKeysMatchTheTypes(t *testing.T) {
	for typ, keys := range map[reflect.Type][]string{reflect.TypeFor[record](): recordKeys, reflect.TypeFor[properties](): propertyKeys} {
		var tags []string
		for field := range typ.Fields() {
			tags = append(tags, strings.TrimSuffix(field.Tag.Get("json"), ",omitempty"))
		}
		if !slices.Equal(keys, tags) {
			t.Errorf("%s has the keys %q, but the list has %q", typ, tags, keys)
		}
	}
}

func TestErrorsNameTheirLine(t *testing.T) {
	for mistake, want := range mistakes {
		if _, err := readAll(first + "\n" + mistake); err == nil || !strings.HasPrefix(err.Error(), want) {
			t.Errorf("%.80q: %v, want %s", mistake, err, want)
		}
	}
}

func FuzzRead(f *testing.F) {
	f.Add(first + `{"body_base64":"/w==","headers":{"d":[1.50,"NaN"]},"header_types":{"d":["decimal","float32"]}}`)
	for mistake := range mistakes {
		f.Add(mistake)
	}
	f.Fuzz(func(t *testing.T, file string) {
		must.Succeed(t, CheckSizes(strings.NewReader(file), MaxBody))
		list, err := readAll(file)
		if err != nil && !strings.HasPrefix(err.Error(), "line ") {
			t.Fatal(err)
		}
		for _, m := range list {
			line := must.Get(m.Encode())(t)
			again := must.Get(must.Get(readAll(string(line)))(t)[0].Encode())(t)
			if !bytes.Equal(line, again) {
				t.Fatalf("%s became %s", line, again)
			}
		}
	})
}

func TestResultsTellUnconfirmedFromUnsent(t *testing.T) {
	r, refused := NewResults([]int{1, 3, 5, 7, 9}), errors.New("refused")
	for range 4 {
		r.Next()
	}
	r.Record(1, nil)
	r.Record(2, refused)
	r.Record(3, nil)
	const want = "line 3: refused; confirmed: 2 of 5 messages; unconfirmed lines: 3, 7-9; nothing was sent from line 9"
	if r.Next() || r.Explain(refused).Error() != want {
		t.Error(r.Explain(refused))
	}
}

// endless is a body that never ends.
type endless struct{ read int }

func (r *endless) Read(p []byte) (int, error) {
	for i := range p {
		p[i] = 'x'
	}
	r.read += len(p)
	return len(p), nil
}

func TestOversizedBodyIsNotBuffered(t *testing.T) {
	const limit = 300_000
	var body endless
	for _, err := range Read(io.MultiReader(strings.NewReader(`{"body": "`), &body), limit) {
		if !errors.Is(err, ErrTooLarge) || body.read > 2*limit+maxMetadata {
			t.Errorf("%v after %d bytes", err, body.read)
		}
	}
	for m, err := range Read(strings.NewReader(`{"body": "`+strings.Repeat(`\u0001`, limit)+`"}`), limit) {
		if err != nil || len(m.Body) != limit {
			t.Errorf("a body of escapes within the limit: %v", err)
		}
	}
}

func TestCheckSizes(t *testing.T) {
	const limit = 4 << 20
	text := strings.Repeat("€", limit/3) + "x" // the skipped parts end inside a character
	for i, c := range []struct {
		message  string
		tooLarge bool
	}{
		{`{"body": "` + text + `"}`, false},
		{`{"body": "` + text + `\n"}`, true},
		{`{"body": "` + strings.Repeat(`\"`, limit) + `"}`, false},
		{`{"body_base64": "` + strings.Repeat("AAAA", limit/3) + `"}`, false},
		{`{"body_base64": "` + strings.Repeat("AAAA", limit/2) + `"}`, true},
	} {
		err := CheckSizes(strings.NewReader("{}\n"+c.message), limit)
		if errors.Is(err, ErrTooLarge) != c.tooLarge || err != nil && !strings.HasPrefix(err.Error(), "line 2:") {
			t.Errorf("case %d: %v", i, err)
		}
	}
	s := newScanner(strings.NewReader(`{"body": "`+text+`"}`), limit)
	s.skims = true
	if err := s.scan(); err != nil || cap(s.object) > 2*maxMetadata {
		t.Errorf("the scanner has kept %d bytes: %v", cap(s.object), err)
	}
}
