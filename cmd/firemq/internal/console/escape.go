package console

import (
	"fmt"
	"io"
	"unicode"
	"unicode/utf8"
)

// Escaping returns a writer that spells control characters as JSON does, such as \u001b, so JSON
// keeps its value. Tabs and line ends pass. A write must not end within a character.
func Escaping(w io.Writer) io.Writer { return escaper{w} }

type escaper struct{ w io.Writer }

func (e escaper) Write(p []byte) (int, error) {
	out := make([]byte, 0, len(p))
	for rest := p; len(rest) > 0; {
		r, size := utf8.DecodeRune(rest)
		if size == 1 {
			r = rune(rest[0]) // a byte that is not UTF-8 can be a control character of an 8-bit terminal
		}
		layout := r == '\t' || r == '\n' || r == '\r' && len(rest) > 1 && rest[1] == '\n'
		if unicode.IsControl(r) && !layout {
			out = fmt.Appendf(out, `\u%04x`, r)
		} else {
			out = append(out, rest[:size]...)
		}
		rest = rest[size:]
	}
	_, err := e.w.Write(out)
	if err != nil {
		return 0, err
	}
	return len(p), nil
}
