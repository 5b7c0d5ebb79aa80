//go:build !linux

package vfs

// ReportsCachedPages is whether CachedPages works on this platform.
const ReportsCachedPages = false

// CachedPages reports no page as cached on this platform.
func CachedPages([]byte) uint32 { return 0 }

// DisableReadAhead does nothing on this platform.
func DisableReadAhead([]byte) {}

// Prefetch does nothing on this platform.
func Prefetch([]byte) {}
