package driver

// Deferred returns the frames that wait for a replay.
func (d *Driver) Deferred() []byte { return d.frames }
