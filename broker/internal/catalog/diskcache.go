package catalog

import (
	"crypto/rand"
	"slices"

	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/route"
)

// Releases up to 0.3.0 cannot open a directory in which an exchange has x-cache-persistence=disk. The
// stored form therefore has memory and argCacheID. Those releases keep an unknown argument when they
// save the definitions, whereas they would drop an unknown field.
const (
	argPersistence = "x-cache-persistence"
	argCacheID     = "x-firemq-disk-cache"
)

func deduplicates(x *Exchange) bool {
	name := x.Type
	if name == "x-delayed-message" {
		v, _ := x.Args.Get("x-delayed-type")
		name = v.Str
	}
	kind, _ := route.ParseKind(name)
	return kind == route.Deduplication
}

// HasDiskCache reports whether x is a deduplication exchange that asks for stored keys.
func HasDiskCache(x *Exchange) bool {
	v, _ := x.Args.Get(argPersistence)
	return v.Str == "disk" && deduplicates(x)
}

// CacheID distinguishes the stored keys of x from those of an earlier exchange with its name.
func CacheID(x *Exchange) string { return x.cacheID }

// NewExchange completes a declaration. It accepts the stored form, which an import can have.
func NewExchange(x Exchange) *Exchange {
	x = FromStored(x)
	if HasDiskCache(&x) {
		x.cacheID = rand.Text()
	}
	return &x
}

// ToStored returns x as the journal and definitions.json have it.
func ToStored(x Exchange) Exchange {
	if HasDiskCache(&x) {
		x.Args = slices.Clone(x.Args)
		x.Args.Set(argPersistence, table.StringValue("memory"))
		x.Args.Set(argCacheID, table.StringValue(x.cacheID))
	}
	return x
}

// FromStored is the inverse of ToStored.
func FromStored(x Exchange) Exchange {
	if id, ok := x.Args.Get(argCacheID); ok && deduplicates(&x) {
		x.cacheID = id.Str
		x.Args = slices.DeleteFunc(slices.Clone(x.Args), func(f table.Field) bool { return f.Name == argCacheID })
		x.Args.Set(argPersistence, table.StringValue("disk"))
	}
	return x
}
