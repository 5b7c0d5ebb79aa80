package bench

import (
	"context"

	"github.com/firemq/firemq/frames/amqp"
)

// maxReconnectSize keeps each message within one write of the publisher.
const maxReconnectSize = tailCopy / 2

// reconnector sends each message over a new connection. The window is 1, so a write is one
// message. The embedded connection stays idle and supplies the negotiated frame size.
type reconnector struct {
	wire
	to       target
	ctx      context.Context
	cancel   context.CancelFunc
	confirms chan struct{}
	seq      uint64 // owned by the reader
}

func newReconnector(ctx context.Context, w wire, to target) *reconnector {
	r := &reconnector{wire: w, to: to, confirms: make(chan struct{}, 1)}
	r.ctx, r.cancel = context.WithCancel(ctx)
	return r
}

func (r *reconnector) write(message []byte) error {
	conn, err := dialAMQP(r.ctx, r.to)
	if err != nil {
		return err
	}
	w := conn.(*amqpWire)
	defer w.close()
	if err := w.publishing(1); err != nil {
		return err
	}
	err = w.within(func() error {
		if err := w.write(message); err != nil {
			return err
		}
		return w.answer(amqp.IDBasicAck, nil)
	})
	if err == nil {
		r.confirms <- struct{}{}
	}
	return err
}

func (r *reconnector) fill() error {
	select {
	case <-r.confirms:
		return nil
	case <-r.ctx.Done():
		return r.ctx.Err()
	}
}

func (r *reconnector) frames(h handler) error {
	r.seq++
	return h.confirmed(r.seq, false, false)
}

func (r *reconnector) interrupt() { r.cancel() }
