package secretfile

import (
	"bytes"
	"regexp"
	"strings"
	"testing"
)

var key = strings.Repeat("s", MinKey)

const comment = "# cluster secret for production, do not share"

func TestKeysOfEditedFiles(t *testing.T) {
	for _, content := range []string{
		key, key + "\n", "\uFEFF" + key + " \r\n\r\n", "\t" + key + "\r", comment + "\n" + key, key + "\n  " + comment,
		key + " " + comment, "#old" + key + "\n" + key, "; " + comment + "\n// " + comment + "\n" + key, "# f\xfcr alle\n" + key,
	} {
		got, err := Keys("f", []byte(content))
		if err != nil || len(got) != 1 || string(got[0]) != key {
			t.Errorf("%q: got %q, %v", content, got, err)
		}
	}
	for content, want := range map[string]string{
		"//" + key + "\nx" + key: "//" + key + "|x" + key, "\xff\n" + key[2:]: "\xff\n" + key[2:],
	} {
		got, err := Keys("f", []byte(content))
		if err != nil || string(bytes.Join(got, []byte("|"))) != want {
			t.Errorf("%q: got %q, %v", content, got, err)
		}
	}
	for content, want := range map[string]string{
		"": "f:1: the file has no", comment: "f:1: the file has no", comment + " f\xfcr": "f:1: the file has no",
		"\nshort " + comment: "f:2: the secret is shorter", strings.Repeat(key+"\n", 3): "f:3: more than two",
		"\xff\xfe" + strings.Repeat("s\x00", MinKey): "f:1: the file is UTF-16", "\xfe\xff" + strings.Repeat("\x00s", MinKey): "UTF-16",
	} {
		_, err := Keys("f", []byte(content))
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %s", content, err, want)
		}
	}
}

func TestValueOfEditedFiles(t *testing.T) {
	const password = "#a b#c"
	for _, content := range []string{password, "\uFEFF" + password + "\r\n", "\n" + comment + "\n#\n" + password + "\n \n"} {
		got, err := Value("f", []byte(content))
		if err != nil || got != password {
			t.Errorf("%q: got %q, %v", content, got, err)
		}
	}
	for _, content := range []string{"user\n" + password, "\n " + password, "\n" + password + " \r\n", "\n" + password + " " + comment} {
		_, err := Value("f", []byte(content))
		if err == nil || !strings.HasPrefix(err.Error(), "f:2: ") || strings.Contains(err.Error(), password) {
			t.Errorf("%q: got %v", content, err)
		}
	}
}

func FuzzSecretFile(f *testing.F) {
	f.Add([]byte(comment + "\r\nshort\n" + key))
	located := regexp.MustCompile(`^f:\d+: `)
	f.Fuzz(func(t *testing.T, content []byte) {
		keys, err := Keys("f", content)
		if err == nil && (len(keys) > 2 || len(keys[0]) < MinKey || len(keys[len(keys)-1]) < MinKey) {
			t.Errorf("accepted %q", keys)
		}
		value, valueErr := Value("f", content)
		if strings.ContainsAny(value, "\r\n") {
			t.Errorf("accepted %q", value)
		}
		for _, err := range []error{err, valueErr} {
			if err != nil && !located.MatchString(err.Error()) {
				t.Errorf("no file and line: %v", err)
			}
		}
	})
}
