package fmq1

import (
	"bytes"
	"slices"
	"testing"
	"unicode/utf8"

	"github.com/tinylib/msgp/msgp"
)

func FuzzEscape(f *testing.F) {
	for _, seed := range []string{"", "plain", "é\uFFFD", "\xff\xfe\x01", "\U0010FEFF\xf4\x8f", "\U0010FE7F", "\xed\xa0\x80", "\x81\xa1\xff\xd9"} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		var e Escaper
		// The same bytes as a str and as a bin, which must not change.
		encode := func(str []byte) []byte { return msgp.AppendBytes(msgp.AppendStringFromBytes([]byte{0x81}, str), text) }
		escaped := e.EscapeText(text)
		if !utf8.Valid(escaped) {
			t.Errorf("%q becomes %q, which is not UTF-8", text, escaped)
		}
		if utf8.Valid(text) && !bytes.ContainsFunc(text, isEscape) && !bytes.Equal(escaped, text) {
			t.Errorf("ordinary text %q becomes %q", text, escaped)
		}
		if got := e.Escape(encode(text)); !bytes.Equal(got, encode(escaped)) {
			t.Errorf("a map with %q becomes %q", text, got)
		}
		if got := e.Unescape(encode(escaped)); !bytes.Equal(got, encode(text)) {
			t.Errorf("a map with %q returns as %q", text, got)
		}
		e.Unescape(e.Escape(text)) // as malformed MessagePack
		DecodeRelease(text)
	})
}

func TestReleaseFitsInAHeader(t *testing.T) {
	for _, n := range []int{0, 3, MaxHeld, MaxHeld + 1} {
		want := slices.Repeat([]uint64{1 << 60}, n)
		frame, _, _, err := Next(AppendRelease(nil, want), DefaultMaxFrame)
		if err != nil {
			t.Fatal(err)
		}
		held, ok := DecodeRelease(frame.Header)
		if ok != (n <= MaxHeld) || ok && !slices.Equal(held, want) {
			t.Errorf("%d tags: decoded %d, %v", n, len(held), ok)
		}
	}
}
