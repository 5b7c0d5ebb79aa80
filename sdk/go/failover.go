package fire

import (
	"context"
	"errors"
	"time"
)

// openAny tries each address once, beginning at index *next, and advances *next past every address
// that it has tried. A reconnection therefore tries the node that was lost last.
func (c Config) openAny(ctx context.Context, next *int) (*link, error) {
	if len(c.Fallbacks) == 0 {
		return c.open(ctx)
	}
	addrs, timeout := append([]string{c.Addr}, c.Fallbacks...), attemptLimit
	if deadline, ok := ctx.Deadline(); ok {
		timeout = min(timeout, time.Until(deadline))
	}
	var failures []error
	for range addrs {
		c.Addr, *next = addrs[*next], (*next+1)%len(addrs)
		share, cancel := context.WithTimeout(ctx, timeout/time.Duration(len(addrs)))
		l, err := c.open(share)
		if cancel(); err == nil || sameOnEveryNode(err) {
			return l, err
		}
		if failures = append(failures, err); ctx.Err() != nil {
			break
		}
	}
	return nil, errors.Join(failures...)
}

// sameOnEveryNode reports whether err is about the configuration, the login or the vhost.
func sameOnEveryNode(err error) bool {
	if e, ok := errors.AsType[*ServerError](err); ok {
		return e.Code == 403 || e.Code == 530
	}
	_, ok := errors.AsType[*InvalidError](err)
	return ok
}
