package bucket

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/firemq/firemq/internal/vfs"
)

const (
	incompleteDir = ".incomplete" // holds objects until they are durable
	abandonedAge  = time.Hour     // after which a file there belongs to no running upload
	syncBytes     = 8 << 20       // between fsyncs, so that none times out on a slow disk
)

// directory keeps each object in a file that only its owner can read.
type directory struct {
	root string
	used atomic.Bool // a put has created incompleteDir

	mu    sync.Mutex // also makes a put wait until the directories that another creates are durable
	swept time.Time
}

// put does not verify the MD5, because the content crosses no network.
func (d *directory) put(a *attempt, key string, body Body, content io.Reader) (err error) {
	defer explainFile(&err)
	name, err := d.path(key)
	if err != nil {
		return err
	}
	f, err := d.createTemp(filepath.Dir(name))
	if err != nil {
		return err
	}
	defer os.Remove(f.Name())
	defer f.Close()
	for left := body.Size; left >= 0; left -= syncBytes {
		if _, err := io.CopyN(f, content, min(left, syncBytes)); err != nil {
			return err
		}
		if err := f.Sync(); err != nil {
			return err
		}
	}
	if err := errors.Join(f.Close(), a.ctx.Err()); err != nil {
		return err
	}
	if err := os.Rename(f.Name(), name); err != nil {
		return err
	}
	return vfs.OS{}.SyncDir(filepath.Dir(name))
}

// createTemp returns the file for a new object in dir. It also removes the files that crashes left,
// because no other operation may: a drill only reads.
func (d *directory) createTemp(dir string) (*os.File, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if err := d.checkMounted(); err != nil {
		return nil, err
	}
	incomplete := filepath.Join(d.root, incompleteDir)
	for _, dir := range []string{incomplete, dir} {
		if err := (vfs.OS{}).MakeDir(dir); err != nil {
			return nil, err
		}
	}
	d.used.Store(true)
	if time.Since(d.swept) > abandonedAge {
		d.swept = time.Now()
		entries, _ := os.ReadDir(incomplete) // the next sweep tries again
		for _, entry := range entries {
			info, err := entry.Info()
			if err == nil && time.Since(info.ModTime()) > abandonedAge {
				os.Remove(filepath.Join(incomplete, entry.Name()))
			}
		}
	}
	return os.CreateTemp(incomplete, "")
}

// checkMounted keeps a backup from moving to the disk below its mount point.
func (d *directory) checkMounted() error {
	if !d.used.Load() {
		return nil
	}
	_, err := os.Stat(filepath.Join(d.root, incompleteDir))
	if errors.Is(err, fs.ErrNotExist) {
		return errors.New("the directory was unmounted or removed; mount it again, or restart the broker and take over if it is lost for good")
	}
	return err
}

func (d *directory) get(_ *attempt, key string, offset, length int64) (_ io.ReadCloser, err error) {
	defer explainFile(&err)
	f, err := d.open(key)
	if err != nil {
		return nil, err
	}
	size, err := f.Seek(0, io.SeekEnd)
	if err == nil && size < offset+length {
		err = errShort
	}
	if err == nil {
		_, err = f.Seek(offset, io.SeekStart)
	}
	if err != nil {
		f.Close()
		return nil, err
	}
	return f, nil
}

// list returns a whole directory as one page.
func (d *directory) list(a *attempt, dir, after, _ string, found func(Object)) (string, error) {
	return "", d.listFiles(a, dir, after, found)
}

func (d *directory) listFiles(a *attempt, dir, after string, found func(Object)) (err error) {
	defer explainFile(&err)
	f, err := d.open(path.Clean(dir))
	if errors.Is(err, ErrNotFound) {
		return nil
	}
	if err != nil {
		return err
	}
	defer f.Close()
	for a.ctx.Err() == nil {
		entries, err := f.ReadDir(1)
		if err == io.EOF {
			return nil
		}
		if err != nil {
			return err
		}
		a.advance()
		name := entries[0].Name()
		if dir+name <= after {
			continue
		}
		info, err := os.Stat(filepath.Join(f.Name(), name))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		if err == nil && info.Mode().IsRegular() {
			found(Object{Key: dir + name, Size: info.Size()})
		}
	}
	return a.ctx.Err()
}

func (d *directory) delete(_ *attempt, key string) (err error) {
	defer explainFile(&err)
	name, err := d.path(key)
	if err != nil {
		return err
	}
	err = os.Remove(name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	// Otherwise a power loss could bring back an object that refers to others, deleted after it.
	return vfs.OS{}.SyncDir(filepath.Dir(name))
}

func (d *directory) advice() string {
	return "check the disk or mount of " + d.root
}

func (d *directory) open(key string) (*os.File, error) {
	name, err := d.path(key)
	if err != nil {
		return nil, err
	}
	f, err := os.Open(name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, cmp.Or(d.checkMounted(), ErrNotFound)
	}
	return f, err
}

// path refuses a key that leads out of the directory.
func (d *directory) path(key string) (string, error) {
	name, err := filepath.Localize(key)
	return filepath.Join(d.root, name), err
}

func explainFile(err *error) {
	switch {
	case errors.Is(*err, fs.ErrPermission), errors.Is(*err, syscall.EROFS):
		*err = fmt.Errorf("%w; give this user access to the directory", *err)
	case errors.Is(*err, syscall.ENOSPC):
		*err = fmt.Errorf("%w; free space there, or reduce the broker's --bucket-keep", *err)
	case errors.Is(*err, syscall.ENOTDIR):
		*err = fmt.Errorf("%w; check the path in the bucket URL", *err)
	}
}
