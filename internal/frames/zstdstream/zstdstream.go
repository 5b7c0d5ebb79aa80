// Package zstdstream implements the capability zstd of the FireMQ protocol; see spec/protocol.md.
//
// Each direction of a connection is one Zstandard stream, so a small message can refer to those
// before it. The stream travels in the payloads of compressed frames, and ordinary frames can stand
// between those.
package zstdstream

import "github.com/firemq/firemq/internal/wirecodec"

const (
	// Window is the largest window of a stream, in bytes.
	Window = 64 << 10
	// MaxExpanded is the most bytes that one compressed frame may expand to.
	MaxExpanded = wirecodec.Batch
	// MaxFrame is the largest len of a compressed frame. No server has a lower frame limit.
	MaxFrame = 64 << 10
	// Memory bounds the bytes that an Encoder and a Decoder hold together.
	Memory = 3 << 19

	lenSize = 4 // of a frame's len, which its op follows
)
