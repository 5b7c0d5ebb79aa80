package migrate

import (
	"bufio"
	"bytes"
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"net"
	"os"
	"time"

	"github.com/firemq/firemq/internal/frames/chunk"
	wire "github.com/firemq/firemq/internal/frames/stream"
	"github.com/firemq/firemq/internal/linkdef"
)

// streamClient is a synchronous stream protocol connection with one subscription or one publisher.
// Both have the ID 0.
type streamClient struct {
	nc          net.Conn
	in          *bufio.Reader
	frame       bytes.Buffer // the last one received
	timeout     time.Duration
	unwatch     func() bool
	clusterName string

	subscription string // identifies it in the management API
	received     int64  // records
}

// streamCode is a response code other than OK.
type streamCode wire.Code

func (c streamCode) Error() string {
	switch wire.Code(c) {
	case wire.NoStream:
		return "the stream does not exist"
	case wire.StreamUnavailable:
		return "the stream has no running replica on this node"
	case wire.AuthenticationFailure, wire.LoopbackOnly, wire.UnsupportedMechanism:
		return "login refused"
	case wire.VHostAccessFailure, wire.AccessRefused:
		return "the user lacks permission"
	case wire.PreconditionFailed:
		return "precondition failed; check the alarms and the maximum message size"
	}
	return fmt.Sprintf("response code %d", wire.Code(c))
}

var errStreamFrame = errors.New("invalid stream protocol frame")

// dialStream logs in. The connection ends with ctx.
func dialStream(ctx context.Context, uri *linkdef.URI) (*streamClient, error) {
	nc, unwatch, err := dialURI(ctx, uri)
	if err != nil {
		return nil, err
	}
	c := &streamClient{nc: nc, in: bufio.NewReader(nc), timeout: uri.Timeout(), unwatch: unwatch}
	err = c.login(uri)
	if err != nil {
		c.close()
		return nil, err
	}
	return c, nil
}

func (c *streamClient) close() {
	c.unwatch()
	c.nc.Close()
}

func (c *streamClient) login(uri *linkdef.URI) error {
	d, err := c.call(wire.PeerProperties, streamRequest(wire.PeerProperties).Map("product", "FireMQ", "connection_name", "firemq migrate"))
	if err != nil {
		return err
	}
	c.clusterName = d.Map()["cluster_name"]
	_, err = c.call(wire.SASLHandshake, streamRequest(wire.SASLHandshake))
	if err != nil {
		return err
	}
	mechanism, response := "PLAIN", "\x00"+uri.User+"\x00"+uri.Password()
	if uri.Mechanism() == "EXTERNAL" {
		mechanism, response = "EXTERNAL", ""
	}
	_, err = c.call(wire.SASLAuthenticate, append(streamRequest(wire.SASLAuthenticate).Text(mechanism).U32(uint32(len(response))), response...))
	if err != nil {
		return err
	}
	d, err = c.receive(wire.Tune)
	if err != nil {
		return err
	}
	err = c.send(wire.Begin(nil, wire.Tune|wire.Response, 1).U32(d.U32()).U32(0)) // deadlines replace heartbeats
	if err != nil {
		return err
	}
	_, err = c.call(wire.Open, streamRequest(wire.Open).Text(uri.VHost))
	return err
}

// streamRequest has a constant correlation ID, because only one request is pending at a time.
func streamRequest(key wire.Key) wire.Frame { return wire.Begin(nil, key, 1).U32(1) }

func (c *streamClient) send(f wire.Frame) error {
	c.nc.SetDeadline(time.Now().Add(c.timeout))
	_, err := c.nc.Write(f.End(0))
	return err
}

// receive returns the fields of the next frame with this key. They are valid until the next call.
func (c *streamClient) receive(want wire.Key) (*wire.Decoder, error) {
	for {
		c.nc.SetDeadline(time.Now().Add(c.timeout))
		var size [4]byte
		_, err := io.ReadFull(c.in, size[:])
		if err == nil {
			c.frame.Reset() // it grows with the bytes that arrive, whatever size the peer claims
			_, err = io.CopyN(&c.frame, c.in, int64(binary.BigEndian.Uint32(size[:])))
		}
		if err != nil {
			return nil, fmt.Errorf("connection lost: %w", err)
		}
		d := wire.NewDecoder(c.frame.Bytes())
		key := wire.Key(d.U16())
		d.U16() // version
		switch key {
		case want:
			return &d, nil
		case wire.PublishError:
			d.Take(1 + 4 + 8) // publisher, count and the first publishing ID
			return nil, streamCode(d.U16())
		case wire.Close, wire.MetadataUpdate:
			return nil, errors.New("the broker closed the connection or the stream")
		}
	}
}

// call returns the fields after the response code.
func (c *streamClient) call(key wire.Key, request wire.Frame) (*wire.Decoder, error) {
	err := c.send(request)
	if err != nil {
		return nil, err
	}
	d, err := c.receive(key | wire.Response)
	if err != nil {
		return nil, err
	}
	d.U32() // correlation ID
	code := wire.Code(d.U16())
	if code != wire.OK {
		return nil, streamCode(code)
	}
	return d, nil
}

// lastOffset returns an offset of a stream's last delivery, or -1 if the stream is empty. RabbitMQ 4.2
// reports only the start of the newest chunk, but unlike FireMQ it delivers every chunk in one piece.
func (c *streamClient) lastOffset(stream string) (int64, error) {
	d, err := c.call(wire.StreamStats, streamRequest(wire.StreamStats).Text(stream))
	if err != nil {
		return 0, err
	}
	last, committed := int64(-1), int64(-1)
	for range d.Count() {
		name, value := d.Text(), int64(d.U64())
		if name == "last_chunk_id" || name == "committed_chunk_id" {
			last = max(last, value)
		}
		if name == "committed_offset" {
			committed = value
		}
	}
	if last < 0 {
		return last, nil
	}
	return max(last, committed), nil
}

// subscribe starts at the chunk that contains an offset, or else at the nearest end.
func (c *streamClient) subscribe(stream string, offset int64) error {
	const byOffset, credit = 4, 16
	// RabbitMQ's newest chunk can hold only consumer offsets. By default it is not delivered, and the
	// end of the stream could then not be told from a slow broker.
	c.subscription = rand.Text()
	request := streamRequest(wire.Subscribe).U8(0).Text(stream).U16(byOffset).U64(uint64(offset)).U16(credit).
		Map("chunk_selector", "all", streamPublisher, c.subscription)
	_, err := c.call(wire.Subscribe, request)
	return err
}

// streamChunk is a delivery, with its sub-entry batches expanded.
type streamChunk struct {
	first, next int64    // offsets
	messages    [][]byte // none in a chunk of consumer offsets
	filtered    bool     // a message was published with a filter value
}

// isSilent waits for input, and reports whether none has arrived in time.
func (c *streamClient) isSilent(d time.Duration) bool {
	c.nc.SetReadDeadline(time.Now().Add(d))
	_, err := c.in.Peek(1)
	return errors.Is(err, os.ErrDeadlineExceeded)
}

// nextChunk returns messages that are valid until the connection's next use.
func (c *streamClient) nextChunk() (streamChunk, error) {
	_, err := c.receive(wire.Deliver)
	if err != nil {
		return streamChunk{}, err
	}
	const beforeChunk = 5 // key, version and subscription
	delivered, err := decodeChunk(c.frame.Bytes()[min(beforeChunk, c.frame.Len()):])
	if err != nil {
		return streamChunk{}, err
	}
	c.received += delivered.next - delivered.first
	return delivered, c.send(wire.Begin(nil, wire.Credit, 1).U8(0).U16(1))
}

func decodeChunk(b []byte) (c streamChunk, _ error) {
	const userData = 0
	d := wire.NewDecoder(b)
	d.U8() // magic and version
	kind := d.U8()
	d.U16() // entries
	records := d.U32()
	d.Take(16) // timestamp and epoch
	c.first = int64(d.U64())
	c.next = c.first + int64(records)
	checksum, size := d.U32(), int(d.U32())
	d.U32()                 // size of the trailer
	c.filtered = d.U8() > 0 // size of the Bloom filter
	d.Take(3)               // reserved
	data := d.Take(size)    // the header announces the Bloom filter, but a delivery omits it
	if !d.Valid() || crc32.ChecksumIEEE(data) != checksum {
		return c, errStreamFrame
	}
	if kind != userData {
		return c, nil
	}
	for e, rest := chunk.Cut(data); e != nil; e, rest = chunk.Cut(rest) {
		if !e.IsBatch() {
			c.messages = append(c.messages, e.Message())
			continue
		}
		buf, err := e.Expand()
		if err != nil {
			return c, fmt.Errorf("sub-entry batch after offset %d: %w", c.first, err)
		}
		for inner, more := chunk.Cut(bytes.Clone(buf.B)); inner != nil; inner, more = chunk.Cut(more) {
			c.messages = append(c.messages, inner.Message())
		}
		buf.Release()
	}
	if len(c.messages) != int(records) {
		return c, errStreamFrame
	}
	return c, nil
}

// declarePublisher returns the highest publishing ID that the stream has stored for name, or 0.
func (c *streamClient) declarePublisher(stream, name string) (int64, error) {
	_, err := c.call(wire.DeclarePublisher, streamRequest(wire.DeclarePublisher).U8(0).Text(name).Text(stream))
	if err != nil {
		return 0, err
	}
	d, err := c.call(wire.QuerySequence, streamRequest(wire.QuerySequence).Text(name).Text(stream))
	if err != nil {
		return 0, err
	}
	return int64(d.U64()), nil
}

// streamBatch is the entries of one publish frame.
type streamBatch struct {
	entries wire.Frame
	count   int
}

func (b *streamBatch) add(id int64, filter string, message []byte) {
	b.entries = append(b.entries.U64(uint64(id)).Text(filter).U32(uint32(len(message))), message...)
	b.count++
}

// publish returns when the broker has confirmed the whole batch.
func (c *streamClient) publish(b *streamBatch) error {
	const withFilters = 2 // version
	err := c.send(append(wire.Begin(nil, wire.Publish, withFilters).U8(0).U32(uint32(b.count)), b.entries...))
	if err != nil {
		return err
	}
	for pending := b.count; pending > 0; {
		d, err := c.receive(wire.PublishConfirm)
		if err != nil {
			return err
		}
		d.U8() // publisher
		pending -= int(d.U32())
	}
	return nil
}
