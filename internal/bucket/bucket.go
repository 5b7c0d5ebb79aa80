// Package bucket stores objects in an S3 bucket or in a directory. It knows nothing of their content.
package bucket

import (
	"context"
	"crypto/md5"
	"io"

	"github.com/firemq/firemq/internal/bucket/ranged"
)

// Store is the objects below one prefix. Keys are slash-separated and relative to that prefix.
//
// Its methods are safe for concurrent use. They return as soon as their context ends, even if the
// store hangs, and no callback runs after they have returned. An error of a callback ends the call,
// and errors.Is finds it in the result. A failed Put or Delete can still take effect later.
type Store interface {
	ranged.Getter
	// Put creates an object, which appears complete or not at all.
	Put(ctx context.Context, key string, body Body) error
	// List visits each object directly in dir, such as "points/", in any order and possibly repeatedly.
	// It omits the keys up to and including after. It returns nil only if the listing is complete.
	List(ctx context.Context, dir, after string, visit func(Object) error) error
	// Delete removes an object. A missing object is no error.
	Delete(ctx context.Context, key string) error
}

// Object is an entry of a listing.
type Object struct {
	Key      string
	Size     int64
	Archived bool // its storage class does not allow Get
}

// Body is the content of a new object.
type Body struct {
	Size int64
	MD5  [md5.Size]byte
	// Write writes the content, once for each attempt. Put fails if Write fails, even after the last byte.
	Write func(io.Writer) error
}

// Bytes returns a Body for content in memory.
func Bytes(content []byte) Body {
	write := func(w io.Writer) error {
		_, err := w.Write(content)
		return err
	}
	return Body{Size: int64(len(content)), MD5: md5.Sum(content), Write: write}
}

var (
	// ErrNotFound reports an object that is missing or archived. A missing bucket is another error.
	ErrNotFound = ranged.ErrNotFound
	// ErrCorrupt reports an object that is shorter than the requested range. The callback of Get also
	// returns it for wrong content, which makes a client repeat the request.
	ErrCorrupt = ranged.ErrCorrupt
)
