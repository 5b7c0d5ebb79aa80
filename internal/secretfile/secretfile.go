// Package secretfile reads secrets from files that people edit. A byte order mark, line endings,
// blank lines and comments never become part of a secret. Errors give the file and line, and never
// the content.
package secretfile

import (
	"bytes"
	"fmt"
	"regexp"
	"strings"
	"unicode/utf8"
)

// MinKey is the least size of a key, in bytes.
const MinKey = 32

var (
	newlines = strings.NewReplacer("\r\n", "\n", "\r", "\n")
	// A base64 key can start with two slashes, so the other markers count only in front of prose.
	commentLine     = regexp.MustCompile(`^(#|(;|%|//|--).*\s)`)
	trailingComment = regexp.MustCompile(`\s+#(\s.*)?$`)
	utf16Text       = regexp.MustCompile(`^[^\x00]?\x00[^\x00]\x00[^\x00]\x00`)
)

func lines(file string, content []byte) ([]string, error) {
	if len(content) > 2 && utf16Text.Match(content[2:]) {
		return nil, fmt.Errorf("%s:1: the file is UTF-16; save it as UTF-8", file)
	}
	return strings.Split(newlines.Replace(strings.TrimPrefix(string(content), "\uFEFF")), "\n"), nil
}

// Keys returns the one or two keys of a file, each on its own line. A binary file is one key.
func Keys(file string, content []byte) (keys [][]byte, _ error) {
	all, err := lines(file, content)
	if err != nil {
		return nil, err
	}
	// A comment in a legacy encoding does not make a file binary.
	commented := bytes.HasPrefix(content, []byte("# ")) || bytes.Contains(content, []byte("\n# "))
	if !utf8.Valid(content) && !commented && len(content) >= MinKey {
		return [][]byte{content}, nil
	}
	for i, line := range all {
		line = strings.TrimSpace(line)
		if line == "" || commentLine.MatchString(line) {
			continue
		}
		line = trailingComment.ReplaceAllString(line, "")
		switch {
		case len(line) < MinKey:
			return nil, fmt.Errorf("%s:%d: the secret is shorter than %d bytes", file, i+1, MinKey)
		case len(keys) == 2:
			return nil, fmt.Errorf("%s:%d: more than two secrets; start a comment with #", file, i+1)
		}
		keys = append(keys, []byte(line))
	}
	if keys == nil {
		return nil, fmt.Errorf("%s:1: the file has no secret; a line that starts with # is a comment", file)
	}
	return keys, nil
}

// Value returns the only line of a file, such as a password. A password may contain any character,
// so only "# " starts a comment line, and doubtful text in the line is an error.
func Value(file string, content []byte) (value string, _ error) {
	all, err := lines(file, content)
	if err != nil {
		return "", err
	}
	for i, line := range all {
		trimmed, problem := strings.TrimSpace(line), ""
		switch {
		case trimmed == "" || strings.HasPrefix(trimmed+" ", "# "):
			continue
		case value != "":
			problem = `expected one line; start a comment with "# "`
		case trimmed != line:
			problem = "the value starts or ends with white space; remove it"
		case trailingComment.MatchString(line):
			problem = "the value appears to end with a comment; move it to its own line"
		}
		if problem != "" {
			return "", fmt.Errorf("%s:%d: %s", file, i+1, problem)
		}
		value = line
	}
	return value, nil
}
