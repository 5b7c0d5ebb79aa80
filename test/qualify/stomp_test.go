//go:build linux

package qualify

import (
	"cmp"
	"context"
	"time"

	"github.com/go-stomp/stomp/v3"
	"github.com/go-stomp/stomp/v3/frame"
)

func onSTOMP(f func(context.Context, *stomp.Conn) error) client {
	return func(ctx context.Context, n *node) error {
		socket, err := dial(ctx, n.Addr("stomp"))
		if err != nil {
			return err
		}
		conn, err := stomp.Connect(socket, stomp.ConnOpt.Login(n.user(), n.user()), stomp.ConnOpt.Host(cmp.Or(n.vhost, "/")),
			stomp.ConnOpt.HeartBeat(0, 0), stomp.ConnOpt.Logger(silent{}),
			// The library misses a disconnect that coincides with a request for a receipt.
			stomp.ConnOpt.RcvReceiptTimeout(5*time.Second),
			// It also deadlocks if its buffers fill up while it reports a disconnect.
			stomp.ConnOpt.WriteChannelCapacity(1000))
		if err != nil {
			return err
		}
		return f(ctx, conn)
	}
}

// publishSTOMP asks for one receipt per batch, because a receipt covers the earlier frames too.
func publishSTOMP(s *source) client {
	persistent := stomp.SendOpt.Header("persistent", "true")
	return onSTOMP(func(ctx context.Context, conn *stomp.Conn) error {
		for batch := range s.batches(ctx) {
			for i, m := range batch {
				options := []func(*frame.Frame) error{persistent}
				if i == len(batch)-1 {
					options = append(options, stomp.SendOpt.Receipt)
				}
				if err := conn.Send("/topic/"+s.routingKey(), "text/plain", m.body(), options...); err != nil {
					return err
				}
			}
			confirm(batch...)
		}
		return nil
	})
}

func consumeSTOMP(queue string, s *sink) client {
	return onSTOMP(func(ctx context.Context, conn *stomp.Conn) error {
		subscription, err := conn.Subscribe("/amq/queue/"+queue, stomp.AckClientIndividual, stomp.SubscribeOpt.Header("prefetch-count", "10"))
		if err != nil {
			return err
		}
		for {
			m, err := subscription.Read()
			if err != nil {
				return err
			}
			s.deliver(m.Body, m.Header.Get("redelivered") == "true")
			if err := conn.Ack(m); err != nil {
				return err
			}
		}
	})
}

// silent drops the library's log, which reports each disconnect.
type silent struct{}

func (silent) Debugf(string, ...any)   {}
func (silent) Infof(string, ...any)    {}
func (silent) Warningf(string, ...any) {}
func (silent) Errorf(string, ...any)   {}
func (silent) Debug(string)            {}
func (silent) Info(string)             {}
func (silent) Warning(string)          {}
func (silent) Error(string)            {}
