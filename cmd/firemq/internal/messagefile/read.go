package messagefile

import (
	"bufio"
	"bytes"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"iter"
	"unicode/utf8"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

const (
	// MaxBody is the largest body that a broker can be configured to accept.
	MaxBody = 512 << 20
	// maxObject bounds the JSON of a message, whose escapes and spaces are no part of its size.
	maxObject = 1 << 30
	// maxMetadata is the room for the other fields, in JSON.
	maxMetadata = 1 << 20
	// maxNesting is far above the limit of headers, for bodies that are JSON.
	maxNesting = 1000
)

// ErrTooLarge is the cause of the error for a message above the limit of Read.
var ErrTooLarge = errors.New("the message exceeds")

// Read iterates over the messages of a file, and keeps only one in memory. It stops reading a message
// as soon as its body must exceed maxBody, so the caller checks the exact size. An error names its
// line, and ends the iteration.
func Read(r io.Reader, maxBody int) iter.Seq2[*Message, error] {
	return func(yield func(*Message, error) bool) {
		s := newScanner(r, maxBody)
		for {
			m, err := s.next()
			if err == io.EOF {
				return
			}
			if err != nil {
				yield(nil, s.locate(err))
				return
			}
			if !yield(m, nil) {
				return
			}
		}
	}
}

// CheckSizes returns the ErrTooLarge that Read would, without keeping long strings in memory. It leaves
// all other errors to Read.
func CheckSizes(r io.Reader, maxBody int) error {
	s := newScanner(r, maxBody)
	s.skims = true
	var err error
	for err == nil {
		err = s.scan()
	}
	if errors.Is(err, ErrTooLarge) {
		return s.locate(err)
	}
	return nil
}

// scanner finds the objects of a file. encoding/json checks their syntax, but it counts no lines, and
// silently accepts repeated keys and invalid UTF-8.
type scanner struct {
	in      *bufio.Reader
	line    int // of the next byte, or of an error
	start   int // the first line of the current object; 0 between objects
	inArray bool
	object  []byte

	maxBody int
	maxText int // of a message with such a body in base64, without padding
	padding int // the bytes of object that may vanish in decoding

	skims   bool // drops the content of long strings from object
	dropped int  // bytes, from the current object
}

func newScanner(r io.Reader, maxBody int) *scanner {
	// Windows PowerShell redirects output as UTF-16.
	in := bufio.NewReader(transform.NewReader(r, unicode.BOMOverride(transform.Nop)))
	return &scanner{in: in, line: 1, maxBody: maxBody, maxText: base64.StdEncoding.EncodedLen(maxBody) + maxMetadata}
}

// size returns the bytes of the current object so far, without padding.
func (s *scanner) size() int { return len(s.object) + s.dropped - s.padding }

func (s *scanner) tooLarge() error { return fmt.Errorf("%w %d bytes", ErrTooLarge, s.maxBody) }

func (s *scanner) locate(err error) error {
	if s.start != 0 && s.start != s.line {
		return fmt.Errorf("line %d, in the message from line %d: %w", s.line, s.start, err)
	}
	return fmt.Errorf("line %d: %w", s.line, err)
}

// scan reads the next object.
func (s *scanner) scan() error {
	s.start = 0
	if err := s.skipSeparators(); err != nil {
		return err
	}
	s.start = s.line
	err := s.readObject()
	if err == io.EOF {
		s.line = s.start
		return errors.New("the file ends inside this message; check for a missing quote or brace")
	}
	return err
}

func (s *scanner) next() (*Message, error) {
	if err := s.scan(); err != nil {
		return nil, err
	}
	m, err := decode(s.object)
	if e, ok := errors.AsType[*json.SyntaxError](err); ok {
		s.line = s.start + bytes.Count(s.object[:e.Offset-1], []byte("\n"))
		return nil, fmt.Errorf("invalid JSON: %w", err)
	}
	if err != nil {
		s.line = s.start
		return nil, err
	}
	m.Line = s.start
	return m, nil
}

// skipSeparators reads up to and including the brace that opens the next object.
func (s *scanner) skipSeparators() error {
	inComment := false
	for {
		c, _, err := s.in.ReadRune()
		switch {
		case err == io.EOF && s.inArray:
			return errors.New("the file ends inside an array; check that it is complete")
		case err != nil:
			return err
		case c == '\n':
			s.line++
			inComment = false
		case c == '\r':
			inComment = false
		case inComment, c == ' ', c == '\t', c == ',', c == '\ufeff': // concatenated files have several byte order marks
		case c == '#', c == '/' && s.nextIs('/'):
			inComment = true
		case c == '[' && !s.inArray, c == ']' && s.inArray:
			s.inArray = !s.inArray
		case c == '{':
			return nil
		default:
			return fmt.Errorf(`unexpected character %q; a message is a JSON object such as {"body": "text"}`, c)
		}
	}
}

func (s *scanner) nextIs(c byte) bool {
	next, err := s.in.Peek(1)
	return err == nil && next[0] == c
}

// readObject reads the rest of an object.
func (s *scanner) readObject() error {
	s.object = append(s.object[:0], '{')
	s.padding, s.dropped = 0, 0
	open := []map[string]bool{{}} // the keys of each unfinished object
	var lastString []byte
	for previous := byte('{'); len(open) > 0; {
		c, err := s.readByte()
		if err != nil {
			return err
		}
		switch c {
		case '\n':
			s.line++
			s.padding++
			continue
		case ' ', '\t', '\r':
			s.padding++
			continue
		case '"':
			isBody := len(open) == 1 && previous == ':' && string(lastString) == "body"
			before := s.size()
			lastString, err = s.readString()
			if err != nil {
				return err
			}
			if isBody && s.size()-before-len(`"`) > s.maxBody { // maxText allows for base64
				return s.tooLarge()
			}
		case ':':
			keys := open[len(open)-1]
			if previous == '"' && keys[string(lastString)] {
				return fmt.Errorf("the key %.60q is repeated; remove one", lastString)
			}
			keys[string(lastString)] = true
		case '{':
			if previous != ':' && previous != ',' && previous != '[' {
				return errors.New("an object starts before the previous one has ended; check for a missing brace or comma")
			}
			if len(open) == maxNesting {
				return fmt.Errorf("objects are nested more than %d levels deep", maxNesting)
			}
			open = append(open, map[string]bool{})
		case '}':
			open = open[:len(open)-1]
		}
		if c >= utf8.RuneSelf {
			return s.refuseCharacter()
		}
		if previous == ',' && (c == '}' || c == ']') { // left by the removal of the last item
			s.object[bytes.LastIndexByte(s.object, ',')] = ' '
		}
		previous = c
	}
	return nil
}

// refuseCharacter reports the character that begins with the last byte read. Word processors insert
// typographic quotes and no-break spaces, of which encoding/json would name only the first byte.
func (s *scanner) refuseCharacter() error {
	s.in.UnreadByte() // cannot fail after ReadByte
	c, _, _ := s.in.ReadRune()
	return fmt.Errorf(`unexpected character %q outside a string; use straight quotes (") and plain spaces`, c)
}

// readString reads the rest of a string, and returns the text between its quotes.
func (s *scanner) readString() ([]byte, error) {
	start := len(s.object)
	for escaped := false; ; {
		c, err := s.readByte()
		switch {
		case err != nil:
			return nil, err
		case c == '\n':
			return nil, errors.New(`a string does not end on its line; inside a string, write \" for a quote and \n for a line break`)
		case c == '"' && !escaped:
			content := s.object[start : len(s.object)-1]
			if !s.skims && !utf8.Valid(content) {
				return nil, errors.New("the text is not UTF-8; save the file as UTF-8")
			}
			return content, nil
		case escaped && c == 'u':
			s.padding += len(`\u0000`) - 1
		case escaped:
			s.padding++
		}
		escaped = c == '\\' && !escaped
		if s.skims && len(s.object)-start == maxMetadata {
			s.object = s.object[:start]
			s.dropped += maxMetadata
		}
	}
}

// readByte adds the next byte to the object.
func (s *scanner) readByte() (byte, error) {
	if len(s.object) == maxObject {
		return 0, errors.New("the message exceeds 1 GiB of JSON")
	}
	if s.size() > s.maxText {
		return 0, s.tooLarge()
	}
	c, err := s.in.ReadByte()
	if c == 0 && err == nil {
		err = errors.New("the file is binary, or UTF-16 without a byte order mark; save it as UTF-8")
	}
	s.object = append(s.object, c)
	return c, err
}
