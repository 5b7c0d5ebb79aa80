package jsonview

import (
	"cmp"
	"iter"
	"slices"
	"strings"
)

// Order is an order of the items of a list.
type Order[S any] struct {
	Key     func(*S) Key      // nil for the default order
	Default func(a, b *S) int // also orders equal keys; nil for the order of the list
	Reverse bool              // applies to Key, or to the default order if there is none
}

// First returns the first n items in this order. It keeps only items that can still be among them, so a
// page of a long list costs little more than one key per item.
func (o Order[S]) First(items iter.Seq[S], n int) []S {
	if n == 0 {
		return nil
	}
	type keyed struct {
		key   Key
		index int
		item  S
	}
	compare := func(a, b *keyed) int {
		c := a.key.compare(&b.key)
		reversible := c != 0 || o.Key == nil
		if c == 0 && o.Default != nil {
			c = o.Default(&a.item, &b.item)
		}
		c = cmp.Or(c, cmp.Compare(a.index, b.index))
		if o.Reverse && reversible {
			return -c
		}
		return c
	}
	var kept []*keyed // the candidates, followed by unused entries up to the capacity
	var last *keyed   // the n-th item so far, if it is known
	trim := func() {
		slices.SortFunc(kept, compare)
		kept = kept[:min(n, len(kept))]
	}
	next, index := new(keyed), 0
	for item := range items {
		*next = keyed{index: index, item: item}
		index++
		if o.Key != nil {
			next.key = o.Key(&next.item)
		}
		if last != nil && compare(next, last) > 0 {
			continue
		}
		kept = slices.Grow(kept, 1)[:len(kept)+1]
		next, kept[len(kept)-1] = kept[len(kept)-1], next
		if next == nil {
			next = new(keyed)
		}
		if len(kept)/2 >= max(n, 32) {
			trim()
			last = kept[n-1]
		}
	}
	trim()
	first := make([]S, len(kept))
	for i, k := range kept {
		first[i] = k.item
	}
	return first
}

// SortBy returns the first items of a list in the order of FieldKey. Equal items keep their order.
func SortBy[S, T any](list []S, path string, reverse bool, first int, view func(*S, Parts) T) []S {
	return Order[S]{Key: FieldKey(path, view), Reverse: reverse}.First(slices.Values(list), first)
}

// TextKey returns the key of a string field.
func TextKey(text string) Key { return Key{text: text} }

// NumberKey returns the key of an integer field.
func NumberKey(n int) Key { return Key{number: float64(n)} }

// Key is a number, or the text of anything else. Numbers come first.
type Key struct {
	number float64
	text   string
}

func (k *Key) compare(o *Key) int {
	return cmp.Or(strings.Compare(k.text, o.text), cmp.Compare(k.number, o.number))
}
