package backup

import (
	"fmt"
	"path"

	"github.com/firemq/firemq/internal/dataformat"
	"github.com/firemq/firemq/internal/offload"
)

// IndexFile is the head of the index of offloaded stream segments.
const IndexFile = offload.Dir + "/" + offload.HeadFile

// IsIndex reports whether a file belongs to that index.
func IsIndex(name string) bool { return name == IndexFile || path.Ext(name) == offload.LogSuffix }

// FormatWithoutIndex returns the FormatFile of a copy that has the offloaded segments as files.
func FormatWithoutIndex() []byte { return fmt.Appendf(nil, "{\"format\":%d}\n", dataformat.Current) }
