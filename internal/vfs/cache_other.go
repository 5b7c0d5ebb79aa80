//go:build !linux

package vfs

import "os"

// ReportsCachedPages is whether CachedPages works on this platform.
const ReportsCachedPages = false

// CachedPages reports no page as cached on this platform.
func CachedPages([]byte) uint32 { return 0 }

// DisableReadAhead does nothing on this platform.
func DisableReadAhead([]byte) {}

// Prefetch does nothing on this platform.
func Prefetch([]byte) {}

// dropCache does nothing, because only Linux is known to keep a page that it failed to write as clean.
func dropCache(*os.File) {}
