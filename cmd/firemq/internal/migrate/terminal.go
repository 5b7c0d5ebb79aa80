package migrate

import (
	"fmt"
	"time"
)

// logEvery is the interval of progress lines that cannot overwrite each other.
const logEvery = 5 * time.Second

// UsageError reports an invalid option.
type UsageError string

func (e UsageError) Error() string { return string(e) }

func usagef(format string, args ...any) error { return UsageError(fmt.Sprintf(format, args...)) }
