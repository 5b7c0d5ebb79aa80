//go:build !unix

package server

// openFileLimit returns 0: sockets and files share no limit on this system.
func openFileLimit() uint64 { return 0 }

// countOpenFiles returns 0, because no limit needs the number.
func countOpenFiles() int { return 0 }
