package queue

import (
	"reflect"
	"slices"
	"testing"
)

func holdsEntries(t reflect.Type, seen map[reflect.Type]bool) bool {
	if t == reflect.TypeFor[Entry]() || seen[t] {
		return !seen[t]
	}
	seen[t] = true
	switch t.Kind() {
	case reflect.Pointer, reflect.Slice, reflect.Array, reflect.Map:
		return holdsEntries(t.Elem(), seen)
	case reflect.Struct:
		for f := range t.Fields() {
			if holdsEntries(f.Type, seen) {
				return true
			}
		}
	}
	return false
}

func TestInventoryCoversEveryPlaceOfAnEntry(t *testing.T) {
	var places []string
	for f := range reflect.TypeFor[Queue]().Fields() {
		if holdsEntries(f.Type, map[reflect.Type]bool{}) {
			places = append(places, f.Name)
		}
	}
	if !slices.Equal(places, []string{"delays", "ready", "retained"}) || len(schedule{}) != 3 {
		t.Errorf("a queue keeps entries in %v, with %d kinds of delay: give the new place a state in Queue.Inventory", places, len(schedule{}))
	}
}
