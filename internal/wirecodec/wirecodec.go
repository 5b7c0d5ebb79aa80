// Package wirecodec defines a transformation of a connection's bytes, such as compression. A session
// provides it, and package loop applies it.
package wirecodec

// Batch is about the most unencoded bytes that one step of a codec handles.
const Batch = 64 << 10

// Encoder transforms output. One goroutine uses it at a time.
type Encoder interface {
	// Encode adds the first n bytes of src to the current batch, and appends any output to dst. n is
	// less than len(src) if the batch is full.
	Encode(dst, src []byte) (out []byte, n int)
	// Flush ends the batch. dst must be the result of its last Encode.
	Flush(dst []byte) []byte
}

// Decoder transforms input. One goroutine uses it at a time.
type Decoder interface {
	// Decode appends the content of the first n bytes of src to dst, within its capacity. With room
	// for more than Batch bytes, n is 0 only if src is incomplete. An error is final, and out then
	// has the content that precedes it.
	Decode(dst, src []byte) (out []byte, n int, err error)
}

// Codec has both directions of one connection.
type Codec struct {
	Encoder Encoder
	Decoder Decoder
	// Fail receives the decoder's error on the connection's reader. Later input is discarded.
	Fail func(error)
}
