package httpd

import (
	"io"
	"time"

	"github.com/valyala/fasthttp"
)

const streamStep = 1 << 20

// Stream responds with a body of any length, or -1 if unknown, and closes it when the request ends.
// The response timeout applies to each MiB.
func Stream(ctx *fasthttp.RequestCtx, body io.ReadCloser, length int) {
	c := ConnOf(ctx)
	next := c.afterRequest
	c.AfterRequest(func() {
		if body.Close(); next != nil {
			next()
		}
	})
	ctx.SetBodyStream(&pacedBody{body: body, conn: c}, length)
}

type pacedBody struct {
	body io.Reader
	conn *Conn
	read int // since the deadline was extended
}

func (b *pacedBody) Read(p []byte) (int, error) {
	n, err := b.body.Read(p)
	if b.read += n; b.read >= streamStep {
		b.read = 0
		b.conn.SetWriteDeadline(time.Now().Add(b.conn.s.options.Response))
	}
	return n, err
}
