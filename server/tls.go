package server

import (
	"crypto/tls"
	"crypto/x509"
	"io/fs"
	"log/slog"
	"os"
	"sync"
	"sync/atomic"
	"time"
)

// certPoll is how often the files of the certificate are looked at. Whatever replaces them need not
// know this process.
const certPoll = 5 * time.Second

// certificates is the certificate that clients get, and its files. A new one is for new
// connections; those that are open go on.
type certificates struct {
	cert, key string // files
	password  string // of the key
	log       *slog.Logger
	current   atomic.Pointer[tls.Certificate]
	expiring  atomic.Pointer[x509.Certificate] // the member of the current chain that expires first

	// overrides are the certificates of listeners that have their own. Immutable once those are bound.
	overrides map[string]*certificates

	mu sync.Mutex
	// Guarded by mu.
	loaded [2]version // of the files that were tried last
	failed string     // what was wrong with them, as logged

	quit, over chan struct{}
}

// version tells one content of a file from the next.
type version struct {
	info fs.FileInfo // nil: the file cannot be seen
}

func versionOf(file string) version {
	info, err := os.Stat(file) // follows links, which is how some replace files
	if err != nil {
		return version{}
	}
	return version{info}
}

func (v version) same(w version) bool {
	if v.info == nil || w.info == nil {
		return v.info == nil && w.info == nil
	}
	return os.SameFile(v.info, w.info) && v.info.Size() == w.info.Size() && v.info.ModTime().Equal(w.info.ModTime())
}

// openCertificates loads the pair and watches its files every poll until stop.
func openCertificates(cert, key, password string, poll time.Duration, log *slog.Logger) (*certificates, error) {
	c := &certificates{
		cert: cert, key: key, password: password, log: log, overrides: map[string]*certificates{},
		quit: make(chan struct{}), over: make(chan struct{}),
	}
	if err := c.reload(); err != nil {
		return nil, err
	}
	go c.watch(poll)
	return c, nil
}

// reload reads the files now. On an error the certificate stays as it was.
func (c *certificates) reload() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.read()
}

// read: mu held.
func (c *certificates) read() error {
	c.loaded = [2]version{versionOf(c.cert), versionOf(c.key)}
	pair, err := loadPair(c.cert, c.key, c.password, "--tls")
	if err != nil {
		c.failed = err.Error()
		return err
	}
	c.failed = ""
	c.current.Store(pair)
	c.expiring.Store(firstToExpire(chainOf(pair)))
	leaf := pair.Leaf
	c.log.Info("TLS certificate loaded", "file", c.cert, "subject", leaf.Subject.String(), "expires", leaf.NotAfter.Format(time.RFC3339))
	if time.Now().After(leaf.NotAfter) {
		c.log.Warn("TLS certificate has expired; clients will reject it", "file", c.cert, "expired", leaf.NotAfter.Format(time.RFC3339))
	}
	return nil
}

func (c *certificates) watch(poll time.Duration) {
	defer close(c.over)
	t := time.NewTicker(poll)
	defer t.Stop()
	for {
		select {
		case <-c.quit:
			return
		case <-t.C:
			c.look()
		}
	}
}

// look reads the files if they changed, or could not be used: the second of the two may be replaced after
// the first was read.
func (c *certificates) look() {
	c.mu.Lock()
	defer c.mu.Unlock()
	before := c.failed
	if before == "" && c.loaded[0].same(versionOf(c.cert)) && c.loaded[1].same(versionOf(c.key)) {
		return
	}
	if err := c.read(); err != nil && err.Error() != before {
		c.log.Error("cannot load the new TLS certificate; keeping the current one", "error", err)
	}
}

func (c *certificates) stop() {
	close(c.quit)
	<-c.over
	for _, own := range c.overrides {
		own.stop()
	}
}
