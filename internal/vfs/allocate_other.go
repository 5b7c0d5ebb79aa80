//go:build !linux

package vfs

import "errors"

// Preallocate is not supported on this platform.
func Preallocate(File, int64) error { return errors.ErrUnsupported }
