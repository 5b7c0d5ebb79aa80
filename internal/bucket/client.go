package bucket

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"time"

	"github.com/firemq/firemq/internal/bucket/ranged"
)

const (
	maxRequests  = 10 // at once, besides downloads; further calls wait
	maxAttempts  = 5
	maxCostly    = 3 // attempts of one call that may time out or download wrong content
	stallTimeout = 10 * time.Second
	firstBackoff = 200 * time.Millisecond // doubles with each attempt
	maxObject    = 5 << 30                // S3's limit for one PUT
	chunkSize    = 64 << 10               // an upload must move this much within stallTimeout
)

// Client is a Store with deadlines and retries.
//
// Each attempt runs on its own goroutine, and callbacks run on the caller's. A call can therefore
// return while its attempt is stuck in a system call on a hung mount. Such an attempt keeps its
// slot, which bounds the number of stuck threads.
type Client struct {
	url     string
	backend backend
	closed  context.Context
	close   context.CancelFunc

	slots, downloadSlots chan struct{}

	progress atomic.Int64 // changes whenever any attempt advances

	puts, gets, lists, deletes, failures, uploaded, downloaded atomic.Int64
}

// Stats has totals since Open. Each attempt and each page of a listing counts as a request.
type Stats struct {
	Puts, Gets, Lists, Deletes, Failures int64
	Uploaded, Downloaded                 int64 // bytes of objects
}

// backend makes single attempts. It marks the errors that deserve another attempt as transient.
type backend interface {
	put(a *attempt, key string, body Body, content io.Reader) error
	// get returns the object from offset on, after checking that it has length more bytes.
	get(a *attempt, key string, offset, length int64) (io.ReadCloser, error)
	list(a *attempt, dir, after string, found func(Object)) error
	delete(a *attempt, key string) error
	// advice says what to check after a timeout.
	advice() string
}

type transient struct{ error }

func (t transient) Unwrap() error { return t.error }

var (
	errStalled = errors.New("timeout")
	errClosed  = errors.New("the client is closed")
	errSize    = errors.New("the content does not match its size")
)

// Open returns a client for c. It makes no request and does not touch a file:// directory.
func Open(c Config) (*Client, error) {
	if err := c.Validate(); err != nil {
		return nil, err
	}
	at, err := parseURL(c.URL)
	if err != nil {
		return nil, err
	}
	client := &Client{
		url: strings.TrimSuffix(c.URL, "/"), slots: make(chan struct{}, maxRequests), downloadSlots: make(chan struct{}, ranged.MaxDownloads),
	}
	if at.directory != "" {
		client.backend = &directory{root: at.directory}
	} else {
		client.backend, err = openS3(c, at)
	}
	if err != nil {
		return nil, err
	}
	client.closed, client.close = context.WithCancel(context.Background())
	return client, nil
}

// Put implements Store.
func (c *Client) Put(ctx context.Context, key string, body Body) error {
	return c.retry(ctx, "put", key, &c.puts, func(a *attempt) error {
		if body.Size < 0 || body.Size > maxObject {
			return fmt.Errorf("invalid size %d: an object has at most 5 GiB", body.Size)
		}
		r, w := a.pipe()
		begin := time.Now()
		err := a.start(c.slots, func() error {
			// An empty object has no last byte to withhold, so its request awaits the pipe's end.
			content := bufio.NewReader(r)
			if _, err := content.Peek(1); err != nil && err != io.EOF {
				return err
			}
			return c.backend.put(a, key, body, content)
		})
		if err != nil {
			return err
		}
		content := &upload{attempt: a, pipe: w, left: body.Size}
		err = body.Write(content)
		if content.err != nil || err != nil {
			return cmp.Or(content.err, err)
		}
		if content.left > 0 {
			return errSize
		}
		if err := content.send(content.last); err != nil {
			return err
		}
		w.Close()
		// After a slow upload, the buffers of sockets and proxies also drain slowly.
		return a.wait(stallTimeout + min(time.Since(begin), 5*stallTimeout))
	})
}

// Get implements Store.
func (c *Client) Get(ctx context.Context, key string, offset, length int64, read func(io.Reader) error) error {
	return c.retry(ctx, "get", key, &c.gets, func(a *attempt) error {
		if offset < 0 || length < 0 || offset+length < 0 {
			return fmt.Errorf("invalid range of %d bytes at offset %d", length, offset)
		}
		r, w := a.pipe()
		err := a.start(c.downloadSlots, func() error {
			content, err := c.backend.get(a, key, offset, length)
			if err != nil {
				return err
			}
			defer content.Close()
			buffer := make([]byte, min(length, 4*chunkSize)+1)
			n, err := io.CopyBuffer(w, io.LimitReader(content, length), buffer)
			if n < length {
				return endedEarly(err)
			}
			return nil
		})
		if err != nil {
			return err
		}
		content := &download{attempt: a, pipe: r, left: length}
		buffered := bufio.NewReader(content)
		if _, err := buffered.Peek(1); err != nil && err != io.EOF {
			return err
		}
		err = read(buffered)
		if errors.Is(err, ErrCorrupt) {
			err = transient{err}
		}
		return cmp.Or(content.err, err)
	})
}

// List implements Store. A retry starts again, because some stores do not list in the order of the keys.
func (c *Client) List(ctx context.Context, dir, after string, visit func(Object) error) error {
	return c.retry(ctx, "list", dir, &c.lists, func(a *attempt) error {
		l := &listing{attempt: a, after: after, batches: make(chan []Object), visited: make(chan struct{})}
		err := a.start(c.slots, func() error {
			err := c.backend.list(a, dir, after, l.add)
			if err == nil {
				l.flush()
			}
			return err
		})
		if err != nil {
			return err
		}
		return l.visitAll(visit)
	})
}

// Delete implements Store.
func (c *Client) Delete(ctx context.Context, key string) error {
	return c.retry(ctx, "delete", key, &c.deletes, func(a *attempt) error {
		err := a.run(func() error { return c.backend.delete(a, key) })
		if errors.Is(err, ErrNotFound) {
			return nil
		}
		return err
	})
}

// SetKeys replaces static credentials from the next attempt on. A role or a directory has none.
func (c *Client) SetKeys(access, secret, token string) {
	if s, ok := c.backend.(*s3); ok && s.keys.role == nil {
		s.keys.set(access, secret, token)
	}
}

// Stats returns the totals since Open.
func (c *Client) Stats() Stats {
	return Stats{
		Puts: c.puts.Load(), Gets: c.gets.Load(), Lists: c.lists.Load(), Deletes: c.deletes.Load(),
		Failures: c.failures.Load(), Uploaded: c.uploaded.Load(), Downloaded: c.downloaded.Load(),
	}
}

// Close ends all calls and closes the connections. It does not wait for a hung mount.
func (c *Client) Close() {
	c.close()
	if s, ok := c.backend.(*s3); ok {
		s.transport.CloseIdleConnections()
	}
}

func (c *Client) retry(ctx context.Context, operation, key string, requests *atomic.Int64, try func(*attempt) error) error {
	failed := func(err error) error {
		return fmt.Errorf("%s %s/%s: %w", operation, c.url, key, err)
	}
	costly := 0
	for n := 1; ctx.Err() == nil && c.closed.Err() == nil; n++ {
		requests.Add(1)
		err := c.attempt(ctx, try)
		if err == nil {
			return nil
		}
		if ctx.Err() != nil {
			break
		}
		c.failures.Add(1)
		if errors.Is(err, errStalled) || errors.Is(err, ErrCorrupt) {
			costly++
		}
		// Without unwrapping, because a callback can return the final error of another call.
		if _, again := err.(transient); !again || n == maxAttempts || costly == maxCostly {
			return failed(err)
		}
		if errors.Is(err, ErrCorrupt) {
			continue // a pause does not help, and a caller can have many damaged ranges to check
		}
		backoff := firstBackoff << (n - 1)
		select {
		case <-time.After(backoff/2 + rand.N(backoff/2)):
		case <-ctx.Done():
		case <-c.closed.Done():
		}
	}
	return failed(cmp.Or(ctx.Err(), errClosed))
}

// endedEarly does not wrap err, so that no caller mistakes it for the end of the object.
func endedEarly(err error) error {
	return transient{fmt.Errorf("the response ended early (%v); check the store and the network", cmp.Or(err, io.EOF))}
}
