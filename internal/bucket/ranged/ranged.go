// Package ranged is the part of package bucket that downloads need. It keeps the S3 client out of the
// imports of package broker.
package ranged

import (
	"context"
	"errors"
	"io"
)

// MaxDownloads is how many calls of Get a client runs at once. They have their own limit, so that
// consumers of offloaded streams and uploads never wait for each other.
const MaxDownloads = 16

// Getter follows the rules of bucket.Store.
type Getter interface {
	// Get passes length bytes from offset on to read. After ErrCorrupt, it may call read again from the
	// start. A response that ends early is an error of the reader, and never io.EOF.
	Get(ctx context.Context, key string, offset, length int64, read func(io.Reader) error) error
}

// Package bucket describes these errors.
var (
	ErrNotFound = errors.New("the object is missing or archived")
	ErrCorrupt  = errors.New("the object is damaged")
)
