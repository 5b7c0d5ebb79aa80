package httpd

import (
	"errors"
	"io"
	"os"
	"time"

	"github.com/valyala/fasthttp"
)

// Errors of CheckBody and ReadBody.
var (
	ErrTooLarge   = errors.New("request body is too large")
	ErrBusy       = errors.New("request body memory limit reached")
	ErrIncomplete = errors.New("request body is incomplete")
	ErrTimeout    = errors.New("request body timed out")
	ErrMalformed  = errors.New("request body is malformed")
)

const (
	bytesPerTimeout = 512 << 10
	// Decoding JSON holds about this many copies of the text, plus bytesPerValue for each value.
	copies        = 4
	bytesPerValue = 64
)

// CheckBody rejects a body by its declared length, before any of it is read.
func CheckBody(ctx *fasthttp.RequestCtx, limit int) error {
	c, length := ConnOf(ctx), ctx.Request.Header.ContentLength()
	defer c.s.bodies.release(&c.body) // a slow sender may only hold what it has sent
	switch {
	case length > limit:
		return ErrTooLarge
	case length > FreeBytes && !c.s.bodies.reserve(&c.body, copies*int64(length), false):
		return ErrBusy
	}
	return nil
}

// ReadBody reads a JSON body of at most limit bytes into the request.
func ReadBody(ctx *fasthttp.RequestCtx, limit int) error {
	c, stream := ConnOf(ctx), ctx.RequestBodyStream()
	if stream == nil {
		return nil
	}
	length := ctx.Request.Header.ContentLength() // negative if chunked
	if length >= 0 {
		limit = min(limit, length)
	}
	var err error
	body := make([]byte, 0, min(limit+1, FreeBytes)) // the extra byte detects a longer body
	for due := 0; err == nil; {
		if len(body) >= due {
			c.SetReadDeadline(time.Now().Add(c.s.options.Body))
			due += bytesPerTimeout
		}
		if len(body) == cap(body) {
			size := min(4*cap(body), limit+1)
			if !c.s.bodies.reserve(&c.body, copies*int64(size), false) {
				return ErrBusy
			}
			body = append(make([]byte, 0, size), body...)
		}
		var n int
		n, err = stream.Read(body[len(body):cap(body)])
		if body = body[:len(body)+n]; len(body) > limit {
			return ErrTooLarge
		}
	}
	switch {
	case errors.Is(err, os.ErrDeadlineExceeded):
		err = ErrTimeout
	case !errors.Is(err, io.EOF):
		err = ErrMalformed
	case len(body) < length:
		err = ErrIncomplete
	case !c.s.bodies.reserve(&c.body, decodingCost(body), false):
		return ErrBusy
	default:
		ctx.Request.SetBodyRaw(body)
		return nil
	}
	ctx.SetConnectionClose() // the start of the next request is unknown
	return err
}

// SkipBody closes the connection after the response if a large body remains unread.
func SkipBody(ctx *fasthttp.RequestCtx) {
	if n := ctx.Request.Header.ContentLength(); ctx.RequestBodyStream() != nil && (n < 0 || n > FreeBytes) {
		ctx.SetConnectionClose()
		ConnOf(ctx).linger = true
	}
}

// decodingCost estimates the memory needed to decode a JSON text.
func decodingCost(text []byte) int64 {
	var values int64
	inString, escaped := false, false
	for _, c := range text {
		switch {
		case escaped:
			escaped = false
		case c == '"':
			inString = !inString
		case inString:
			escaped = c == '\\'
		case c == ',' || c == ':' || c == '[' || c == '{':
			values++
		}
	}
	return copies*int64(len(text)) + bytesPerValue*values
}
