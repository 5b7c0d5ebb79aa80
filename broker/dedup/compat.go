// Package dedup keeps the released import path of the de-duplication window, which now lives in
// internal/dedup.
package dedup

import (
	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/dedup"
)

// Aliases of the types in internal/dedup.
type (
	Config   = dedup.Config
	Key      = dedup.Key
	Original = dedup.Original
	Saved    = dedup.Saved
	Window   = dedup.Window
)

// The constants of internal/dedup.
const (
	MessageID     = dedup.MessageID
	DefaultHeader = dedup.DefaultHeader
	DefaultSize   = dedup.DefaultSize
	MaxSize       = dedup.MaxSize
	Never         = dedup.Never
	Forever       = dedup.Forever
)

// ErrSaved is returned by Read for malformed input.
var ErrSaved = dedup.ErrSaved

// New returns an empty window.
func New(cfg Config) *Window { return dedup.New(cfg) }

// KeyOf returns the key of a string.
func KeyOf(octets string) Key { return dedup.KeyOf(octets) }

// KeyIn returns the key of a header value.
func KeyIn(v table.Value) Key { return dedup.KeyIn(v) }

// Read decodes the keys that Window.Append wrote.
func Read(src []byte, f func(Saved)) (rest []byte, err error) { return dedup.Read(src, f) }
