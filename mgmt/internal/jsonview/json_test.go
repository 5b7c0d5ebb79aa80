package jsonview

import (
	"encoding/json"
	"math"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/firemq/firemq/internal/seeded"
	"github.com/firemq/firemq/mgmt/api"
)

func TestEncode(t *testing.T) {
	type inner struct {
		B int `json:"b"`
	}
	type outer struct {
		inner
		A    string         `json:"a"`
		Gone string         `json:"gone,omitempty"`
		List []int          `json:"list"`
		Map  map[string]any `json:"map"`
		Ptr  *string        `json:"ptr"`
		F    float64        `json:"f"`
		S    api.Stats      `json:"s,omitempty"`
	}
	v := outer{inner: inner{7}, A: "x", List: []int{1}, Map: map[string]any{"k": nil}, F: 2, S: api.Stats{{Name: "ack", Total: 3, Details: api.Details{Rate: 0.5}}}}
	for cols, want := range map[string]string{
		"":                         `{"b":7,"a":"x","list":[1],"map":{"k":null},"ptr":null,"f":2.0,"s":{"ack":3,"ack_details":{"rate":0.5}}}`,
		"a":                        `{"a":"x"}`,
		"b,map.k,map.x":            `{"b":7,"map":{"k":null}}`,
		"s.ack_details.rate":       `{"s":{"ack_details":{"rate":0.5}}}`,
		"s,s.ack":                  `{"s":{"ack":3,"ack_details":{"rate":0.5}}}`,
		"s.ack,s":                  `{"s":{"ack":3,"ack_details":{"rate":0.5}}}`,
		"nothing":                  `{}`,
		strings.Repeat("a.", 1000): `{"a":"x"}`,
	} {
		if got := string(Encode(nil, v, ParseColumns(cols))); got != want {
			t.Errorf("columns %.20q\ngot  %s\nwant %s", cols, got, want)
		}
	}
	if got := string(Encode(nil, []outer{v, v}, ParseColumns("b"))); got != `[{"b":7},{"b":7}]` {
		t.Error(got)
	}
}

func TestEncodeText(t *testing.T) {
	for s, want := range map[string]string{
		"": `""`, `a"b\c`: `"a\"b\\c"`, "\n\r\t\x00\x1f": `"\n\r\t\u0000\u001f"`, "ü€": `"ü€"`, "<&>": `"<&>"`, "\xff": "\"\xff\"",
	} {
		if got := string(appendText(nil, s)); got != want {
			t.Errorf("%q: %s, want %s", s, got, want)
		}
		var back string
		if err := json.Unmarshal(appendText(nil, s), &back); s != "\xff" && (err != nil || back != s) {
			t.Errorf("%q comes back as %q: %v", s, back, err)
		}
	}
	for f, want := range map[float64]string{0: "0.0", 1: "1.0", 0.5: "0.5", 1e21: "1e+21", math.Inf(1): "null"} {
		if got := string(AppendFloat(nil, f)); got != want {
			t.Errorf("%v: %s, want %s", f, got, want)
		}
	}
}

func FuzzText(f *testing.F) {
	f.Add("a\"\\\n\x00\xff")
	f.Fuzz(func(t *testing.T, s string) {
		var got string
		if err := json.Unmarshal(appendText(nil, s), &got); err != nil {
			t.Fatal(err)
		}
		if utf8.ValidString(s) && got != s {
			t.Fatalf("%q comes back as %q", s, got)
		}
	})
}

func TestSortBy(t *testing.T) {
	type item struct {
		N int       `json:"n"`
		S string    `json:"s"`
		M api.Stats `json:"m,omitempty"`
	}
	list := []item{{3, "b", nil}, {1, "a", api.Stats{{Name: "x", Total: 5}}}, {2, "c", nil}, {1, "d", nil}}
	for field, want := range map[string]string{"n": "a d c b", "s": "a b c d", "m.x": "b c d a", "nothing": "b a c d"} {
		sorted := SortBy(list, field, false, len(list), func(i *item, _ Parts) item { return *i })
		var got []string
		for _, i := range sorted {
			got = append(got, i.S)
		}
		if s := strings.Join(got, " "); s != want {
			t.Errorf("%s: %s, want %s", field, s, want)
		}
	}
}

// TestSortByTheFirst: those of a page are the first of the whole list.
func TestSortByTheFirst(t *testing.T) {
	type item struct {
		N int `json:"n"`
	}
	rng := seeded.Rand(t)
	view := func(i *item, _ Parts) item { return *i }
	for range 200 {
		list := make([]item, rng.IntN(1000))
		for i := range list {
			list[i].N = rng.IntN(300)
		}
		for _, reverse := range []bool{false, true} {
			whole := SortBy(list, "n", reverse, len(list), view)
			if !slices.IsSortedFunc(whole, func(a, b item) int {
				if reverse {
					a, b = b, a
				}
				return a.N - b.N
			}) {
				t.Fatal("not sorted")
			}
			first := rng.IntN(len(list) + 1)
			if got := SortBy(list, "n", reverse, first, view); !slices.Equal(got, whole[:first]) {
				t.Fatalf("the first %d of %d: %v, want %v", first, len(list), got, whole[:first])
			}
		}
	}
}
