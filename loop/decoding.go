package loop

import (
	"github.com/firemq/firemq/internal/wirecodec"
	"github.com/firemq/firemq/pool"
)

// SetCodec decodes the input of later reads, and encodes all output that is not being written yet.
// Octets then counts encoded bytes, and Backlog unencoded ones. The reader calls it at most once,
// with the outbox unlocked.
func (c *Conn) SetCodec(codec wirecodec.Codec) {
	d := &decoding{conn: c, decoder: codec.Decoder, fail: codec.Fail}
	d.resume = d.run
	c.ctl.Lock()
	c.decoding = d
	c.ctl.Unlock()
	c.out.mu.Lock()
	c.out.encoding = &encoding{encoder: codec.Encoder}
	c.out.mu.Unlock()
}

// decoding is the input side of a codec. One read can expand to hundreds of megabytes, so it stays
// encoded until the session takes it. The session gets about as much per turn as from a socket, and
// nothing while it is paused. The socket is not read meanwhile.
type decoding struct {
	// Immutable.
	conn    *Conn
	decoder wirecodec.Decoder
	fail    func(error)
	resume  func() // run, bound once

	// Owned by the reader.
	buf     *pool.Buf // holds pending; nil if that is empty
	pending []byte
	decoded int // bytes since other connections last had a turn
	failed  bool

	// Guarded by Conn.ctl.
	stalled   bool // pending waits for run
	scheduled bool // run is among the tasks
}

// receive decodes as much of the pending input and b as the session may get now, and keeps the rest.
func (d *decoding) receive(b []byte) {
	if len(d.pending) == 0 {
		d.keep(d.decode(b))
		return
	}
	d.keep(b)
	d.pending = d.decode(d.pending)
	if len(d.pending) == 0 {
		d.release()
	}
}

func (d *decoding) decode(b []byte) (rest []byte) {
	c := d.conn
	out := pool.Get(mostRead, pool.Receiving)
	defer out.Release()
	for len(b) > 0 && !d.failed && !c.closing.Load() {
		room := d.room()
		if room == 0 {
			return b
		}
		content, n, err := d.decoder.Decode(out.B[:0:room], b)
		d.decoded += len(content)
		c.consume(content)
		if err != nil {
			d.failed = true
			d.fail(err)
		} else if n == 0 {
			return b
		}
		b = b[n:]
	}
	return nil
}

// room returns the capacity for the next step, or stalls and returns 0.
func (d *decoding) room() int {
	c := d.conn
	c.ctl.Lock()
	defer c.ctl.Unlock()
	switch r := c.allowedRate(); {
	case d.stalled || r == readNone || d.decoded >= mostRead:
		d.stalled = true
		c.setRate()
		return 0
	case r == readLittle:
		return wirecodec.Batch + 1
	}
	return mostRead
}

// socketRate returns the rate for the transport, and schedules the end of a stall. Conn.ctl held.
func (d *decoding) socketRate(allowed rate) rate {
	if !d.stalled {
		return allowed
	}
	if allowed != readNone && !d.scheduled {
		d.scheduled = true
		d.conn.post(d.resume)
	}
	return readNone
}

// run continues after a stall.
func (d *decoding) run() {
	c := d.conn
	c.ctl.Lock()
	d.stalled, d.scheduled = false, false
	c.ctl.Unlock()
	d.decoded = 0
	c.got.Store(true) // the client's heartbeats wait behind this input
	d.receive(nil)
	c.ctl.Lock()
	c.setRate()
	c.ctl.Unlock()
}

func (d *decoding) keep(b []byte) {
	if size := len(d.pending) + len(b); size > cap(d.pending) {
		grown := pool.Get(size+len(d.pending), pool.Receiving)
		kept := append(grown.B[:0], d.pending...)
		d.release()
		d.buf, d.pending = grown, kept
	}
	d.pending = append(d.pending, b...)
}

func (d *decoding) release() {
	if d.buf != nil {
		d.buf.Release()
	}
	d.buf, d.pending = nil, nil
}
