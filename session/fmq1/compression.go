package fmq1

import (
	"errors"

	"github.com/firemq/firemq/internal/frames/zstdstream"
	"github.com/firemq/firemq/internal/wirecodec"
)

// codecSetter is an outbox that can compress; see loop.Conn.SetCodec.
type codecSetter interface{ SetCodec(wirecodec.Codec) }

// reserveCompression returns why the client cannot have wire.CapZstd, or accounts for its memory.
func (s *Session) reserveCompression() error {
	if _, ok := s.o.(codecSetter); !ok {
		return errors.New("the transport does not support it")
	}
	if s.opt.NoCompression {
		return errors.New("limits.compression is false")
	}
	if err := s.b.Budget().ReserveCompression(zstdstream.Memory); err != nil {
		return err
	}
	s.compressed = true
	s.peer.Info.Memory += zstdstream.Memory
	s.peer.Info.Compression = "zstd"
	return nil
}

// startCompression must precede the welcome, which the encoder leaves unchanged.
func (s *Session) startCompression() {
	s.o.(codecSetter).SetCodec(wirecodec.Codec{
		Encoder: new(zstdstream.Encoder),
		Decoder: new(zstdstream.Decoder),
		Fail:    func(err error) { s.fatal(0, malformed(err)) },
	})
}

func (s *Session) releaseCompression() {
	if s.compressed {
		s.b.Budget().ReleaseCompression(zstdstream.Memory)
	}
}
