package kafka

import wire "github.com/firemq/firemq/internal/frames/kafka"

// maxRecodedGrowth limits the bytes that compression.type adds to one request. A small request could
// otherwise hold hundreds of megabytes while it waits for the disk.
const maxRecodedGrowth = 8 << 20

// needsRecoding reports whether the topic of an admitted batch stores another codec than it has.
func (b *batch) needsRecoding(sent wire.Batch) bool {
	return b.err == nil && sent != nil && b.codec >= 0 && b.codec != sent.Codec()
}

// recode applies compression.type to the checked batches. It must not run on an event loop.
func (p *producer) recode(maxBatch int) {
	growth := 0
	for i := range p.batches {
		b := &p.batches[i]
		if !b.needsRecoding(b.Batch) {
			continue
		}
		recoded, e := b.Recode(b.codec)
		added := len(recoded) - len(b.Batch)
		b.err = e
		if e == nil && len(recoded) <= maxBatch && growth+added <= maxRecodedGrowth {
			b.Batch = recoded
			growth += max(added, 0)
		}
	}
}
