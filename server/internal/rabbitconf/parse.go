package rabbitconf

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"
)

// entry is one key of rabbitmq.conf. The Erlang format and variables are converted to the same keys.
type entry struct {
	key, value string
	place      string // "file:line" or the name of a variable
}

var (
	validKey = regexp.MustCompile(`^[A-Za-z][^\s#='"]*$`)
	variable = regexp.MustCompile(`\$\(\w+\)`)
	quoted   = regexp.MustCompile(`^(?:'((?:\\.|[^'\\])*)'|"([^"]*)")\s*(?:#.*)?$`)
	newlines = strings.NewReplacer("\r\n", "\n", "\r", "\n")

	endOfMultiline = regexp.MustCompile(`^\s*` + multiline + `\s*(#.*)?$`)
)

// multiline encloses a value of several lines.
const multiline = "'''"

func normalize(text string) string { return newlines.Replace(strings.TrimPrefix(text, "\uFEFF")) }

// parseConf reads the "key = value" format. Errors never quote a line, which may hold a password.
func parseConf(file, text string, env func(string) string) (entries []entry, errs []error) {
	lines := strings.Split(normalize(text), "\n")
	for i := 0; i < len(lines); i++ {
		line, place := strings.TrimSpace(lines[i]), fmt.Sprintf("%s:%d", file, i+1)
		if line == "" || line[0] == '#' {
			continue
		}
		if !utf8.ValidString(line) || strings.ContainsRune(line, 0) {
			return nil, []error{fmt.Errorf("%s: invalid encoding; save the file as UTF-8", place)}
		}
		key, value, ok := strings.Cut(line, "=")
		if key = strings.TrimSpace(key); !ok || !validKey.MatchString(key) {
			errs = append(errs, fmt.Errorf(`%s: expected "key = value" or a # comment`, place))
			continue
		}
		var err error
		if value = strings.TrimSpace(value); value == multiline {
			n := slices.IndexFunc(lines[i+1:], func(l string) bool { return endOfMultiline.MatchString(l) })
			if n < 0 {
				return entries, append(errs, fmt.Errorf("%s: %s: end the value with %s on a line of its own", place, key, multiline))
			}
			value, err = expand(key, strings.TrimSpace(strings.Join(lines[i+1:i+1+n], "\n")), env)
			i += n + 1
		} else {
			value, err = parseValue(key, value, env)
		}
		if err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", place, err))
			continue
		}
		entries = append(entries, entry{key, value, place})
	}
	return entries, errs
}

func parseValue(key, value string, env func(string) string) (string, error) {
	switch m := quoted.FindStringSubmatch(value); {
	case m != nil && value[0] == '"' && (key == "default_user" || key == "default_pass"):
		return "", fmt.Errorf("%s: RabbitMQ treats double quotes as part of the value; "+
			"enclose the exact value in single quotes", key)
	case m != nil:
		value = strings.ReplaceAll(m[1], `\'`, "'") + m[2]
	case strings.IndexAny(value, `'"‘“`) == 0:
		return "", fmt.Errorf("%s: invalid quoting; write the value as 'value'", key)
	default:
		value, _, _ = strings.Cut(value, "#")
		if value = strings.TrimSpace(value); value == "" {
			return "", fmt.Errorf("%s: missing value", key)
		}
	}
	return expand(key, value, env)
}

// expand replaces each $(NAME) with the environment variable.
func expand(key, value string, env func(string) string) (_ string, err error) {
	value = variable.ReplaceAllStringFunc(value, func(reference string) string {
		name := reference[2 : len(reference)-1]
		if env(name) == "" {
			err = fmt.Errorf("%s: environment variable %s is not set", key, name)
		}
		return env(name)
	})
	return value, err
}
