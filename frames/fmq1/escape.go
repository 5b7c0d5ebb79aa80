package fmq1

import (
	"bytes"
	"unicode/utf8"

	"github.com/tinylib/msgp/msgp"
)

// Other protocols allow any bytes in a routing key, a property or a header name, but the strings of
// many languages must be Unicode. With CapUTF8, such a byte b travels as the private-use character
// escapeBase + b. One of those characters in the original is escaped byte by byte, so that the
// mapping is reversible.
const (
	escapeBase   = 0x10FE00
	escapePrefix = "\xf4\x8f" // the first bytes of every escape in UTF-8
)

func isEscape(r rune) bool { return escapeBase+utf8.RuneSelf <= r && r <= escapeBase+0xff }

func mayHaveEscape(text []byte) bool { return bytes.Contains(text, []byte(escapePrefix)) }

func needsEscape(text []byte) bool {
	for i, b := range text {
		if b >= utf8.RuneSelf {
			return !utf8.Valid(text[i:]) || mayHaveEscape(text[i:])
		}
	}
	return false
}

func appendEscaped(dst, text []byte) []byte {
	for len(text) > 0 {
		r, n := utf8.DecodeRune(text)
		if r == utf8.RuneError && n == 1 || isEscape(r) {
			r, n = escapeBase+rune(text[0]), 1
		}
		dst = utf8.AppendRune(dst, r)
		text = text[n:]
	}
	return dst
}

func appendUnescaped(dst, text []byte) []byte {
	for len(text) > 0 {
		r, n := utf8.DecodeRune(text)
		if isEscape(r) {
			dst = append(dst, byte(r-escapeBase))
		} else {
			dst = append(dst, text[:n]...)
		}
		text = text[n:]
	}
	return dst
}

// Escaper converts text for a client with CapUTF8. Each method returns its argument if nothing
// changes. Other results are valid until Reset. The zero value is ready for use.
type Escaper struct{ out, text []byte }

// Reset lets the Escaper reuse its memory.
func (e *Escaper) Reset() {
	const kept = 4096 // bytes, for an idle connection
	e.out = e.out[:0]
	if cap(e.out) > kept {
		*e = Escaper{}
	}
}

// EscapeText returns a name as UTF-8.
func (e *Escaper) EscapeText(text []byte) []byte {
	if !needsEscape(text) {
		return text
	}
	start := len(e.out)
	e.out = appendEscaped(e.out, text)
	return e.out[start:]
}

// UnescapeText reverses EscapeText.
func (e *Escaper) UnescapeText(text []byte) []byte {
	if !mayHaveEscape(text) {
		return text
	}
	start := len(e.out)
	e.out = appendUnescaped(e.out, text)
	return e.out[start:]
}

// Escape returns MessagePack values in which every str is UTF-8.
func (e *Escaper) Escape(values []byte) []byte { return e.rewrite(values, needsEscape, appendEscaped) }

// Unescape reverses Escape.
func (e *Escaper) Unescape(values []byte) []byte {
	if !mayHaveEscape(values) {
		return values
	}
	return e.rewrite(values, mayHaveEscape, appendUnescaped)
}

// rewrite converts each str that matches. It keeps a malformed end for the decoder to report.
func (e *Escaper) rewrite(values []byte, matches func([]byte) bool, convert func(dst, text []byte) []byte) []byte {
	start, copied := len(e.out), 0
	for at := 0; at < len(values); {
		n, _, _, err := size(values[at:])
		if err != nil {
			break
		}
		if text := strContent(values[at : at+n]); matches(text) {
			e.text = convert(e.text[:0], text)
			e.out = msgp.AppendStringFromBytes(append(e.out, values[copied:at]...), e.text)
			copied = at + n
		}
		at += n
	}
	if copied == 0 {
		return values
	}
	e.out = append(e.out, values[copied:]...)
	return e.out[start:]
}

// strContent returns the bytes of a complete value if it is a str.
func strContent(value []byte) []byte {
	switch lead := value[0]; {
	case lead&0xe0 == 0xa0:
		return value[1:]
	case 0xd9 <= lead && lead <= 0xdb:
		return value[fixedSizes[lead-0xc0]:]
	}
	return nil
}
