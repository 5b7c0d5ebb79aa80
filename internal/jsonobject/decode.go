package jsonobject

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"unicode/utf8"
)

// Decode reads exactly one JSON value, and keeps its numbers as json.Number.
func Decode(p []byte, v any) error {
	d := json.NewDecoder(bytes.NewReader(p))
	d.UseNumber()
	if err := d.Decode(v); err != nil {
		return err
	}
	if _, err := d.Token(); err != io.EOF {
		return errors.New("unexpected data after the JSON value")
	}
	return nil
}

// Document reads a file that is a JSON object or empty. Its error gives the line, the column and the cause.
func Document(p []byte) (map[string]any, error) {
	p = bytes.TrimPrefix(p, []byte("\xef\xbb\xbf"))
	if len(bytes.TrimSpace(p)) == 0 {
		return map[string]any{}, nil
	}
	var doc map[string]any
	if err := Decode(p, &doc); err == nil && doc != nil {
		return doc, nil
	}
	at, cause := len(p)-len(bytes.TrimLeft(p, " \t\r\n")), "expected a JSON object, starting with {"
	if e, ok := errors.AsType[*json.SyntaxError](json.Unmarshal(p, new(json.RawMessage))); ok {
		at, cause = len(p), "unexpected end of file"
		if e.Error() != endsEarly {
			_, size := utf8.DecodeLastRune(p[:e.Offset]) // the offset is behind the invalid character
			at, cause = int(e.Offset)-size, e.Error()
		}
	}
	line := p[bytes.LastIndexByte(p[:at], '\n')+1 : at]
	return nil, fmt.Errorf("line %d, column %d: %s", bytes.Count(p[:at], []byte("\n"))+1, utf8.RuneCount(line)+1, cause)
}

// endsEarly is the text of encoding/json's error for incomplete input, which has no type of its own.
const endsEarly = "unexpected end of JSON input"
