package bucket

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"
)

// attempt is one exchange with the store. The first call of end sets its result.
type attempt struct {
	client *Client
	ctx    context.Context
	end    context.CancelCauseFunc
	// watchdog runs only while the caller waits for the store, so a slow callback is no timeout.
	watchdog *time.Timer
	timeout  time.Duration
	detach   func() bool // from Client.closed
}

// errFinished is the result of a successful attempt. It is an error only for an unfinished upload.
var errFinished = errors.New("the store responded before it had the object; check --bucket-endpoint")

func (c *Client) newAttempt(ctx context.Context, timeout time.Duration) *attempt {
	a := &attempt{client: c, timeout: timeout}
	a.ctx, a.end = context.WithCancelCause(ctx)
	a.detach = context.AfterFunc(c.closed, func() { a.end(errClosed) })
	a.watchdog = time.AfterFunc(timeout, a.timeOut)
	a.watchdog.Stop()
	return a
}

func (a *attempt) close() {
	a.watchdog.Stop()
	a.detach()
	a.end(nil)
}

func (a *attempt) run(request func() error) error {
	if err := a.start(a.client.slots, request); err != nil {
		return err
	}
	return a.wait(a.timeout)
}

// start runs request on a new goroutine. It waits for a slot as long as other attempts advance.
func (a *attempt) start(slots chan struct{}, request func() error) error {
	for {
		progress := a.client.progress.Load()
		select {
		case slots <- struct{}{}:
			go func() {
				a.end(cmp.Or(request(), errFinished))
				<-slots
			}()
			return nil
		case <-a.ctx.Done():
			return context.Cause(a.ctx)
		case <-time.After(a.timeout):
			if a.client.progress.Load() == progress {
				a.timeOut()
			}
		}
	}
}

func (a *attempt) wait(timeout time.Duration) error {
	a.watchdog.Reset(timeout)
	<-a.ctx.Done()
	if err := context.Cause(a.ctx); err != errFinished {
		return err
	}
	a.client.progress.Add(1)
	return nil
}

// advance restarts the watchdog.
func (a *attempt) advance() {
	a.client.progress.Add(1)
	a.watchdog.Reset(a.timeout)
}

func (a *attempt) timeOut() {
	a.end(transient{fmt.Errorf("%w: no progress for %v; %s, or raise --bucket-timeout", errStalled, a.timeout, a.client.backend.advice())})
}

// pipe returns a pipe whose ends both fail when the attempt ends.
func (a *attempt) pipe() (*io.PipeReader, *io.PipeWriter) {
	r, w := io.Pipe()
	context.AfterFunc(a.ctx, func() { r.Close() })
	return r, w
}

// transfer reads or writes the attempt's pipe under the watchdog.
func (a *attempt) transfer(move func([]byte) (int, error), p []byte) (int, error) {
	a.watchdog.Reset(a.timeout)
	n, err := move(p)
	a.watchdog.Stop()
	if err != nil {
		return n, context.Cause(a.ctx)
	}
	a.client.progress.Add(1)
	return n, nil
}

// upload is the writer for Body.Write. It withholds the last byte, so that the store cannot create
// the object before Body.Write has succeeded.
type upload struct {
	*attempt
	pipe *io.PipeWriter
	left int64
	last []byte
	err  error
}

func (u *upload) Write(p []byte) (int, error) {
	n := len(p)
	u.left -= int64(n)
	if u.left < 0 {
		u.err = cmp.Or(u.err, errSize)
	}
	if u.left == 0 && n > 0 {
		u.last = []byte{p[n-1]}
		p = p[:n-1]
	}
	if u.err == nil {
		u.err = u.send(p)
	}
	if u.err != nil {
		return 0, u.err
	}
	return n, nil
}

func (u *upload) send(p []byte) error {
	for chunk := range slices.Chunk(p, chunkSize) {
		n, err := u.transfer(u.pipe.Write, chunk)
		u.client.uploaded.Add(int64(n))
		if err != nil {
			return err
		}
	}
	return nil
}

// listBatch bounds the objects that a listing holds in memory.
const listBatch = 4000

// listing passes objects from the attempt's goroutine to the caller of List.
type listing struct {
	*attempt
	after   string
	batch   []Object // owned by the attempt's goroutine
	batches chan []Object
	visited chan struct{} // the backend waits for it, because its progress would start the watchdog
}

// readPage returns the token of the next page. If there is one, l.batch keeps the objects that have not
// been visited.
func (l *listing) readPage(dir, token string, visit func(Object) error) (string, error) {
	var next string // owned by the attempt's goroutine until that has succeeded
	err := l.start(l.client.slots, func() (err error) {
		next, err = l.client.backend.list(l.attempt, dir, l.after, token, l.add)
		if err == nil && next == "" {
			l.flush()
		}
		return err
	})
	if err == nil {
		err = l.visitAll(visit)
	}
	if err != nil {
		return "", err
	}
	return next, nil
}

func (l *listing) add(o Object) {
	if o.Key > l.after { // some stores ignore it
		l.batch = append(l.batch, o)
	}
	if len(l.batch) == listBatch {
		l.flush()
	}
}

func (l *listing) flush() {
	slices.SortFunc(l.batch, func(a, b Object) int { return cmp.Compare(a.Key, b.Key) })
	select {
	case l.batches <- slices.Compact(l.batch): // some stores repeat a key on the next page
	case <-l.ctx.Done():
	}
	l.batch = nil
	select {
	case <-l.visited:
	case <-l.ctx.Done():
	}
}

func (l *listing) visitAll(visit func(Object) error) error {
	for {
		l.watchdog.Reset(l.timeout)
		select {
		case <-l.ctx.Done():
			return l.wait(l.timeout)
		case batch := <-l.batches:
			l.watchdog.Stop()
			for i := 0; i < len(batch) && l.ctx.Err() == nil; i++ {
				if err := visit(batch[i]); err != nil {
					return err
				}
			}
		}
		select {
		case l.visited <- struct{}{}:
		case <-l.ctx.Done():
		}
	}
}
