package pattern

import (
	"errors"
	"strings"
	"testing"
)

func TestMatches(t *testing.T) {
	for _, c := range []struct {
		expr    string
		yes, no []string
	}{
		{`.*(?<!\.dlq)$`, []string{"a"}, []string{"a.dlq"}},
		{`^((?!dlq).)*$`, []string{"jobs"}, []string{"xdlqx"}},
		{`^app\.(?!admin).*`, []string{"app.x"}, []string{"app.admin"}},
		{`^(?!amq\.).*|^x$`, []string{"x"}, []string{"amq.x"}},
		{`^(amq\.gen.*|(?!amq\.).*)$`, []string{"amq.gen1"}, []string{"amq.x"}},
		{`(?i)^JOBS\Z`, []string{"jobs\n"}, []string{"jobs_error"}},
		{`^a.*+$`, []string{"abc"}, []string{"b"}},
		{`^(a++a|b)`, []string{"b"}, []string{"aaa"}},
		{`(?U)^(a++a|b)`, []string{"b"}, []string{"aaa"}},
		{`^(?!x).*\bjobs\b`, []string{"a.jobs", "jobs-é"}, []string{"ajobs", "éjobs", "jobsé"}},
		{`^(?!x).\B[a\b]`, []string{"éa", "aa", ".\b"}, []string{".a", "ab"}},
		{`^(ab){1,2}+ab$`, []string{"ababab"}, []string{"abab"}},
		{`^[]+*]++x`, []string{"]+x"}, []string{"x"}},
		{`^\Qa.\E++$`, []string{"a.."}, []string{"a.a."}},
		{`^(.)\1\g{1}\h`, []string{"aaa "}, []string{"aaah"}},
		{`^(?<!x)é++$`, []string{"éé"}, []string{"e"}},
		{`^(?!x)[\w-]+[a[]$`, []string{"a-b["}, []string{"a.a"}},
		{`^(?!x)\<a\_`, []string{"<a_"}, []string{"a_"}},
		{`(?!^amq\.)`, []string{"a", "amq.x"}, nil},
		{`a`, []string{"a", "xax"}, []string{"", "b"}},
		{`^(?!amq\.).*`, []string{"q", "", "xamq."}, []string{"amq.gen-x"}},
		{`^(?!amq\.)(?!(a|b[)]))c?$`, []string{"c", ""}, []string{"amq.x", "a", "b)", "d"}},
		{`^(?=a)(?!ab).*c$`, []string{"ac", "axc"}, []string{"abc", "c", "ax"}},
		{`^(?![[:digit:])]).`, []string{"a"}, []string{"1", ")", ""}},
		{`^(?!\Q(\E)x`, []string{"x"}, []string{"(x", "y"}},
	} {
		r, err := Compile(c.expr)
		if err != nil {
			t.Errorf("%s: %v", c.expr, err)
			continue
		}
		for _, s := range c.yes {
			if !r.MatchString(s) {
				t.Errorf("%s does not match %q", c.expr, s)
			}
		}
		for _, s := range c.no {
			if r.MatchString(s) {
				t.Errorf("%s matches %q", c.expr, s)
			}
		}
	}
}

func TestRefuses(t *testing.T) {
	for expr, want := range map[string]Error{
		`(`:         {Reason: "missing )", At: 1},
		`a)`:        {Reason: "unmatched parentheses", At: 1},
		`[a`:        {Reason: "missing terminating ] for character class", At: 2},
		`*`:         {Reason: "nothing to repeat", At: 0},
		`a\`:        {Reason: `\ at end of pattern`, At: 2},
		`^(?!a`:     {Reason: "missing )", At: 5},
		`^(?!*)`:    {Reason: "nothing to repeat", At: 4},
		`^(?!a)b)c`: {Reason: "unmatched parentheses", At: 7},
		`a\X`:       {Reason: `unsupported escape sequence \X`, At: 1},
	} {
		_, err := Compile(expr)
		var e *Error
		if !errors.As(err, &e) || e.Reason != want.Reason || e.At != want.At {
			t.Errorf("%s: %+v, want %q at %d", expr, err, want.Reason, want.At)
		}
	}
}

func FuzzCompile(f *testing.F) {
	for _, expr := range []string{`^(?!amq\.).*`, `^(?=a)(?!ab).*c$`, `^(?![[:digit:])]).`, `^(?!\Qa`, `^(?!a)b|c`, `[`, `\`, `^(?!`} {
		f.Add(expr, "amq.x")
	}
	f.Fuzz(func(t *testing.T, expr, text string) {
		r, err := Compile(expr)
		var e *Error
		switch {
		case err == nil:
			r.MatchString(text)
		case !errors.As(err, &e) || e.Reason == "" || e.At < 0 || e.At > len(expr):
			t.Errorf("%q: %+v", expr, err)
		}
	})
}

func TestTimeoutIsNoMatch(t *testing.T) {
	r, err := Compile(`^(?!(a+)+b)`)
	if err != nil {
		t.Fatal(err)
	}
	name := strings.Repeat("a", 80)
	if _, err := r.Match(name); err != ErrTimeout || r.MatchString(name) {
		t.Errorf("got %v, want a timeout and no match", err)
	}
}
