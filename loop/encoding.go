package loop

import (
	"github.com/firemq/firemq/internal/wirecodec"
	"github.com/firemq/firemq/pool"
)

// encodingCost is how many bytes of turnBytes an encoded byte uses up. It keeps a writer's turn near
// a millisecond.
const encodingCost = 4

// encoding is the output side of a codec. It encodes just before a write, so that no lock is held
// and a slow link gets large batches. The holder of outbox.busy owns it.
type encoding struct {
	encoder wirecodec.Encoder
	batch   [1]seg // encoded and not yet written; the zero value if there is none
	source  int    // the unencoded bytes that it stands for
}

// writev is transport.writev. It counts bytes of s in n once their whole batch is written, and the
// encoded bytes in written.
func (e *encoding) writev(tr transport, s []seg) (n, written int, full bool, err error) {
	batch := &e.batch[0]
	if batch.buf == nil {
		e.encode(s)
	}
	written, full, err = tr.writev(e.batch[:])
	batch.p = batch.p[written:]
	if len(batch.p) == 0 {
		n = e.source
		e.release()
	}
	return n, written, full, err
}

func (e *encoding) encode(s []seg) {
	buf := pool.Get(wirecodec.Batch, pool.Sending)
	out := buf.B[:0]
	for _, g := range s {
		var n int
		out, n = e.encoder.Encode(out, g.p)
		e.source += n
		if n < len(g.p) {
			break
		}
	}
	e.batch[0] = seg{buf, e.encoder.Flush(out)}
}

func (e *encoding) release() {
	if buf := e.batch[0].buf; buf != nil {
		buf.Release()
	}
	e.batch[0], e.source = seg{}, 0
}
