//go:build !unix

package server

// openFileLimit returns 0: sockets and files share no limit on this system.
func openFileLimit() uint64 { return 0 }
