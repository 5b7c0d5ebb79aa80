package offload

import (
	"io"
	"slices"

	"github.com/firemq/firemq/internal/bucket/ranged"
	"github.com/firemq/firemq/pool"
)

const (
	// MaxRequests bounds the concurrent downloads, and with them their sockets.
	MaxRequests = ranged.MaxDownloads
	// requestBytes is the usual limit of a download. A short rest of an extent joins the last one.
	requestBytes = 4 << 20
	maxRestBytes = 1 << 20
)

// fetch returns the blocks of some pieces, and starts the downloads of those that are absent. c.mu is held.
func (c *cache) fetch(pieces []piece) (blocks []*block) {
	var run []*block // adjacent in one extent
	for _, p := range pieces {
		b := c.blocks[p.blockKey]
		if len(run) > 0 && (b != nil || p.extentID != run[0].extentID || p.end()-run[0].at > requestBytes+maxRestBytes) {
			c.start(run)
			run = nil
		}
		if b == nil {
			b = &block{piece: p}
			c.blocks[p.blockKey] = b
			c.used += p.size
			run = append(run, b)
		}
		c.setSpent(p.blockKey, false)
		blocks = append(blocks, b)
	}
	if len(run) > 0 {
		c.start(run)
	}
	return blocks
}

func (c *cache) start(run []*block) {
	c.requests++
	c.totals.Requests++
	c.downloads.Go(func() {
		rest, err := c.download(run)
		err = c.judge(run[0].extentID, err)
		for ; err == nil && len(rest) > 0; rest = rest[1:] {
			// Its loss is acknowledged. To a reader, zeros are damage like that of a local file.
			zeros := pool.Get(int(rest[0].size), pool.Receiving)
			clear(zeros.B)
			c.deliver(rest[0], zeros, 0)
		}
		c.finish(rest, err)
	})
}

// download delivers each block as it arrives, and returns those that have not.
func (c *cache) download(run []*block) (rest []*block, err error) {
	if !c.tier.HasBucket() {
		return run, errNoBucket
	}
	first := run[0]
	rest = run
	err = c.tier.o.Store.Get(c.ctx, first.object, first.offset, run[len(run)-1].end()-first.at, func(r io.Reader) error {
		if len(rest) == 0 {
			return nil
		}
		if _, err := io.CopyN(io.Discard, r, rest[0].at-first.at); err != nil { // of a repeated request
			return err
		}
		for ; len(rest) > 0; rest = rest[1:] {
			buf := pool.Get(int(rest[0].size), pool.Receiving)
			if _, err := io.ReadFull(r, buf.B); err != nil {
				buf.Release()
				return err
			}
			c.deliver(rest[0], buf, rest[0].size)
		}
		return nil
	})
	return rest, err
}

// judge records the result of a download. It returns nil for an acknowledged loss.
func (c *cache) judge(id extentID, err error) error {
	lost, acknowledged := c.tier.ReportError(id.file, id.index, err)
	if !lost && c.ctx.Err() == nil {
		c.tier.setReadError(err)
	}
	if err == nil {
		c.tier.Withdraw(id.file, id.index, Missing)
	}
	if acknowledged {
		return nil
	}
	return err
}

func (c *cache) deliver(b *block, buf *pool.Buf, downloaded int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	b.buf = buf
	c.totals.DownloadedBytes += downloaded
	c.settle(b)
	for _, d := range b.demands {
		d.absent--
		c.wakeIfComplete(d)
	}
}

func (c *cache) finish(failed []*block, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.requests--
	if err != nil {
		c.totals.FailedRequests++
	}
	for _, b := range failed {
		c.drop(b)
		for _, d := range slices.Clone(b.demands) {
			d.cursor.fail(err)
		}
	}
	c.admit()
}
