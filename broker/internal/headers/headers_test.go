package headers

import (
	"fmt"
	"math"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/broker/policy"
	"github.com/firemq/firemq/frames/table"
)

var str, num, list = table.StringValue, table.IntValue, table.ArrayValue

// fields builds a table from names, each followed by its value.
func fields(pairs ...any) (t table.Table) {
	for pair := range slices.Chunk(pairs, 2) {
		t = append(t, table.Field{Name: pair[0].(string), Value: pair[1].(table.Value)})
	}
	return t
}

func get(t table.Table, name string) table.Value {
	v, _ := t.Get(name)
	return v
}

// expectUnchanged checks at the end of the test that nothing has modified h.
func expectUnchanged(t *testing.T, h table.Table) {
	before := fmt.Sprintf("%#v", h)
	t.Cleanup(func() {
		if after := fmt.Sprintf("%#v", h); after != before {
			t.Errorf("the caller's table %s became %s", before, after)
		}
	})
}

func TestSelect(t *testing.T) {
	for name, c := range map[string]struct {
		headers         table.Table
		keys, cc, blind string
		bcc             bool
		invalid         string // the header that the fault names
	}{
		"neither":      {},
		"CC":           {headers: fields(CC, list(str("a"), num(1), str("b"))), keys: "a b", cc: "a b"},
		"both":         {headers: fields(BCC, list(str("b"), str("c")), CC, list(str("a"))), keys: "a b c", cc: "a", blind: "b c", bcc: true},
		"empty BCC":    {headers: fields(BCC, list()), bcc: true},
		"lower case":   {headers: fields("cc", list(str("a")))},
		"string as CC": {headers: fields(CC, str("a")), invalid: CC},
		"invalid BCC":  {headers: fields(CC, list(str("a")), BCC, num(1)), cc: "a", invalid: BCC},
	} {
		s, fault := Select(c.headers)
		m := message.NewBlind(message.Attributes{}, nil, []byte("key"), s.Blind, nil, 0)
		got := fmt.Sprintf("%s %s %s %t", s.Keys, CCKeys(c.headers), BCCKeys(m), s.BCC)
		m.Release()
		if want := fmt.Sprintf("[%s] [%s] [%s] %t", c.keys, c.cc, c.blind, c.bcc); got != want {
			t.Errorf("%s: got %s, want %s", name, got, want)
		}
		named := strings.HasPrefix(fault, `invalid message: {unacceptable_type_in_header,"`+c.invalid+`",`)
		if c.invalid == "" && fault != "" || c.invalid != "" && !named {
			t.Errorf("%s: the fault is %q", name, fault)
		}
	}
}

func TestWithAndWithout(t *testing.T) {
	h := fields("a", num(1), "b", num(2))
	expectUnchanged(t, h)
	for name, c := range map[string]struct{ got, want table.Table }{
		"replace":        {With(h, "a", num(3)), fields("a", num(3), "b", num(2))},
		"add":            {With(h, "c", num(3)), fields("a", num(1), "b", num(2), "c", num(3))},
		"remove":         {Without(h, "a"), fields("b", num(2))},
		"remove nothing": {Without(h, "c"), h},
		"short delay":    {WithDelay(nil, -5), fields(headerDelay, table.Int32Value(-5))},
		"long delay":     {WithDelay(nil, 1<<31), fields(headerDelay, num(1<<31))},
	} {
		if !reflect.DeepEqual(c.got, c.want) {
			t.Errorf("%s: got %v, want %v", name, c.got, c.want)
		}
	}
}

func TestDelay(t *testing.T) {
	const now = 10_000
	for name, c := range map[string]struct {
		headers table.Table
		delay   int64
		dueAt   bool
	}{
		"none":             {},
		"integer":          {fields(headerDelay, num(5)), 5, false},
		"string":           {fields(headerDelay, str("5")), 5, false},
		"fraction":         {fields(headerDelay, table.FloatValue(5.9)), 5, false},
		"NaN":              {fields(headerDelay, table.FloatValue(math.NaN())), 0, false},
		"huge string":      {fields(headerDelay, str("99999999999999999999")), math.MaxInt64, false},
		"already applied":  {fields(headerDelay, num(-5)), 0, false},
		"invalid":          {fields(headerDelay, str("soon")), 0, false},
		"time":             {fields(headerDelay, num(5), headerUntil, num(now+1)), now + 1, true},
		"time that passed": {fields(headerDelay, num(5), headerUntil, num(now)), 0, false},
		"invalid time":     {fields(headerDelay, num(5), headerUntil, str("soon")), 5, false},
		"timestamp":        {fields(headerUntil, table.TimeValue(11)), 11_000, true},
		"huge timestamp":   {fields(headerUntil, table.TimeValue(math.MaxInt64)), math.MaxInt64 / 1000 * 1000, true},
	} {
		expectUnchanged(t, c.headers)
		var a message.Attributes
		passed, differ := Delay(&a, c.headers, now)
		want, negated := c.headers, c.delay > 0 && !c.dueAt
		if negated {
			want = WithDelay(want, -c.delay)
		}
		if a.Delay != c.delay || a.DueAt != c.dueAt || differ != negated || !reflect.DeepEqual(passed, want) {
			t.Errorf("%s: got %+v and %v (changed: %t)", name, a, passed, differ)
		}
	}
}

func TestParseExpiration(t *testing.T) {
	const longest = int64(policy.MaxTTL)
	for text, c := range map[string]struct {
		ms  int64
		why string
	}{
		"0": {}, "-00": {}, "+007": {ms: 7}, fmt.Sprint(longest): {ms: longest},

		"":                      {why: "no_integer"},
		"-":                     {why: "no_integer"},
		" 1":                    {why: "no_integer"},
		"1.5":                   {why: `{leftover_string,".5"}`},
		"-01":                   {why: "{value_negative,-1}"},
		"99999999999999999999":  {why: "{value_too_large,99999999999999999999}"},
		fmt.Sprint(longest + 1): {why: fmt.Sprintf("{value_too_large,%d}", longest+1)},
	} {
		if ms, why := ParseExpiration([]byte(text)); ms != c.ms || why != c.why {
			t.Errorf("%q: got %d and %q, want %+v", text, ms, why, c)
		}
	}
}

func death(queue, reason string, count int64) table.Value {
	return table.TableValue(fields("queue", str(queue), "reason", str(reason), "count", num(count)))
}

func TestAddDeath(t *testing.T) {
	same, other := death("q", "expired", 2), death("p", "expired", 1)
	for name, c := range map[string]struct {
		before       table.Value // x-death
		own, trusted int
		after, first string
	}{
		"not an array":        {str("forged"), 0, 1, "[q:1]", "q"},
		"not tables":          {list(num(1)), 0, 1, "[q:1]", "q"},
		"other queue":         {list(other), 1, 2, "[q:1 p:1]", "earlier"},
		"other reason":        {list(death("q", "maxlen", 4)), 1, 2, "[q:1 q:4]", "earlier"},
		"repeated":            {list(other, same), 2, 2, "[q:3 p:1]", "earlier"},
		"republished":         {list(other, same), 0, 1, "[q:3 p:1]", "earlier"},
		"duplicates":          {list(same, other, same), 0, 1, "[q:5 p:1]", "earlier"},
		"negative count":      {list(death("q", "expired", -7)), 0, 1, "[q:2]", "earlier"},
		"entries are missing": {list(), 3, 1, "[q:1]", "q"},
	} {
		p := table.Properties{Headers: fields("x-death", c.before,
			"x-first-death-reason", str("maxlen"), "x-first-death-queue", str("earlier"), "x-last-death-queue", str("earlier"))}
		expectUnchanged(t, p.Headers)
		trusted := AddDeath(&p, Death{Reason: "expired", Queue: "q"}, c.own)
		var after []string
		for _, e := range get(p.Headers, "x-death").List {
			after = append(after, fmt.Sprint(get(e.Table, "queue").Str, ":", deathCount(e.Table)))
		}
		first, last := get(p.Headers, "x-first-death-queue").Str, get(p.Headers, "x-last-death-queue").Str
		if fmt.Sprint(after) != c.after || len(trusted) != c.trusted || first != c.first || last != "q" {
			t.Errorf("%s: got %v with %d trusted, first in %s and last in %s", name, after, len(trusted), first, last)
		}
	}
}

func TestFirstDeathTakesTheExpiration(t *testing.T) {
	p := table.Properties{Has: table.HasExpiration, Expiration: "50"}
	AddDeath(&p, Death{Reason: "expired", Queue: "q", Exchange: "x", Keys: [][]byte{[]byte("k")}, Seconds: 9}, 0)
	entry := fields("original-expiration", str("50"), "count", num(1), "reason", str("expired"), "queue", str("q"),
		"time", table.TimeValue(9), "exchange", str("x"), "routing-keys", list(str("k")))
	want := table.Properties{Has: table.HasHeaders, Headers: fields("x-death", list(table.TableValue(entry)),
		"x-first-death-reason", str("expired"), "x-first-death-queue", str("q"), "x-first-death-exchange", str("x"),
		"x-last-death-reason", str("expired"), "x-last-death-queue", str("q"), "x-last-death-exchange", str("x"))}
	if !reflect.DeepEqual(p, want) {
		t.Errorf("got %+v, want %+v", p, want)
	}
}

func TestOwnDeaths(t *testing.T) {
	for _, expiration := range []int64{-1, 0, 5000} {
		a := message.Attributes{Expiration: expiration}
		published := OwnDeaths(&a)
		SetOwnDeaths(&a, 3)
		if published != 0 || OwnDeaths(&a) != 3 || a.Expiration >= 0 {
			t.Errorf("expiration %d: %d deaths, and then %+v", expiration, published, a)
		}
	}
}

func TestCycle(t *testing.T) {
	deaths := []table.Value{death("a", "expired", 1), death("b", "maxlen", 1), death("c", "rejected", 1), death("d", "expired", 1)}
	for queue, want := range map[string]bool{"a": true, "b": true, "c": false, "d": false, "new": false} {
		if got := Cycle(deaths, queue); got != want {
			t.Errorf("to %s: got %t", queue, got)
		}
	}
}

func TestTraceParent(t *testing.T) {
	const trace, span = "0af7651916cd43dd8448eb211c80319c", "b7ad6b7169203331"
	const ids = "-" + trace + "-" + span + "-"
	for name, c := range map[string]struct {
		header      string
		sampled, ok bool
	}{
		"sampled":           {"00" + ids + "01", true, true},
		"other flag":        {"00" + ids + "02", false, true},
		"later version":     {"01" + ids + "03-more", true, true},
		"no separator":      {header: "01" + ids + "01more"},
		"too long":          {header: "00" + ids + "01-more"},
		"too short":         {header: "00" + ids + "1"},
		"forbidden version": {header: "ff" + ids + "01"},
		"upper case":        {header: "00" + strings.ToUpper(ids) + "01"},
		"zero trace":        {header: "00-" + strings.Repeat("0", 32) + "-" + span + "-01"},
		"zero span":         {header: "00-" + trace + "-" + strings.Repeat("0", 16) + "-01"},
	} {
		traceID, spanID, sampled, ok := ParseTraceParent(c.header)
		again := string(AppendTraceParent(nil, traceID, spanID))
		if sampled != c.sampled || ok != c.ok || ok && again != "00"+ids+"01" {
			t.Errorf("%s: got %s, sampled %t, valid %t", name, again, sampled, ok)
		}
	}
}

func TestTraceProperties(t *testing.T) {
	p := table.Properties{ContentType: "text/plain", Priority: 3, Timestamp: 1 << 31, Headers: fields("a", num(1))}
	for has, want := range map[table.Present]table.Table{
		0:                                        nil,
		table.HasTimestamp:                       fields("timestamp", num(1<<31)),
		table.HasContentType | table.HasPriority: fields("priority", table.Int32Value(3), "content_type", str("text/plain")),
		table.HasHeaders | table.HasAppID:        fields("app_id", str(""), "headers", table.TableValue(p.Headers)),
	} {
		p.Has = has
		if got := TraceProperties(&p); !reflect.DeepEqual(got, want) {
			t.Errorf("got %v, want %v", got, want)
		}
	}
}
