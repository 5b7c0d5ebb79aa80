package migrate

import (
	"time"

	"github.com/firemq/firemq/cmd/firemq/internal/cli"
)

// logEvery is the interval of progress lines that cannot overwrite each other.
const logEvery = 5 * time.Second

func usagef(format string, args ...any) error { return cli.Usagef(format, args...) }
