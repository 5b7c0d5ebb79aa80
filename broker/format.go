package broker

import "github.com/firemq/firemq/internal/vfs"

// requireExtendedFormat refuses to store data of format 4 while a cluster node cannot read it. It
// does not block on I/O.
func (b *Broker) requireExtendedFormat() error {
	if vfs.ReadableFormat(b.opt.FS) < 4 {
		return refuse(PreconditionFailed, "this feature needs cluster version 2; upgrade and start all cluster nodes")
	}
	return nil
}
