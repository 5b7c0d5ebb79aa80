// Package bytesize reads and writes the sizes of settings and limits.
package bytesize

import (
	"errors"
	"math"
	"strconv"
	"strings"
)

// units of sizes, in lower case.
var units = map[string]int64{
	"": 1, "b": 1,
	"kb": 1e3, "mb": 1e6, "gb": 1e9, "tb": 1e12,
	"kib": 1 << 10, "mib": 1 << 20, "gib": 1 << 30, "tib": 1 << 40,
	"ki": 1 << 10, "mi": 1 << 20, "gi": 1 << 30, "ti": 1 << 40,
	"k": 1e3, "m": 1e6, "g": 1e9, "t": 1e12, // decimal, as in RabbitMQ 4 and Kubernetes
}

// Parse reads 1000000, 512MB, 2GiB.
func Parse(s string) (int64, error) {
	digits := len(s) - len(strings.TrimLeft(s, "0123456789"))
	unit, ok := units[strings.ToLower(strings.TrimSpace(s[digits:]))]
	if digits == 0 || !ok {
		return 0, errors.New("not a size such as 1000000, 512MB or 2GiB")
	}
	n, err := strconv.ParseInt(s[:digits], 10, 64)
	if err != nil || n > math.MaxInt64/unit {
		return 0, errors.New("size is too large")
	}
	return n * unit, nil
}

// Format writes n as short as Parse reads it.
func Format(n int64) string {
	for _, u := range []string{"TiB", "GiB", "MiB", "KiB", "TB", "GB", "MB", "kB"} {
		if unit := units[strings.ToLower(u)]; n > 0 && n%unit == 0 {
			return strconv.FormatInt(n/unit, 10) + u
		}
	}
	return strconv.FormatInt(n, 10)
}
