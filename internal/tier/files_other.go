//go:build !unix

package tier

import "math"

func fileLimit() uint64 { return math.MaxUint64 }
