package route

import (
	"math"
	"regexp"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/firemq/firemq/frames/table"
)

var selectorHeaders = table.Table{
	{Name: "n", Value: table.Int32Value(7)},
	{Name: "big", Value: table.Value{Kind: table.Int64, Num: 1<<53 + 1}},
	{Name: "f", Value: table.Value{Kind: table.Float64, Num: math.Float64bits(2.5)}},
	{Name: "s", Value: table.StringValue(`grü_n"`)},
	{Name: "b", Value: table.BoolValue(true)},
}

// selectorCases write $x for the identifier x.
var selectorCases = map[string]bool{
	`'true'`: true, `$b`: true, `$n`: false, `{'not',$b}`: false,
	`{'=',$n,7.0}`: true, `{'<>',$n,7}`: false, `{'<=',$f,2.5}`: true, `{'>',$f,1.0E10}`: false, `{'=',$b,'true'}`: true,
	`{'>',$big,9007199254740992}`: true, `{'=',$s,<<"grü_n\"">>}`: true, `{'>',$s,1}`: false, `{'<>',$s,1}`: true,
	`{'=',{'/',$n,2},{'+',$f,1}}`: true, `{'=',{'*',{'-',$n},2},{'-',0,14}}`: true, `{'is_null',{'/',$n,0}}`: true,
	`{'between',$n,7,8}`: true, `{'not_between',$f,1,2}`: true,
	`{'in',$s,[<<"a">>,<<"grü_n\"">>]}`: true, `{'not_in',$s,[<<"a">>]}`: true,
	`{'like',$s,<<"gr_\\_%">>,<<"\\">>}`: true, `{'not_like',$s,<<"%n">>,'no_escape'}`: true,
	`{'is_null',$none}`: true, `{'not_null',$n}`: true, `{'not',{'=',$none,1}}`: false, `{'not_in',$none,[<<"a">>]}`: false,
	`{'or',$none,$b}`: true, `{'not',{'and',$none,'false'}}`: true, `{'not',{'or',$none,'false'}}`: false,
}

func withSelector(source string) Binding {
	source = regexp.MustCompile(`\$(\w+)`).ReplaceAllString(source, `{'ident',<<"$1">>}`)
	return to("e", "q", "ignored", table.Field{Name: selectorArgument, Value: table.StringValue(source + ".")})
}

func TestSelectors(t *testing.T) {
	for source, want := range selectorCases {
		tab, b := newTable(t, map[string]Kind{"e": JMSTopic}, "q"), withSelector(source)
		bind(t, tab, b)
		if got := reached(tab, "e", "key", selectorHeaders) == "q"; got != want {
			t.Errorf("%s: got %t", source, got)
		}
		r, _ := newSelectorRule(b.Args)
		if n := testing.AllocsPerRun(10, func() { r.match(selectorHeaders) }); n != 0 {
			t.Errorf("%s: %v allocations", source, n)
		}
	}
	for _, source := range []string{"", "n > 5", "{}", "{''}", "{'=',1}", "{'in',1,[]}", "{'not',1", "1 1", `<<"a`, strings.Repeat("{'not',", 2000)} {
		if CheckBinding(JMSTopic, new(withSelector(source))) == nil {
			t.Errorf("%q was accepted", source)
		}
	}
}

func FuzzSelector(f *testing.F) {
	for source := range selectorCases {
		f.Add(withSelector(source).Args[0].Value.Str)
	}
	f.Fuzz(func(t *testing.T, source string) {
		if r, err := newSelectorRule(table.Table{{Name: selectorArgument, Value: table.StringValue(source)}}); err == nil {
			r.match(selectorHeaders)
		}
	})
}

func FuzzLike(f *testing.F) {
	f.Add("aab", "%a_")
	f.Add("abcabd", "%ab_%d%")
	f.Fuzz(func(t *testing.T, text, pattern string) {
		model, err := regexp.Compile("(?s)^" + strings.NewReplacer("%", ".*", "_", ".").Replace(regexp.QuoteMeta(pattern)) + "$")
		if err == nil && utf8.ValidString(text) && like(text, pattern, "") != model.MatchString(text) {
			t.Errorf("%q LIKE %q", text, pattern)
		}
	})
}
