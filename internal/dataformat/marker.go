package dataformat

import "fmt"

// Marker is the content of node.json.
type Marker struct {
	Format int `json:"format"`
	// Indexed says that a directory of a later format than Offloading has offloaded segments.
	Indexed bool `json:"indexed"`
}

// RequiresIndex reports whether a missing index of offloaded segments is damage.
func (m Marker) RequiresIndex() bool { return m.Format == Offloading || m.Indexed }

// Raise returns the marker of the directory after it has used the features of a format.
func (m Marker) Raise(format int) Marker {
	indexed := m.RequiresIndex() || format == Offloading
	format = max(format, m.Format)
	return Marker{Format: format, Indexed: indexed && format > Offloading}
}

// WithoutIndex returns the marker of a copy that has the offloaded segments as files.
func (m Marker) WithoutIndex() Marker {
	if m.Format == Offloading {
		return Marker{Format: Current}
	}
	return Marker{Format: m.Format}
}

// Encode has the same length for all formats, so that a full disk can replace the number in place.
func (m Marker) Encode() []byte {
	if m.Indexed {
		return fmt.Appendf(nil, "{\"format\":%2d,\"indexed\":true}\n", m.Format)
	}
	return fmt.Appendf(nil, "{\"format\":%2d}\n", m.Format)
}
