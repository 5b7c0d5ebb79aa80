package driver

// holder is an outbox that can postpone sending; see loop.Conn.HoldOutput.
type holder interface {
	HoldOutput() bool
	ReleaseOutput()
}

// HoldOutput postpones sending until ReleaseOutput, and reports whether this call did. The outbox
// must be locked.
func (d *Driver) HoldOutput() bool {
	h, ok := d.Outbox.(holder)
	return ok && h.HoldOutput()
}

// ReleaseOutput ends a hold that HoldOutput reported. Any goroutine, outbox not locked.
func (d *Driver) ReleaseOutput() { d.Outbox.(holder).ReleaseOutput() }
