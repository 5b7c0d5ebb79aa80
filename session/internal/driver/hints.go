package driver

// SetGroup passes the broker's placement hint to a transport that takes one. See loop.Conn.SetGroup.
func (d *Driver) SetGroup(key uint64) {
	if c, ok := d.Outbox.(interface{ SetGroup(key uint64) }); ok {
		c.SetGroup(key)
	}
}
