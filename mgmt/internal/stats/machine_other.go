//go:build !linux

package stats

// ReadMachine knows nothing of this system.
func ReadMachine(string) Machine { return Machine{} }
