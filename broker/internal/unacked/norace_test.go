//go:build !race

package unacked

// raceEnabled: the race detector makes sync.Pool forget on purpose.
const raceEnabled = false
