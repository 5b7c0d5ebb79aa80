package bucket

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"time"
)

// Get implements Store.
func (c *Client) Get(ctx context.Context, key string, offset, length int64, read func(io.Reader) error) error {
	r := c.newRequest(ctx, "get", key, &c.gets)
	if offset < 0 || length < 0 || offset+length < 0 {
		return r.describe(fmt.Errorf("invalid range of %d bytes at offset %d", length, offset))
	}
	for {
		d := &download{request: r, offset: offset, left: length}
		err := d.passTo(read)
		if d.err != nil || err == nil {
			return d.err
		}
		if errors.Is(err, ErrCorrupt) {
			err = transient{err}
		}
		err = r.backOff(err)
		if err != nil {
			return err
		}
	}
}

// download is the reader for the callback of Get. Objects never change, so it continues a failed
// attempt with a request for the remaining bytes.
type download struct {
	request      *request
	offset, left int64
	err          error // final

	attempt *attempt // nil between two attempts
	pipe    *io.PipeReader
}

// passTo calls read unless the object is unavailable.
func (d *download) passTo(read func(io.Reader) error) error {
	defer d.endAttempt()
	buffered := bufio.NewReader(d)
	_, err := buffered.Peek(1)
	if err != nil && err != io.EOF {
		return err
	}
	return read(buffered)
}

func (d *download) Read(p []byte) (int, error) {
	for d.err == nil {
		if d.attempt == nil {
			d.err = d.beginAttempt()
			continue
		}
		n, err := d.receive(p)
		if err == nil || err == io.EOF {
			return n, err
		}
		d.endAttempt()
		d.err = d.request.backOff(err)
	}
	return 0, d.err
}

func (d *download) receive(p []byte) (int, error) {
	a := d.attempt
	if d.left == 0 {
		return 0, cmp.Or(a.wait(a.timeout), io.EOF)
	}
	n, err := a.transfer(d.pipe.Read, p) // a pipe returns either bytes or an error
	d.offset += int64(n)
	d.left -= int64(n)
	a.client.downloaded.Add(int64(n))
	if n > 0 {
		d.request.failingSince = time.Time{}
	}
	return n, err
}

func (d *download) beginAttempt() error {
	a, err := d.request.begin()
	if err != nil {
		return err
	}
	r, w := a.pipe()
	d.attempt, d.pipe = a, r
	key, offset, length := d.request.key, d.offset, d.left
	// An error has ended the attempt, so receive returns it.
	_ = a.start(a.client.downloadSlots, func() error {
		content, err := a.client.backend.get(a, key, offset, length)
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
	return nil
}

func (d *download) endAttempt() {
	if d.attempt != nil {
		d.attempt.close()
		d.attempt = nil
	}
}

// endedEarly does not wrap err, so that no caller mistakes it for the end of the object.
func endedEarly(err error) error {
	return transient{fmt.Errorf("the response ended early (%v); check the store and the network", cmp.Or(err, io.EOF))}
}
