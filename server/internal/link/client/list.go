package client

import (
	"slices"
	"sync"
)

var listStorage = sync.Pool{New: func() any { return new([]*Message) }}

// List is a FIFO queue of messages. It has storage only while it is not empty, so a link that was
// busy once does not keep room for a whole window. The zero value is empty.
type List struct{ items *[]*Message }

// All returns the messages, oldest first. The slice is valid until the list changes.
func (l *List) All() []*Message {
	if l.items == nil {
		return nil
	}
	return *l.items
}

// Len returns the number of messages.
func (l *List) Len() int { return len(l.All()) }

// Append adds messages at the end.
func (l *List) Append(messages ...*Message) {
	if len(messages) == 0 {
		return
	}
	if l.items == nil {
		l.items = listStorage.Get().(*[]*Message)
	}
	*l.items = append(*l.items, messages...)
}

// Remove removes the first n messages.
func (l *List) Remove(n int) {
	if n == 0 {
		return
	}
	*l.items = slices.Delete(*l.items, 0, n)
	if len(*l.items) == 0 {
		listStorage.Put(l.items)
		l.items = nil
	}
}
