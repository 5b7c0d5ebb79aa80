package kafkarelay

import (
	"bytes"
	"encoding/binary"
	"slices"
	"sync"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/firemq/firemq/internal/forwarded"
	wire "github.com/firemq/firemq/internal/frames/kafka"
	"github.com/firemq/firemq/session/kafka"
)

const (
	sizeBytes = 4        // before each frame
	maxKept   = 64 << 10 // bytes of a frame, and of all requests that a transcript keeps
)

// splitter divides one direction of a connection into frames.
type splitter struct {
	kept []byte // of the current frame, up to maxKept
	seen int64
}

// next consumes bytes up to the end of the current frame. frame is nil unless it has reached that end.
func (s *splitter) next(b []byte) (frame, rest []byte) {
	n := min(int64(len(b)), frameSize(s.kept)-s.seen)
	s.kept = append(s.kept, b[:min(n, int64(maxKept-len(s.kept)))]...)
	s.seen += n
	if s.seen == frameSize(s.kept) {
		frame = s.kept
		*s = splitter{}
	}
	return frame, b[n:]
}

// frameSize returns the size of a frame as far as its first bytes tell.
func frameSize(frame []byte) int64 {
	if len(frame) < sizeBytes {
		return sizeBytes
	}
	return sizeBytes + int64(binary.BigEndian.Uint32(frame))
}

type request struct {
	wire.Request
	frame []byte
}

// repeatable reports whether a second leader may execute the request too.
func (r request) repeatable() bool {
	switch kmsg.Key(r.Key) {
	case kmsg.ApiVersions, kmsg.SASLHandshake, kmsg.SASLAuthenticate, kmsg.Metadata, kmsg.FindCoordinator, kmsg.DescribeCluster:
		return true
	}
	return false
}

// equals ignores the correlation IDs.
func (r request) equals(other request) bool {
	const afterID = sizeBytes + 8
	return other.frame != nil && r.Key == other.Key && r.Version == other.Version && bytes.Equal(r.frame[afterID:], other.frame[afterID:])
}

// transcript follows a connection, to repeat its login and its open requests to another leader. It is
// safe for concurrent use.
type transcript struct {
	maxFormat int // immutable; caps the advertised versions

	mu    sync.Mutex
	ended bool // the connection cannot move, and nothing is kept
	record
	forwarded.Resumption // outlasts the record, because a replay may be waiting for a leader
}

type record struct {
	up, down splitter
	open     []request // not yet answered, oldest first
	bytes    int       // in open

	versions []byte   // the answered ApiVersions request
	login    [][]byte // the answered requests of the last SASL exchange

	metadata         request // the last one that was answered
	metadataResponse []byte
}

func (t *transcript) end() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.ended, t.record = true, record{}
}

// follow passes each complete frame to take, until that returns false.
func (t *transcript) follow(s *splitter, b []byte, take func(frame []byte) bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for len(b) > 0 && !t.ended {
		var frame []byte
		frame, b = s.next(b)
		if frame != nil && !take(frame) {
			t.ended, t.record = true, record{}
		}
	}
}

func (t *transcript) fromClient(b []byte) { t.follow(&t.up, b, t.takeRequest) }

func (t *transcript) fromLeader(b []byte) { t.follow(&t.down, b, t.takeResponse) }

func (t *transcript) takeRequest(frame []byte) bool {
	header, ok := wire.ParseRequest(frame[sizeBytes:])
	t.open = append(t.open, request{header, frame})
	t.bytes += len(frame)
	switch kmsg.Key(header.Key) {
	case kmsg.Produce, kmsg.Fetch: // the order of records and fetch sessions belong to one broker
		return false
	case kmsg.SASLHandshake: // after version 0, frames have no headers
		ok = ok && header.Version > 0
	}
	return ok && t.bytes < maxKept
}

func (t *transcript) takeResponse(frame []byte) bool {
	const afterID = sizeBytes + 4
	if len(t.open) == 0 || len(frame) < afterID {
		return false
	}
	r := t.open[0]
	t.open = slices.Delete(t.open, 0, 1)
	t.bytes -= len(r.frame)
	switch kmsg.Key(r.Key) {
	case kmsg.ApiVersions:
		t.versions = r.frame
	case kmsg.SASLHandshake:
		t.login, t.Challenge = [][]byte{r.frame}, ""
	case kmsg.SASLAuthenticate:
		if len(t.login) == 1 {
			t.Challenge = saslBytes(r.Version, frame[afterID:])
		}
		t.login = append(t.login, r.frame)
	case kmsg.Metadata:
		t.metadata, t.metadataResponse = request{}, nil
		if len(frame) < maxKept {
			t.metadata, t.metadataResponse = r, frame
		}
	}
	return true
}

// saslBytes returns the mechanism's part of a SaslAuthenticate response.
func saslBytes(version int16, body []byte) string {
	r := kmsg.SASLAuthenticateResponse{Version: version}
	if r.IsFlexible() && len(body) > 0 {
		body = body[1:] // the header has no tagged fields
	}
	if r.ReadFrom(body) != nil {
		return ""
	}
	return string(r.SASLAuthBytes)
}

// replay returns the input for the next leader, unless the connection cannot move.
func (t *transcript) replay() (input []byte, ok bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.ended || t.down.seen > 0 || t.up.seen > maxKept {
		return nil, false
	}
	input = slices.Concat(t.versions, slices.Concat(t.login...))
	t.Answered = len(t.login) + min(len(t.versions), 1)
	for _, r := range t.open {
		if !r.repeatable() {
			return nil, false
		}
		input = append(input, r.frame...)
	}
	return append(input, t.up.kept...), true
}

// answer returns the responses that need no leader. Metadata gets the response that the same request
// had last, so it reveals nothing new. It may be outdated, as that of any Kafka broker may.
func (t *transcript) answer(format int) (output []byte) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for len(t.open) > 0 {
		var response []byte
		switch r := t.open[0]; {
		case kmsg.Key(r.Key) == kmsg.ApiVersions:
			response = kafka.VersionsResponseFor(min(format, t.maxFormat), r.Version, r.CorrelationID)
		case r.equals(t.metadata):
			response = t.metadataResponse
			binary.BigEndian.PutUint32(response[sizeBytes:], uint32(r.CorrelationID))
		default:
			return output
		}
		output = append(output, response...)
		t.takeResponse(response)
		t.Answered++
	}
	return output
}

// resumption describes the input of the last replay, and the requests that were answered since.
func (t *transcript) resumption() forwarded.Resumption {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.Resumption
}
