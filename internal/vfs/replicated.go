package vfs

// Replicated is an FS whose changes are committed on a majority of a cluster's nodes.
//
// Its files are append-only: WriteAt must start at the end of the file. A new file appears together
// with its first write. Every written byte crosses the network, so files are not preallocated.
type Replicated interface {
	FS
	// Verify compares this node's copy of a file with the checksum that the cluster committed. An
	// error means that the damage is local, and that the file will be repaired from another node.
	Verify(name string) error
}
