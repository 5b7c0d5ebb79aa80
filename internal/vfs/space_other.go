//go:build !linux && !darwin && !windows

package vfs

import "errors"

// DiskFree is not supported on this platform.
func (OS) DiskFree(string) (int64, error) { return 0, errors.ErrUnsupported }

// DiskSize is not supported on this platform.
func (OS) DiskSize(string) (int64, error) { return 0, errors.ErrUnsupported }
