package server

import (
	"runtime/debug"
	"unsafe"

	"github.com/firemq/firemq/internal/vfs"
	"golang.org/x/sys/windows"
)

var installedMemory = windows.NewLazySystemDLL("kernel32.dll").NewProc("GetPhysicallyInstalledSystemMemory")

func systemProbe() probe {
	return probe{
		resident: runtimeMemory,
		total: func() int64 {
			var kib uint64
			if ok, _, _ := installedMemory.Call(uintptr(unsafe.Pointer(&kib))); ok == 0 {
				return 0
			}
			return int64(kib) << 10
		},
		diskFree: vfs.OS{}.DiskFree,
		collect:  debug.FreeOSMemory,
		limit:    limitRuntime,
	}
}

// RaiseFileLimit does nothing: there is no such limit.
func RaiseFileLimit() (uint64, error) { return 0, nil }
