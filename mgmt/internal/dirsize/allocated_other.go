//go:build !unix

package dirsize

import "io/fs"

func allocated(info fs.FileInfo, _ map[uint64]bool) int64 { return info.Size() }
