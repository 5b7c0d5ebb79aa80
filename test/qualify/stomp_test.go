//go:build linux

package qualify

import (
	"cmp"
	"context"
	"fmt"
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

// consumeSTOMP uses only the library's frames. Its Subscription waits for ever if the broker closes the
// connection just before the request.
func consumeSTOMP(queue string, s *sink) client {
	return func(ctx context.Context, n *node) error {
		socket, err := dial(ctx, n.Addr("stomp"))
		if err != nil {
			return err
		}
		in, out := frame.NewReader(socket), frame.NewWriter(socket)
		reply := frame.New(frame.CONNECT, frame.AcceptVersion, "1.2", frame.Login, n.user(), frame.Passcode, n.user(),
			frame.Host, cmp.Or(n.vhost, "/"))
		for {
			if err := out.Write(reply); err != nil {
				return err
			}
			f, err := in.Read()
			for f == nil && err == nil { // a line break between frames
				f, err = in.Read()
			}
			switch {
			case err != nil:
				return err
			case f.Command == frame.CONNECTED:
				reply = frame.New(frame.SUBSCRIBE, frame.Id, "1", frame.Destination, "/amq/queue/"+queue,
					frame.Ack, frame.AckClientIndividual, "prefetch-count", "10")
			case f.Command == frame.MESSAGE:
				s.deliver(f.Body, f.Header.Get("redelivered") == "true")
				reply = frame.New(frame.ACK, frame.Id, f.Header.Get(frame.Ack))
			default:
				return fmt.Errorf("%s: %s %s", f.Command, f.Header.Get(frame.Message), f.Body)
			}
		}
	}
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
