package dataformat

import "fmt"

// Marker is the content of node.json.
type Marker struct {
	Format int `json:"format"`
	// Indexed says that a directory of a later format than Offloading has offloaded segments.
	Indexed bool `json:"indexed"`
	// ACLs says that a directory of a later format than ACLs has had one.
	ACLs bool `json:"acls"`
	// Trash says that the trash is on by default.
	Trash bool `json:"trash"`
}

// RequiresIndex reports whether a missing index of offloaded segments is damage.
func (m Marker) RequiresIndex() bool { return m.Format == Offloading || m.Indexed }

// UsedACLs reports whether the directory has ever had an ACL.
func (m Marker) UsedACLs() bool { return m.Format == ACLs || m.ACLs }

// Raise returns the marker of the directory after it has used the features of a format.
func (m Marker) Raise(format int) Marker {
	indexed := m.RequiresIndex() || format == Offloading
	usedACLs := m.UsedACLs() || format == ACLs
	format = max(format, m.Format)
	return Marker{Format: format, Indexed: indexed && format > Offloading, ACLs: usedACLs && format > ACLs, Trash: m.Trash}
}

// WithoutIndex returns the marker of a copy that has the offloaded segments as files.
func (m Marker) WithoutIndex() Marker {
	if m.Format == Offloading {
		return Marker{Format: Current, Trash: m.Trash}
	}
	return Marker{Format: m.Format, ACLs: m.ACLs, Trash: m.Trash}
}

// Encode has the same length for all formats, so that a full disk can replace the number in place.
func (m Marker) Encode() []byte {
	content := fmt.Appendf(nil, `{"format":%2d`, m.Format)
	if m.Indexed {
		content = append(content, `,"indexed":true`...)
	}
	if m.ACLs {
		content = append(content, `,"acls":true`...)
	}
	if m.Trash {
		content = append(content, `,"trash":true`...)
	}
	return append(content, "}\n"...)
}
