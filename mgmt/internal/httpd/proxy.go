package httpd

import (
	"bufio"
	"cmp"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httputil"
	"time"

	"github.com/valyala/fasthttp"
)

// Proxy relays one request to another Server, which enforces the limits and timeouts of the body.
// Bodies are streamed in both directions. After an error, no response has been prepared.
type Proxy struct {
	ctx      *fasthttp.RequestCtx
	upstream net.Conn
	reader   *bufio.Reader
	close    func()
	upgraded bool
}

// NewProxy sends the request's header. It closes upstream when the request or lifetime ends.
func NewProxy(lifetime context.Context, ctx *fasthttp.RequestCtx, upstream net.Conn) (*Proxy, error) {
	client := ConnOf(ctx)
	stop := context.AfterFunc(lifetime, func() { client.Conn.Close(); upstream.Close() })
	p := &Proxy{ctx: ctx, upstream: upstream, reader: bufio.NewReader(upstream)}
	p.close = func() { stop(); upstream.Close() }
	client.AfterRequest(func() {
		if !p.upgraded {
			p.close()
		}
	})
	// Both servers parse the same bytes, so they agree on where the body ends.
	h := &ctx.Request.Header
	fields := cmp.Or(string(h.RawHeaders()), "\r\n") // includes the blank line, unless it is empty
	_, err := fmt.Fprintf(upstream, "%s %s %s\r\n%s", h.Method(), h.RequestURI(), h.Protocol(), fields)
	return p, err
}

// AfterClose makes the proxy call f when its request, or its upgraded connection, has ended.
func (p *Proxy) AfterClose(f func()) {
	closeUpstream := p.close
	p.close = func() {
		closeUpstream()
		f()
	}
}

// Expect reports whether upstream wants the body. If not, it relays the response.
func (p *Proxy) Expect() (bool, error) {
	response, err := p.readResponse()
	if err != nil {
		return false, err
	}
	if response.StatusCode == http.StatusContinue {
		return true, nil
	}
	p.respond(response)
	return false, nil
}

// Finish relays the request's body and the response.
func (p *Proxy) Finish() error {
	stop := p.upload()
	response, err := p.readResponse()
	if stop(); err == nil {
		p.respond(response)
	}
	return err
}

// upload sends the body in the background, because upstream may respond without reading it.
func (p *Proxy) upload() (stop func()) {
	client, body, length := ConnOf(p.ctx), p.ctx.RequestBodyStream(), p.ctx.Request.Header.ContentLength()
	chunked := length == -1
	if body == nil || length <= 0 && !chunked {
		return func() {}
	}
	client.SetReadDeadline(time.Time{})
	complete := make(chan bool)
	go func() {
		var err error
		if !chunked {
			_, err = io.CopyN(p.upstream, body, int64(length))
		} else if _, err = io.Copy(httputil.NewChunkedWriter(p.upstream), body); err == nil {
			_, err = io.WriteString(p.upstream, "0\r\n\r\n")
		}
		if err != nil {
			closeWrite(p.upstream)
		}
		complete <- err == nil
	}()
	return func() {
		client.SetReadDeadline(time.Now())
		p.upstream.SetWriteDeadline(time.Now())
		if !<-complete {
			p.ctx.SetConnectionClose()
			client.linger = true
		}
	}
}

func (p *Proxy) readResponse() (*http.Response, error) {
	return http.ReadResponse(p.reader, &http.Request{Method: string(p.ctx.Method())})
}

func (p *Proxy) respond(r *http.Response) {
	out := &p.ctx.Response
	out.SetStatusCode(r.StatusCode)
	out.Header.SetNoDefaultContentType(true)
	p.upgraded = r.StatusCode == http.StatusSwitchingProtocols
	if !p.upgraded {
		r.Header.Del("Connection")
	}
	for name, values := range r.Header {
		for _, v := range values {
			out.Header.Add(name, v)
		}
	}
	switch {
	case p.upgraded:
		ConnOf(p.ctx).AfterClose(p.close)
		p.ctx.Hijack(p.splice)
	case r.Body != http.NoBody:
		Stream(p.ctx, io.NopCloser(r.Body), int(r.ContentLength)) // Close would drain it
	}
	if r.Close {
		out.SetConnectionClose()
	}
}

// splice copies an upgraded connection in both directions until upstream ends.
func (p *Proxy) splice(client net.Conn) {
	sent := make(chan struct{})
	go func() {
		defer close(sent)
		io.Copy(p.upstream, client)
		closeWrite(p.upstream)
		client.SetWriteDeadline(time.Now().Add(ConnOf(p.ctx).s.options.Response))
	}()
	io.Copy(client, p.reader)
	p.upstream.Close()
	client.SetReadDeadline(time.Now())
	<-sent
}
