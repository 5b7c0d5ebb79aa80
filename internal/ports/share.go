package ports

import (
	"io"
	"os"
	"path/filepath"
)

// The shared ports lie between the random ones and Linux's ephemeral range, above the cluster's defaults.
const firstShared, sharedCount = 26000, 6700

// Share makes Free take its ports in turn with all processes that share the same file. A port then
// stays with its program while that is not listening, during a slow start or a restart. Call it
// before the first Free.
func Share(file string) {
	candidate = func() (int, error) {
		turn, err := nextTurn(file)
		return firstShared + int(turn%sharedCount), err
	}
}

// nextTurn counts in the length of the file. Appends are atomic, so it needs no lock.
func nextTurn(file string) (int64, error) {
	if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
		return 0, err
	}
	f, err := os.OpenFile(file, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o644)
	if err != nil {
		return 0, err
	}
	defer f.Close()
	if _, err := f.Write([]byte{0}); err != nil {
		return 0, err
	}
	return f.Seek(0, io.SeekCurrent)
}
