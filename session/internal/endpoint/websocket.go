package endpoint

import (
	"bytes"
	"errors"
	"fmt"
	"unicode/utf8"

	"github.com/firemq/firemq/internal/websocket"
)

// maxUpgradeRequest is the size limit of the HTTP request, in bytes.
const maxUpgradeRequest = 16 << 10

// webSocket carries the protocol's bytes in WebSocket frames. It sits above the transport, so TLS,
// the PROXY protocol and cluster forwarding treat its listeners like any other.
type webSocket struct {
	subprotocols []string
	decoder      websocket.Decoder
	open         bool
	text         bool // send frames that are valid UTF-8 as text
	closeCode    uint16
}

func newWebSocket(subprotocols []string) *webSocket {
	return &webSocket{
		subprotocols: subprotocols, closeCode: websocket.CloseNormal,
		decoder: websocket.Decoder{Masked: true, Unframed: true},
	}
}

// PreferText sends text messages over WebSocket where possible. Call it right after Start.
func (e *Endpoint) PreferText() {
	if e.socket != nil {
		e.socket.text = true
	}
}

// readSocket unmasks b in place, and returns the number of bytes consumed.
func (e *Endpoint) readSocket(b []byte) int {
	w, rest := e.socket, b
	if !w.open {
		end := bytes.Index(b[:min(len(b), maxUpgradeRequest)], []byte("\r\n\r\n"))
		if end < 0 && len(b) < maxUpgradeRequest && b[0] == 'G' {
			return 0
		}
		size := min(len(b), end+4)
		request := websocket.ParseRequest(b[:size])
		response, err := request.Upgrade(w.subprotocols, e.Options.Origins)
		e.Write(response)
		if w.open, rest = err == nil, b[size:]; w.open {
			e.Info.Remote = e.Options.Proxies.Client(e.RemoteAddr(), request) // not loopback behind a proxy
			e.Info.Name = fmt.Sprint(e.Info.Remote, " -> ", e.Info.Local)
		}
		e.check(err)
	}
	for len(rest) > 0 && !e.closing {
		n, taken, event, err := w.decoder.Decode(rest, rest)
		e.Feed(rest[:n])
		rest = rest[taken:]
		if invalid, ok := errors.AsType[*websocket.Error](err); ok {
			w.closeCode = invalid.Code
			e.check(err)
		} else if event == websocket.Ping && e.Outbox.Writable() {
			e.Write(websocket.AppendControl(nil, websocket.OpPong, w.decoder.Control()))
		} else if event == websocket.Closed {
			e.closedByClient()
		}
	}
	return len(b)
}

func (e *Endpoint) closedByClient() {
	finish := func() {
		if !e.closing {
			e.Finish(nil)
		}
	}
	if e.KeepsInput() {
		e.Fatal(finish)
		return
	}
	e.runDeferred()
	finish()
}

// appendPrefix appends the transport's header, if any, for a frame of three parts.
func (e *Endpoint) appendPrefix(dst, head, body []byte, tail string) []byte {
	if e.socket == nil {
		return dst
	}
	op := websocket.OpBinary
	if e.socket.text && utf8.Valid(head) && utf8.Valid(body) {
		op = websocket.OpText
	}
	return websocket.AppendHeader(dst, op, len(head)+len(body)+len(tail))
}

// stageSocketClose needs the outbox locked.
func (e *Endpoint) stageSocketClose() {
	if e.socket != nil {
		payload := websocket.AppendClose(nil, e.socket.closeCode, "")
		e.Put(websocket.AppendControl(e.Tail(websocket.MaxOverhead+len(payload)), websocket.OpClose, payload))
	}
}
