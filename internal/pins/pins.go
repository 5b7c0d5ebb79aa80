// Package pins counts the backups that still have to read a file.
package pins

import "sync"

// Set has the pinned files by name. The zero value is empty. It is safe for concurrent use, and its
// lock is a leaf.
type Set struct {
	mu     sync.Mutex
	counts map[string]int
}

// Add pins a file until a matching call of Remove.
func (s *Set) Add(name string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.counts == nil {
		s.counts = map[string]int{}
	}
	s.counts[name]++
}

// Remove ends one pin of a file.
func (s *Set) Remove(name string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.counts[name] > 1 {
		s.counts[name]--
	} else {
		delete(s.counts, name)
	}
	if len(s.counts) == 0 {
		s.counts = nil // a map does not shrink
	}
}

// Has reports whether a file is pinned.
func (s *Set) Has(name string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.counts[name] > 0
}
