package trash

// Overhead is what a message's record takes beyond its body: properties, routing keys and framing. An
// entry keeps only the sum, as a queue does for the limits of its vhost. A message that leaves takes
// the entry's average with it.
type Overhead struct {
	Bytes int64
	// Guessed means that nothing is known of the record, as after a start. The entry then waits for Measure.
	Guessed bool
}

// maxSamples bounds the records that are read to measure one entry.
const maxSamples = 32

func (g *group) count(it Item, o Overhead) {
	g.messages++
	g.bytes += int64(it.Size)
	g.overhead += o.Bytes
}

// meanOverhead requires a message.
func (g *group) meanOverhead() int64 { return g.overhead / int64(g.messages) }

// TakeUnmeasured reports whether an entry has got a guessed Overhead since the last call.
func (a *Account) TakeUnmeasured() bool { return a.unmeasured.Swap(false) }

// Sample is some messages of an entry that waits for Measure.
type Sample struct {
	ID    uint64
	Items []Item
}

// TakeSamples returns evenly spaced messages of each entry with a guessed Overhead. b may be nil.
func (b *Bin) TakeSamples() (samples []Sample) {
	if b == nil {
		return nil
	}
	for _, g := range b.groups {
		if g.unmeasured {
			g.unmeasured = false
			samples = append(samples, Sample{g.ID, g.items.sample()})
		}
	}
	return samples
}

func (s *itemSet) sample() (picked []Item) {
	blocks := s.blocks()
	perBlock := max(maxSamples/len(blocks), 1)
	var items []Item
	for i := range min(len(blocks), maxSamples) {
		items = blocks[spaced(i, maxSamples, len(blocks))].appendItems(items[:0])
		for j := range min(len(items), perBlock) {
			// The offset differs between blocks, because publishers often repeat a short pattern of messages.
			picked = append(picked, items[(spaced(j, perBlock, len(items))+i)%len(items)])
		}
	}
	return picked
}

// spaced returns the index of the i-th of up to n evenly spaced elements among total.
func spaced(i, n, total int) int { return (2*i + 1) * total / (2 * min(n, total)) }

// Measure sets the average Overhead of an entry, if that still exists. b may be nil.
func (b *Bin) Measure(id uint64, mean int64) {
	if b == nil {
		return
	}
	if i, found := b.index(id); found {
		g := b.groups[i]
		g.overhead = mean * int64(g.messages)
		b.recount(g)
	}
}
