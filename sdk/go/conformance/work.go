package main

import (
	"context"
	"errors"

	fire "github.com/firemq/firemq/sdk/go"
)

// work runs a worker that is stopped while it handles a message. Only the SDK ends its loop.
func (d *driver) work(ctx context.Context, c *command) (any, error) {
	s, ok := d.subs[c.Sub]
	if !ok {
		return nil, &fire.InvalidError{Text: "no subscription " + c.Sub}
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	handled, size := 0, 0
	for {
		m, err := s.Next(ctx)
		if errors.Is(err, context.Canceled) || errors.Is(err, fire.ErrUnsubscribed) {
			return object{"handled": handled, "bytes": size}, nil
		}
		if err != nil {
			return nil, err
		}
		handled++
		size += len(m.Body)
		if handled == c.Count && c.Stop == "cancel" {
			cancel()
		} else if handled == c.Count {
			err = s.Unsubscribe(ctx)
		}
		if err := errors.Join(err, m.Ack()); err != nil {
			return nil, err
		}
	}
}
