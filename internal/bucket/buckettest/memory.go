// Package buckettest has object stores for tests and benchmarks.
package buckettest

import (
	"bytes"
	"context"
	"crypto/md5"
	"fmt"
	"io"
	"maps"
	"path"
	"strings"
	"sync"

	"github.com/tidwall/btree"

	"github.com/firemq/firemq/internal/bucket"
)

// Memory is a bucket.Store in memory. The zero value is an empty store.
type Memory struct {
	mu      sync.Mutex
	objects btree.Map[string, []byte] // the values are immutable
}

// Put implements bucket.Store.
func (m *Memory) Put(ctx context.Context, key string, body bucket.Body) error {
	var content bytes.Buffer
	if err := body.Write(&content); err != nil {
		return err
	}
	if int64(content.Len()) != body.Size || md5.Sum(content.Bytes()) != body.MD5 {
		return fmt.Errorf("put %s: the content does not match its size and MD5", key)
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	m.Set(key, content.Bytes())
	return nil
}

// Get implements bucket.Store.
func (m *Memory) Get(ctx context.Context, key string, offset, length int64, read func(io.Reader) error) error {
	m.mu.Lock()
	content, found := m.objects.Get(key)
	m.mu.Unlock()
	switch {
	case ctx.Err() != nil:
		return ctx.Err()
	case !found:
		return fmt.Errorf("get %s: %w", key, bucket.ErrNotFound)
	case offset+length > int64(len(content)):
		return fmt.Errorf("get %s: %w", key, bucket.ErrCorrupt)
	}
	return read(bytes.NewReader(content[offset:][:length]))
}

// List implements bucket.Store.
func (m *Memory) List(ctx context.Context, dir, after string, visit func(bucket.Object) error) error {
	for key, content := range m.Objects() {
		if path.Dir(key)+"/" != dir || key <= after {
			continue
		}
		if err := visit(bucket.Object{Key: key, Size: int64(len(content))}); err != nil {
			return err
		}
	}
	return ctx.Err()
}

// Delete implements bucket.Store.
func (m *Memory) Delete(ctx context.Context, key string) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.objects.Delete(key)
	return nil
}

// Set stores an object. The caller must not change content afterwards.
func (m *Memory) Set(key string, content []byte) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.objects.Set(key, content)
}

// Objects returns the content of all objects by key. The caller must not change the bytes.
func (m *Memory) Objects() map[string][]byte {
	m.mu.Lock()
	defer m.mu.Unlock()
	return maps.Collect(m.objects.Scan)
}

// page returns the first objects after a key that have a prefix and no further slash.
func (m *Memory) page(prefix, after string, limit int) (objects []bucket.Object) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.objects.Ascend(max(prefix, after), func(key string, content []byte) bool {
		name, inside := strings.CutPrefix(key, prefix)
		if inside && key > after && !strings.Contains(name, "/") {
			objects = append(objects, bucket.Object{Key: key, Size: int64(len(content))})
		}
		return inside && len(objects) < limit
	})
	return objects
}
