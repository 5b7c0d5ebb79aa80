// Package stomp decodes and encodes STOMP 1.0, 1.1 and 1.2 frames.
package stomp

import (
	"fmt"
	"strconv"
	"strings"
	"unsafe"
)

// Version is a protocol version. It selects the escape sequences in headers.
type Version uint8

// The versions. V10 also applies to CONNECT and CONNECTED frames.
const (
	V10 Version = iota
	V11
	V12
)

func (v Version) String() string { return [...]string{"1.0", "1.1", "1.2"}[v] }

// Limits on the part of a frame before its body.
const (
	MaxHeadBytes = 64 << 10
	MaxHeaders   = 256
	maxCommand   = 32
)

// End terminates the frames that the broker sends.
const End = "\x00\n"

// Error is the content of an ERROR frame.
type Error struct{ Message, Detail string }

func (e *Error) Error() string { return e.Message + ": " + e.Detail }

// Errorf returns an *Error.
func Errorf(message, format string, args ...any) error {
	return &Error{message, fmt.Sprintf(format, args...)}
}

func borrow(b []byte) string { return unsafe.String(unsafe.SliceData(b), len(b)) }

func cutLine(s string) (line, rest string, ok bool) {
	i := strings.IndexByte(s, '\n')
	if i < 0 {
		return s, "", false
	}
	return strings.TrimSuffix(s[:i], "\r"), s[i+1:], true
}

// IsHeartbeat reports whether b starts with line ends, which count as a frame of their own. So do
// NUL bytes, because some clients terminate a frame twice.
func IsHeartbeat(b []byte) bool { return b[0] == '\n' || b[0] == '\r' || b[0] == 0 }

// Measure returns the size of the frame that b starts with, or 0 if it is not known yet. An earlier
// call returned 0 for the first seen bytes.
func Measure(b []byte, seen, maxBody int) (int, error) {
	all := borrow(b)
	if IsHeartbeat(b) {
		return len(all) - len(strings.TrimLeft(all, "\r\n\x00")), nil
	}
	head, length, err := measureHead(all)
	if head == 0 {
		return 0, err
	}
	complete := true
	if length < 0 {
		from := max(head, seen)
		if i := strings.IndexByte(all[from:], 0); i >= 0 {
			length = from + i - head
		} else {
			length, complete = len(all)-head, false
		}
	}
	if length > maxBody {
		return 0, Errorf("Frame too large", "the body exceeds the limit of %d bytes", maxBody)
	}
	if !complete {
		return 0, nil
	}
	return head + length + 1, nil
}

// measureHead returns the offset of the body, or 0, and the content-length, or -1. Only that of a
// SEND counts: some clients repeat all headers of a MESSAGE in its ACK.
func measureHead(all string) (head, length int, err error) {
	window := all[:min(len(all), MaxHeadBytes)]
	line, rest, ok := cutLine(window)
	if length = -1; len(line) > maxCommand {
		return 0, 0, Errorf("Bad command", "the frame does not start with a STOMP command")
	}
	hasBody := line == "SEND"
	for count := 0; ok && line != ""; count++ {
		if count > MaxHeaders {
			return 0, 0, Errorf("Frame too large", "the frame has more than %d headers", MaxHeaders)
		}
		if text, found := strings.CutPrefix(line, "content-length:"); found && hasBody && length < 0 {
			if length, err = strconv.Atoi(strings.TrimSpace(text)); err != nil || length < 0 {
				return 0, 0, Errorf("Invalid header", "content-length must be a number of bytes")
			}
		}
		line, rest, ok = cutLine(rest)
	}
	switch head = len(window) - len(rest); {
	case strings.IndexByte(window[:head], 0) >= 0:
		return 0, 0, Errorf("Bad frame", "the frame ends before the blank line that follows its headers")
	case ok:
		return head, length, nil
	case head == MaxHeadBytes:
		return 0, 0, Errorf("Frame too large", "the headers exceed %d bytes", MaxHeadBytes)
	}
	return 0, 0, nil
}

// Header is a decoded header.
type Header struct{ Name, Value string }

// Frame is a decoded frame. It aliases the input, and can be reused after Reset.
type Frame struct {
	Command string
	Headers []Header // only the first of each name
	Body    []byte

	unescaped []byte
}

// Reset drops all references to the input.
func (f *Frame) Reset() {
	clear(f.Headers)
	*f = Frame{Headers: f.Headers[:0], unescaped: f.unescaped[:0]}
}

// Decode reads a frame that Measure has delimited.
func (f *Frame) Decode(b []byte, v Version) error {
	var line, rest string
	f.Command, rest, _ = cutLine(borrow(b))
	for line, rest, _ = cutLine(rest); line != ""; line, rest, _ = cutLine(rest) {
		name, value, ok := strings.Cut(line, ":")
		if !ok || name == "" {
			return Errorf("Invalid header", "a header line must have the form NAME:VALUE")
		}
		if v > V10 && strings.IndexByte(line, '\\') >= 0 {
			if !f.unescape(&name) || !f.unescape(&value) {
				return Errorf("Invalid header", `a header has an escape sequence other than \\, \c, \n and \r`)
			}
		}
		if _, repeated := f.Lookup(name); !repeated {
			f.Headers = append(f.Headers, Header{name, value})
		}
	}
	if v == V10 {
		f.trimValues()
	}
	if b[len(b)-1] != 0 {
		return Errorf("Bad frame", "no NUL follows the body; content-length must count bytes")
	}
	f.Body = b[len(b)-len(rest) : len(b)-1]
	return nil
}

// trimValues removes the padding after the colon that STOMP 1.0 clients send. A CONNECT that offers
// a later version has none, so its passcode can start with a space.
func (f *Frame) trimValues() {
	offered := f.Get("accept-version")
	if strings.Contains(offered, V11.String()) || strings.Contains(offered, V12.String()) {
		return
	}
	for i := range f.Headers {
		f.Headers[i].Value = strings.TrimLeft(f.Headers[i].Value, " ")
	}
}

const (
	special = "\\:\n\r"
	escapes = `\cnr`
)

func (f *Frame) unescape(text *string) bool {
	s, start := *text, len(f.unescaped)
	for i := 0; i < len(s); i++ {
		c := s[i]
		if c == '\\' {
			if i++; i == len(s) || strings.IndexByte(escapes, s[i]) < 0 {
				return false
			}
			c = special[strings.IndexByte(escapes, s[i])]
		}
		f.unescaped = append(f.unescaped, c)
	}
	*text = borrow(f.unescaped[start:])
	return true
}

// Lookup finds a header.
func (f *Frame) Lookup(name string) (string, bool) {
	for i := range f.Headers {
		if f.Headers[i].Name == name {
			return f.Headers[i].Value, true
		}
	}
	return "", false
}

// Get returns a header's value, or "".
func (f *Frame) Get(name string) string {
	value, _ := f.Lookup(name)
	return value
}

// AppendHeader appends a header line. Version 1.0 has no escapes, but still gets them where the text
// would otherwise become another header. NUL becomes U+FFFD.
func AppendHeader(dst []byte, v Version, name, value string) []byte {
	return append(AppendValue(append(AppendValue(dst, max(v, V11), name), ':'), v, value), '\n')
}

// AppendValue appends the escaped value of a header.
func AppendValue(dst []byte, v Version, s string) []byte {
	for i := range len(s) {
		switch c := s[i]; {
		case c == '\n', c == '\r' && v != V11, (c == ':' || c == '\\') && v > V10:
			dst = append(dst, '\\', escapes[strings.IndexByte(special, c)])
		case c == 0:
			dst = append(dst, "\uFFFD"...)
		default:
			dst = append(dst, c)
		}
	}
	return dst
}

// AppendFrame appends a frame. headers alternates names and values.
func AppendFrame(dst []byte, v Version, command, body string, headers ...string) []byte {
	dst = append(append(dst, command...), '\n')
	for i := 0; i < len(headers); i += 2 {
		dst = AppendHeader(dst, v, headers[i], headers[i+1])
	}
	return append(append(append(dst, '\n'), body...), End...)
}
