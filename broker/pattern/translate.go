package pattern

import (
	"fmt"
	"regexp"
	"regexp/syntax"
	"strings"
	"sync"
	"unicode"
	"unicode/utf8"
)

// reasons are PCRE's error texts.
var reasons = map[syntax.ErrorCode]string{
	syntax.ErrMissingParen:          "missing )",
	syntax.ErrUnexpectedParen:       "unmatched parentheses",
	syntax.ErrMissingBracket:        "missing terminating ] for character class",
	syntax.ErrMissingRepeatArgument: "nothing to repeat",
	syntax.ErrTrailingBackslash:     `\ at end of pattern`,
}

const escapeToken = `\\Q.*?(?:\\E|$)|\\[pPxgk]\{[^}]*\}|\\k<\w+>|\\x[[:xdigit:]]{2}|\\g?\d+|\\[pPc].|\\.`

// tokens match the next token outside and inside a character class, and a quantifier.
var tokens = sync.OnceValue(func() (t struct{ outside, inside, quantifier *regexp.Regexp }) {
	t.outside = regexp.MustCompile(`(?s)^(?:` + escapeToken + `|\[\^?\]?|\(\?#[^)]*\)|\(\?(?:<?[=!]|[:>])?|.)`)
	t.inside = regexp.MustCompile(`(?s)^(?:` + escapeToken + `|\[:\^?[a-z]+:\]|.)`)
	t.quantifier = regexp.MustCompile(`^(?:[*+?]|\{\d+(?:,\d*)?\})[+?]?`)
	return t
})

// escapes are the PCRE escapes that regexp2 lacks or reads differently, outside a character class.
var escapes = map[string]string{
	`\Z`: `(?=\n?\z)`, `\h`: `[\t ]`, `\H`: `[^\t ]`, `\v`: `[\n-\r]`, `\V`: `[^\n-\r]`,
	`\N`: `[^\n]`, `\R`: `(?>\r\n|[\n-\r])`, `\K`: `(?:)`,
}

// wordCharacter includes the letters of all scripts, for which stored permissions were written.
// The word boundaries of regexp2 know only ASCII.
const wordCharacter = `[\p{L}\p{Mn}\p{Nd}\p{Pc}\x{200c}\x{200d}]`

// boundaries replace the escapes for word boundaries, outside a character class.
var boundaries = map[string]string{
	`\b`: fmt.Sprintf(`(?:(?<=%[1]s)(?!%[1]s)|(?<!%[1]s)(?=%[1]s))`, wordCharacter),
	`\B`: fmt.Sprintf(`(?:(?<=%[1]s)(?=%[1]s)|(?<!%[1]s)(?!%[1]s))`, wordCharacter),
}

// translate rewrites PCRE syntax for regexp2, and finds errors with PCRE's texts and positions.
// regexp2 would take an unknown escape for a literal.
func translate(expr string) (string, *Error) {
	var (
		out        []byte
		depth      int  // the number of open groups
		repeatable bool // a quantifier may follow
		inClass    bool
	)
	fail := func(code syntax.ErrorCode, at int) (string, *Error) { return "", &Error{Reason: reasons[code], At: at} }
	emit := func(s string) {
		out = append(out, s...)
		repeatable = true
	}
	for at, token := 0, ""; at < len(expr); at += len(token) {
		if inClass {
			token = tokens().inside.FindString(expr[at:])
		} else if token = tokens().quantifier.FindString(expr[at:]); token != "" {
			if !repeatable {
				return fail(syntax.ErrMissingRepeatArgument, at)
			}
			out = append(out, token...)
			repeatable = false
			continue
		} else {
			token = tokens().outside.FindString(expr[at:])
		}
		switch {
		case token == `\`:
			return fail(syntax.ErrTrailingBackslash, len(expr))
		case token == `\E`, strings.HasPrefix(token, "(?#"):
		case strings.HasPrefix(token, `\Q`):
			for _, c := range strings.TrimSuffix(token[2:], `\E`) {
				emit(fmt.Sprintf(`\x{%x}`, c))
			}
		case token[0] == '\\':
			s, ok := translateEscape(token, inClass)
			if !ok {
				return "", &Error{Reason: "unsupported escape sequence " + token, At: at}
			}
			emit(s)
		case inClass && token == "[":
			emit(`\[`) // "-[" would start a class subtraction
		case inClass:
			emit(token)
			inClass = token != "]"
		case token[0] == '[':
			emit(token)
			inClass = true
		case token[0] == '(':
			out = append(out, token...)
			repeatable = false
			depth++
		case token == ")":
			if depth == 0 {
				return fail(syntax.ErrUnexpectedParen, at)
			}
			emit(token)
			depth--
		case token == "|":
			out = append(out, '|')
			repeatable = false
		default:
			emit(token)
		}
	}
	switch {
	case inClass:
		return fail(syntax.ErrMissingBracket, len(expr))
	case depth > 0:
		return fail(syntax.ErrMissingParen, len(expr))
	}
	return string(out), nil
}

func translateEscape(token string, inClass bool) (string, bool) {
	if s, ok := escapes[token]; ok {
		return s, !inClass
	}
	if s, ok := boundaries[token]; ok && !inClass {
		return s, true
	}
	switch c := token[1]; {
	case c == 'g' || c == 'k':
		return `\k<` + strings.Trim(token[2:], "{}<>") + ">", len(token) > 2 && !inClass
	case c == '<' || c == '\'': // a back reference in regexp2
		return token[1:], true
	case c < utf8.RuneSelf && unicode.IsLetter(rune(c)):
		return token, strings.IndexByte("aAbBcdDefGnpPrsStwWxz", c) >= 0
	}
	return token, true
}
