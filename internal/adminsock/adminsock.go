// Package adminsock implements both ends of the Unix socket through which the owner of a data
// directory uses the management API without a password. File permissions are the only guard.
package adminsock

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"runtime"
)

// Supported is false where mode bits do not restrict access to a directory.
const Supported = runtime.GOOS != "windows"

// maxAddress is the longest socket path that every Unix accepts, in bytes.
const maxAddress = 103

// Path returns the socket of a data directory. It has a private parent directory, so it is
// protected from the moment of the bind, whatever the umask.
func Path(data string) string { return filepath.Join(data, "run", "admin.sock") }

// Listen binds the socket. The caller holds the data directory's lock, so an existing one is stale.
func Listen(data string) (net.Listener, error) {
	path := Path(data)
	dir := filepath.Dir(path)
	// A new directory belongs to this user and has no permissions left over from a restore.
	for _, stale := range []string{path, dir} {
		if err := os.Remove(stale); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
	}
	if err := os.Mkdir(dir, 0o700); err != nil {
		return nil, err
	}
	if info, err := os.Lstat(dir); err != nil || info.Mode().Perm()&0o077 != 0 {
		return nil, fmt.Errorf("the file system cannot restrict %s to its owner", dir)
	}
	address, release, err := shorten(path)
	if err != nil {
		return nil, err
	}
	defer release()
	l, err := net.ListenUnix("unix", &net.UnixAddr{Name: address})
	if err != nil {
		return nil, err
	}
	l.SetUnlinkOnClose(false) // a shortened address is no longer valid by then
	return &listener{l, path}, nil
}

type listener struct {
	net.Listener
	path string
}

func (l *listener) Close() error {
	err := l.Listener.Close()
	if err == nil {
		os.Remove(l.path)
		os.Remove(filepath.Dir(l.path))
	}
	return err
}

// shorten returns an alias of path that fits a socket address. It is valid until release.
func shorten(path string) (address string, release func(), err error) {
	// An absolute path cannot start with "@", which would select the unprotected abstract namespace.
	if path, err = filepath.Abs(path); err != nil || len(path) <= maxAddress {
		return path, func() {}, err
	}
	dir, name := filepath.Split(path)
	if runtime.GOOS == "linux" { // a container may have no temporary directory
		f, err := os.Open(dir)
		if err != nil {
			return "", nil, err
		}
		return fmt.Sprintf("/proc/self/fd/%d/%s", f.Fd(), name), func() { f.Close() }, nil
	}
	tmp, err := os.MkdirTemp("", "firemq")
	if err != nil {
		return "", nil, err
	}
	if err := os.Symlink(dir, filepath.Join(tmp, "d")); err != nil {
		os.Remove(tmp)
		return "", nil, err
	}
	return filepath.Join(tmp, "d", name), func() { os.RemoveAll(tmp) }, nil
}

func dial(ctx context.Context, data string) (net.Conn, error) {
	address, release, err := shorten(Path(data))
	if err != nil {
		return nil, err
	}
	defer release()
	return new(net.Dialer).DialContext(ctx, "unix", address)
}

// Reachable reports whether a broker listens in the data directory and this user may connect.
func Reachable(ctx context.Context, data string) bool {
	if data == "" {
		return false
	}
	c, err := dial(ctx, data)
	if err == nil {
		c.Close()
	}
	return err == nil
}

// Client sends every request to the socket, whatever the host in its URL.
func Client(data string) *http.Client {
	return &http.Client{Transport: &http.Transport{
		DisableKeepAlives: true,
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			return dial(ctx, data)
		},
	}}
}
