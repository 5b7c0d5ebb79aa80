package bucket

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/firemq/firemq/internal/bucket/ranged"
)

const (
	maxRequests  = 10               // at once, besides downloads; further calls wait
	stallTimeout = 10 * time.Second // the default of Config.Timeout
	maxObject    = 5 << 30          // S3's limit for one PUT
	chunkSize    = 64 << 10         // an upload must move this much within the timeout
)

// Client is a Store with deadlines and retries.
//
// Each attempt runs on its own goroutine, and callbacks run on the caller's. A call can therefore
// return while its attempt is stuck in a system call on a hung mount. Such an attempt keeps its
// slot, which bounds the number of stuck threads.
type Client struct {
	url     string
	timeout time.Duration
	backend backend
	closed  context.Context
	close   context.CancelFunc

	slots, downloadSlots chan struct{}

	progress  atomic.Int64 // changes whenever any attempt advances
	responded atomic.Bool  // an attempt has succeeded, or a server has sent an error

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
	// list reads one page. The token is "" for the first page, and next is "" after the last.
	list(a *attempt, dir, after, token string, found func(Object)) (next string, err error)
	delete(a *attempt, key string) error
	// advice says what to check after a timeout.
	advice() string
}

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
		url: strings.TrimSuffix(c.URL, "/"), timeout: cmp.Or(c.Timeout, stallTimeout),
		slots: make(chan struct{}, maxRequests), downloadSlots: make(chan struct{}, ranged.MaxDownloads),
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
	return c.newRequest(ctx, "put", key, &c.puts).run(func(a *attempt) error {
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
		return a.wait(a.timeout + min(time.Since(begin), 5*a.timeout))
	})
}

// List implements Store. It repeats only a page that has failed.
func (c *Client) List(ctx context.Context, dir, after string, visit func(Object) error) error {
	seen := map[string]bool{}
	var unvisited []Object // of earlier pages
	r := c.newRequest(ctx, "list", dir, &c.lists)
	for token := ""; !seen[token]; {
		seen[token] = true
		err := r.run(func(a *attempt) error {
			l := &listing{attempt: a, after: after, batches: make(chan []Object), visited: make(chan struct{})}
			l.batch = slices.Clone(unvisited) // the goroutine of a failed attempt can outlive it
			next, err := l.readPage(dir, token, visit)
			if err == nil {
				token = next
				unvisited = l.batch
			}
			return err
		})
		if err != nil || token == "" {
			return err
		}
		r = r.successor()
	}
	return r.describe(invalidListing("a page is repeated"))
}

// Delete implements Store.
func (c *Client) Delete(ctx context.Context, key string) error {
	return c.newRequest(ctx, "delete", key, &c.deletes).run(func(a *attempt) error {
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
