package stream

import (
	"bytes"
	"io/fs"
	"sync"

	"github.com/firemq/firemq/internal/vfs"
)

// memoryFS holds the streams of a broker without a data directory. It has only the operations that
// writers, readers and retention use. vfs.Mem would keep a second copy, to simulate crashes.
type memoryFS struct {
	vfs.Frozen
	files sync.Map // of *memoryFile, by name
}

func (m *memoryFS) Create(name string) (vfs.File, error) {
	m.files.Store(name, new(memoryFile))
	return m.Open(name)
}

func (m *memoryFS) Open(name string) (vfs.File, error) {
	if f, ok := m.files.Load(name); ok {
		return f.(*memoryFile), nil
	}
	return nil, fs.ErrNotExist
}

func (m *memoryFS) OpenWrite(name string) (vfs.File, error) { return m.Open(name) }

func (m *memoryFS) Remove(name string) error {
	m.files.Delete(name)
	return nil
}

type memoryFile struct {
	vfs.File
	mu   sync.RWMutex
	data []byte
}

func (f *memoryFile) ReadAt(p []byte, off int64) (int, error) {
	f.mu.RLock()
	defer f.mu.RUnlock()
	return bytes.NewReader(f.data).ReadAt(p, off)
}

func (f *memoryFile) WriteAt(p []byte, off int64) (int, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.data = append(f.data[:off], p...)
	return len(p), nil
}

func (*memoryFile) Sync() error  { return nil }
func (*memoryFile) Close() error { return nil }
