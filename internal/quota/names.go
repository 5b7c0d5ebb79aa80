package quota

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/firemq/firemq/internal/dataformat"
)

// The names of the limits. A negative value means no limit.
const (
	MaxConnections = "max-connections"
	MaxChannels    = "max-channels"
	MaxQueues      = "max-queues"

	MaxExchanges = "max-exchanges"
	MaxBindings  = "max-bindings"
	MaxConsumers = "max-consumers"
	MaxBytes     = "max-bytes"
	MaxRate      = "max-publish-rate"      // messages per second
	MaxByteRate  = "max-publish-byte-rate" // bytes per second

	// PrefixBytes, followed by a prefix, limits the bytes of the objects whose names begin with that.
	PrefixBytes = MaxBytes + ":"
)

const (
	// MaxPrefixes is the number of limits on prefixes that one vhost can have.
	MaxPrefixes = 1000
	// MaxValue is the largest whole number that every JSON parser reads exactly.
	MaxValue = 1 << 53

	maxPrefixLength = 255
)

// Kind is the type of an Owner.
type Kind string

// The kinds.
const (
	VHost Kind = "vhost"
	User  Kind = "user"
)

// Names lists the limits that an owner can have, except those on prefixes.
func (k Kind) Names() []string {
	if k == User {
		return []string{MaxConnections, MaxChannels, MaxRate, MaxByteRate}
	}
	return []string{MaxConnections, MaxQueues, MaxExchanges, MaxBindings, MaxConsumers, MaxBytes, MaxRate, MaxByteRate}
}

// Has reports whether an owner can have a limit of that name.
func (k Kind) Has(name string) bool {
	return slices.Contains(k.Names(), name) || k == VHost && strings.HasPrefix(name, PrefixBytes)
}

// RemoveUnknown deletes the limits that an owner cannot have, and returns their sorted names.
func (k Kind) RemoveUnknown(limits map[string]int) []string {
	unknown := slices.DeleteFunc(slices.Sorted(maps.Keys(limits)), k.Has)
	for _, name := range unknown {
		delete(limits, name)
	}
	return unknown
}

// CountsBytes reports whether a limit's value is a size, or a size per second.
func CountsBytes(name string) bool {
	return name == MaxBytes || name == MaxByteRate || strings.HasPrefix(name, PrefixBytes)
}

// IsRate reports whether a limit is an amount per second.
func IsRate(name string) bool { return name == MaxRate || name == MaxByteRate }

// IsExtension reports whether a limit is one that RabbitMQ lacks.
func IsExtension(name string) bool {
	return VHost.Has(name) && name != MaxConnections && name != MaxQueues
}

// HasExtensions reports whether IsExtension holds for any of the limits.
func HasExtensions(limits map[string]int) bool {
	for name := range limits {
		if IsExtension(name) {
			return true
		}
	}
	return false
}

// Format returns the first data format that can store the limits, or 0 if every format can.
func Format(limits map[string]int) int {
	if _, set := limits[MaxConsumers]; set {
		return dataformat.ConsumerLimit
	}
	if HasExtensions(limits) {
		return dataformat.Quotas
	}
	return 0
}

// Check validates the extensions among an owner's limits.
func (k Kind) Check(limits map[string]int) error {
	prefixes := 0
	for _, name := range slices.Sorted(maps.Keys(limits)) {
		prefix, isPrefix := strings.CutPrefix(name, PrefixBytes)
		switch value := limits[name]; {
		case !IsExtension(name):
		case !k.Has(name):
			return fmt.Errorf("a user cannot have the limit %.300q; set it on a vhost", name)
		case isPrefix && (prefix == "" || len(prefix) > maxPrefixLength || !utf8.ValidString(prefix)):
			return fmt.Errorf("the prefix in %.300q must be 1 to %d bytes of UTF-8; use %s for the whole vhost", name, maxPrefixLength, MaxBytes)
		case isPrefix && (strings.HasPrefix(prefix, "^") || strings.HasSuffix(prefix, "*")):
			return fmt.Errorf("the prefix in %q is plain text, and not a pattern; omit the ^ or the *", name)
		case int64(value) > MaxValue:
			return fmt.Errorf("%s must not exceed %d; clear the limit to allow any amount", name, int64(MaxValue))
		case value == 0 && IsRate(name):
			return fmt.Errorf("%s must be at least 1; clear the limit to allow any rate, or set %s to 0 to stop a vhost's publishers", name, MaxBytes)
		case isPrefix:
			prefixes++
		}
	}
	if prefixes > MaxPrefixes {
		return fmt.Errorf("a vhost can have at most %d limits on prefixes; clear one, or use shorter prefixes", MaxPrefixes)
	}
	return nil
}
