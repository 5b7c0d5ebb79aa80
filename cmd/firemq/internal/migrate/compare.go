package migrate

import (
	"fmt"
	"maps"
	"slices"

	"github.com/firemq/firemq/internal/jsonobject"
)

const absent = "none"

// show returns a JSON value in a form that is equal for both brokers. RabbitMQ can write an empty
// object as [].
func show(value any) string {
	switch text := string(jsonobject.Encode(value)); text {
	case "null", "[]", "{}":
		return absent
	default:
		return text
	}
}

// differences describes the keys whose values differ between two objects.
func differences(source, destination map[string]any, keys ...string) (list []string) {
	for _, key := range keys {
		if a, b := show(source[key]), show(destination[key]); a != b {
			list = append(list, fmt.Sprintf("%s (source: %s, destination: %s)", key, a, b))
		}
	}
	return list
}

// allKeys returns the sorted keys of both objects.
func allKeys(a, b map[string]any) []string {
	keys := slices.AppendSeq(slices.Collect(maps.Keys(a)), maps.Keys(b))
	slices.Sort(keys)
	return slices.Compact(keys)
}

// objectsOf returns the objects of a section of a definitions document.
func objectsOf(document map[string]any, section string) (objects []map[string]any) {
	all, _ := document[section].([]any)
	for _, item := range all {
		object, _ := item.(map[string]any)
		objects = append(objects, object)
	}
	return objects
}

func text(object map[string]any, key string) string {
	s, _ := object[key].(string)
	return s
}
