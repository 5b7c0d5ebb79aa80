package driver

// ByReference is the size from which a message body is sent without a copy, in bytes. Thresholds
// of 1 KiB and 16 KiB were not measurably cheaper.
const ByReference = 4 << 10

// Append copies b into the outbox, which must be locked.
func (d *Driver) Append(b []byte) { d.Put(append(d.Tail(len(b)), b...)) }

// Write stages a reply. The transport flushes after each call on the reader.
func (d *Driver) Write(b []byte) {
	d.Replied()
	d.Lock()
	d.Append(b)
	d.Unlock()
}

// Send stages and flushes b. Any goroutine may call it, with the outbox unlocked.
func (d *Driver) Send(b []byte) {
	d.Lock()
	d.Append(b)
	if d.Unlock() {
		d.Flush()
	}
}

// After is Post for callers that have the outbox locked, such as the methods of a broker.Sink.
func (d *Driver) After(f func()) { d.after = append(d.after, f) }

// Unlock implements broker.Peer.
func (d *Driver) Unlock() bool {
	if d.after == nil {
		return d.Outbox.Unlock()
	}
	after := d.after
	d.after = nil
	flush := d.Outbox.Unlock()
	for _, f := range after {
		d.Post(f)
	}
	return flush
}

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
