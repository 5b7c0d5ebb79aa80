//go:build !linux

package procstat

import (
	"errors"
	"time"
)

var errUnsupported = errors.New("broker CPU time can be measured only on Linux; omit the process ID")

func OwnCPU() time.Duration           { return 0 }
func Descendants(int) ([]int, error)  { return nil, errUnsupported }
func Read(...int) (Usage, error)      { return Usage{}, errUnsupported }
func PeakResident(int) (int64, error) { return 0, errUnsupported }
func ResetPeak(int) error             { return errUnsupported }
