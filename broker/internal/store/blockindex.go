package store

import (
	"iter"
	"slices"
	"sort"
)

// maxPageBlocks bounds what an insertion or a removal has to move.
const maxPageBlocks = 256

// blockIndex orders blocks whose ranges do not overlap. A range can grow in place.
type blockIndex struct {
	pages [][]*block // none is empty
}

// search returns the place of the first block that ends at or after seq. Without one, page is
// len(x.pages).
func (x *blockIndex) search(seq uint64) (page, i int) {
	n := len(x.pages)
	if n == 0 || x.pageEnd(n-1) < seq { // the usual publish
		return n, 0
	}
	page = sort.Search(n-1, func(page int) bool { return x.pageEnd(page) >= seq })
	blocks := x.pages[page]
	return page, sort.Search(len(blocks), func(i int) bool { return blocks[i].last >= seq })
}

func (x *blockIndex) pageEnd(page int) uint64 { return x.pages[page][len(x.pages[page])-1].last }

// ceiling returns the first block that ends at or after seq, or nil.
func (x *blockIndex) ceiling(seq uint64) *block {
	page, i := x.search(seq)
	if page == len(x.pages) {
		return nil
	}
	return x.pages[page][i]
}

// overlapping yields the blocks that overlap a range. The caller may replace each of them.
func (x *blockIndex) overlapping(first, last uint64) iter.Seq[*block] {
	return func(yield func(*block) bool) {
		for next := first; next <= last; {
			b := x.ceiling(next)
			if b == nil || b.first > last || !yield(b) || b.last >= last {
				return
			}
			next = b.last + 1
		}
	}
}

func (x *blockIndex) insert(b *block) {
	if len(x.pages) == 0 {
		x.pages = append(x.pages, []*block{b})
		return
	}
	page, i := x.search(b.last)
	if page == len(x.pages) {
		page--
		i = len(x.pages[page])
	}
	blocks := slices.Insert(x.pages[page], i, b)
	if len(blocks) > maxPageBlocks {
		half := len(blocks) / 2
		x.pages = slices.Insert(x.pages, page+1, slices.Clone(blocks[half:]))
		blocks = slices.Clone(blocks[:half])
	}
	x.pages[page] = blocks
}

func (x *blockIndex) remove(b *block) {
	page, i := x.search(b.last)
	x.pages[page] = slices.Delete(x.pages[page], i, i+1)
	if len(x.pages[page]) == 0 {
		x.pages = slices.Delete(x.pages, page, page+1)
	}
}
