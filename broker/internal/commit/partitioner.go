package commit

// Partitioner assigns keys to shares in round-robin order, and always the same share to the same key.
// Hashing the few dozen keys of a pass would make the largest share about twice the average.
type Partitioner struct {
	shares, keys int
	assigned     [1024]uint16 // the share plus 1, by the key's low bits; 0: none yet
}

// Reset forgets all keys.
func (p *Partitioner) Reset(shares int) { *p = Partitioner{shares: shares} }

// Share returns the share of a key.
func (p *Partitioner) Share(key uint32) int {
	slot := &p.assigned[key%uint32(len(p.assigned))]
	if *slot == 0 {
		*slot = uint16(p.keys%p.shares + 1)
		p.keys++
	}
	return int(*slot - 1)
}

// Used returns the number of shares that have a key. They are the first ones.
func (p *Partitioner) Used() int { return min(p.keys, p.shares) }
