package mgmt

import (
	"fmt"
	"strings"
	"unicode/utf8"
)

// nameKeys are the members of request bodies and definitions that identify an object.
var nameKeys = []string{"name", "vhost", "user", "exchange", "source", "destination", "routing_key"}

// checkNames refuses names that were not UTF-8 in the JSON text. Decoding has replaced the invalid
// bytes with U+FFFD, which would merge distinct names. Arguments and payloads are not checked.
func checkNames(text []byte, decoded map[string]any) error {
	if utf8.Valid(text) {
		return nil
	}
	objects := []any{decoded}
	for _, v := range decoded {
		list, _ := v.([]any)
		objects = append(objects, list...)
	}
	for _, v := range objects {
		object, _ := v.(map[string]any)
		for _, key := range nameKeys {
			if name, _ := object[key].(string); strings.ContainsRune(name, utf8.RuneError) {
				return fmt.Errorf("%s %q is not valid UTF-8", key, name)
			}
		}
	}
	return nil
}
