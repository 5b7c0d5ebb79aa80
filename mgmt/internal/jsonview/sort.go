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
	r := ranking[S]{order: o, limit: n}
	var next *candidate[S]
	for item := range items {
		if next == nil {
			next = new(candidate[S])
		}
		next.item = item
		if o.Key != nil {
			next.key = o.Key(&next.item)
		}
		next = r.offer(next)
	}
	r.trim()
	first := make([]S, len(r.kept))
	for i, c := range r.kept {
		first[i] = c.item
	}
	return first
}

// candidate is an item of a list, with the values that determine its rank.
type candidate[S any] struct {
	key   Key
	index int // in the list
	item  S
}

// ranking selects the first candidates of an Order.
type ranking[S any] struct {
	order Order[S]
	limit int

	offered int
	kept    []*candidate[S] // followed by discarded candidates, up to the capacity
	last    *candidate[S]   // the worst within the limit at the latest trim, or nil
}

// offer adds the list's next item. It returns a discarded candidate for reuse, or nil.
func (r *ranking[S]) offer(c *candidate[S]) *candidate[S] {
	c.index = r.offered
	r.offered++
	if r.last != nil && r.compare(c, r.last) > 0 {
		return c
	}
	end := len(r.kept)
	r.kept = slices.Grow(r.kept, 1)[:end+1]
	discarded := r.kept[end]
	r.kept[end] = c
	if len(r.kept)/2 >= max(r.limit, 32) {
		r.trim()
		r.last = r.kept[r.limit-1]
	}
	return discarded
}

// trim sorts the candidates, and discards those beyond the limit.
func (r *ranking[S]) trim() {
	slices.SortFunc(r.kept, r.compare)
	r.kept = r.kept[:min(r.limit, len(r.kept))]
}

func (r *ranking[S]) compare(a, b *candidate[S]) int {
	c := a.key.compare(&b.key)
	reversible := c != 0 || r.order.Key == nil
	if c == 0 && r.order.Default != nil {
		c = r.order.Default(&a.item, &b.item)
	}
	c = cmp.Or(c, cmp.Compare(a.index, b.index))
	if r.order.Reverse && reversible {
		return -c
	}
	return c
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
