package vfs

import (
	"errors"
	"io"
	"os"
	"path/filepath"
)

// OS is the operating system's files.
type OS struct{}

type osFile struct{ *os.File }

func (OS) Create(name string) (File, error) {
	return open(name, os.O_RDWR|os.O_CREATE|os.O_TRUNC)
}

func (OS) Open(name string) (File, error) { return open(name, os.O_RDONLY) }

func (OS) OpenWrite(name string) (File, error) { return open(name, os.O_RDWR) }

func open(name string, flag int) (File, error) {
	f, err := os.OpenFile(name, flag, 0o600)
	if err != nil {
		return nil, err
	}
	return osFile{f}, nil
}

func (OS) Rename(oldname, newname string) error { return rename(oldname, newname) }

func (OS) Remove(name string) error { return os.Remove(name) }

func (OS) List(dir string) ([]string, error) {
	entries, err := os.ReadDir(dir) // sorted
	if err != nil {
		return nil, err
	}
	names := make([]string, 0, len(entries))
	for _, e := range entries {
		if !e.IsDir() {
			names = append(names, e.Name())
		}
	}
	return names, nil
}

func (o OS) MakeDir(dir string) error {
	if _, err := os.Stat(dir); err == nil || !errors.Is(err, os.ErrNotExist) {
		return err
	}
	parent := filepath.Dir(dir)
	if parent != dir {
		if err := o.MakeDir(parent); err != nil {
			return err
		}
	}
	err := os.Mkdir(dir, 0o700)
	if err != nil && !errors.Is(err, os.ErrExist) {
		return err
	}
	created := err == nil
	err = o.SyncDir(parent)
	if errors.Is(err, os.ErrPermission) { // this user can never sync a parent that it cannot read
		return nil
	}
	if err != nil && created {
		os.Remove(dir) // or the next call would take it for durable
	}
	return err
}

func (OS) SyncDir(dir string) error { return syncDir(dir) }

func (OS) Lock(name string) (io.Closer, error) { return Lock(name) }

func (OS) Unmap(m []byte) error { return unmap(m) }

func (f osFile) Sync() error { return syncData(f.File) }

func (f osFile) Size() (int64, error) {
	st, err := f.Stat()
	if err != nil {
		return 0, err
	}
	return st.Size(), nil
}

func (f osFile) Map(n int64) ([]byte, error) { return mapFile(f.File, n) }
