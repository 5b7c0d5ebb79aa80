package points

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/firemq/firemq/internal/backup"
	"github.com/firemq/firemq/internal/bucket"
	"github.com/firemq/firemq/internal/bucket/buckettest"
	"github.com/firemq/firemq/internal/leak"
	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/vfs"
)

func TestMain(m *testing.M) { os.Exit(leak.Main(m.Run)) }

const (
	testDir      = "/data"
	testInterval = 10 * time.Second
	testKeep     = time.Hour

	segment     = "journal/1.seg"
	openStream  = "streams/1.seg"
	damagedByte = "!" // fails the checksum of a fakeDir's file
)

var errUnavailable = errors.New("503 Service Unavailable")

// call is a request to the store. apply executes it, and may run on any store at any later time.
type call struct {
	ctx     context.Context
	op, key string
	apply   func(*buckettest.Memory) error
}

// link is one broker's connection to the store.
type link struct {
	t     *testing.T
	store *buckettest.Memory
	hook  atomic.Pointer[func(call) error] // replaces the execution

	firstTimeout atomic.Int64 // after which the client repeats each upload

	requests, puts, deletes, dataBytes atomic.Int64
}

func (l *link) intercept(hook func(call) error) { l.hook.Store(&hook) }

func (l *link) do(c call) error {
	l.requests.Add(1)
	if hook := l.hook.Load(); hook != nil {
		return (*hook)(c)
	}
	return c.apply(l.store)
}

func (l *link) Put(ctx context.Context, key string, body bucket.Body) error {
	var sent buckettest.Memory
	if err := sent.Put(ctx, key, body); err != nil {
		return err
	}
	if timeout := time.Duration(l.firstTimeout.Load()); timeout > 0 {
		time.Sleep(timeout) // the clock is fake
		if err := sent.Put(ctx, key, body); err != nil {
			return err
		}
	}
	l.puts.Add(1)
	if strings.HasPrefix(key, dataDir) {
		l.dataBytes.Add(body.Size)
	}
	return l.do(call{ctx, "put", key, func(m *buckettest.Memory) error {
		content := sent.Objects()[key]
		if old, exists := m.Objects()[key]; exists && !bytes.Equal(old, content) {
			l.t.Errorf("%s was written twice with different bytes", key)
		}
		m.Set(key, content)
		return nil
	}})
}

func (l *link) Get(ctx context.Context, key string, offset, length int64, read func(io.Reader) error) error {
	return l.do(call{ctx, "get", key, func(m *buckettest.Memory) error { return m.Get(ctx, key, offset, length, read) }})
}

func (l *link) List(ctx context.Context, dir, after string, visit func(bucket.Object) error) error {
	return l.do(call{ctx, "list", dir, func(m *buckettest.Memory) error { return m.List(ctx, dir, after, visit) }})
}

func (l *link) Delete(ctx context.Context, key string) error {
	l.deletes.Add(1)
	return l.do(call{ctx, "delete", key, func(m *buckettest.Memory) error { return m.Delete(context.Background(), key) }})
}

// content has the bytes of files by name.
type content map[string]string

// fakeDir is a backup.Source whose files the test changes.
type fakeDir struct {
	mu       sync.Mutex
	files    content
	revision uint64
	pins     int
	stalled  bool // the journal commits nothing
}

func (d *fakeDir) change(edit func(content)) {
	d.mu.Lock()
	defer d.mu.Unlock()
	edit(d.files)
	d.revision++
}

func (d *fakeDir) append(name, text string) { d.change(func(c content) { c[name] += text }) }
func (d *fakeDir) set(name, text string)    { d.change(func(c content) { c[name] = text }) }
func (d *fakeDir) remove(name string)       { d.change(func(c content) { delete(c, name) }) }

func (d *fakeDir) content() content {
	d.mu.Lock()
	defer d.mu.Unlock()
	return maps.Clone(d.files)
}

func (d *fakeDir) pinnedSegments() int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.pins
}

func (d *fakeDir) Revision() uint64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.revision
}

func (d *fakeDir) Capture() (backup.Capture, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	c := &fakeCapture{dir: d, pinned: maps.Clone(d.files)}
	for name, text := range d.files {
		f := backup.File{Name: name, Size: int64(len(text)), Segment: path.Ext(name) == ".seg"}
		if f.Segment {
			d.pins++
		} else {
			f.Version = uint64(checksum(text)) + 1
		}
		c.files = append(c.files, f)
	}
	return c, nil
}

type fakeCapture struct {
	dir    *fakeDir
	files  []backup.File
	pinned content // guarded by dir.mu
}

func (c *fakeCapture) Files() []backup.File { return c.files }

func (c *fakeCapture) Read(f backup.File, from, to int64, w io.Writer) error {
	c.dir.mu.Lock()
	text, found := c.pinned[f.Name]
	if !found && f.Segment {
		text, found = c.dir.files[f.Name]
	}
	c.dir.mu.Unlock()
	if !found {
		return backup.ErrGone
	}
	_, err := io.WriteString(w, text[from:to])
	return err
}

func (c *fakeCapture) Check(f backup.File, after backup.Mark, _ io.Writer) (backup.Mark, error) {
	var text strings.Builder
	err := c.Read(f, after.Size, f.Size, &text)
	if i := strings.Index(text.String(), damagedByte); i >= 0 {
		err = &backup.DamageError{Offset: after.Size + int64(i)}
	}
	return backup.Mark{Size: f.Size}, err
}

func (c *fakeCapture) Unpin(f backup.File) {
	c.dir.mu.Lock()
	defer c.dir.mu.Unlock()
	if _, pinned := c.pinned[f.Name]; pinned && f.Segment {
		c.dir.pins--
	}
	delete(c.pinned, f.Name)
}

func (c *fakeCapture) Release() {
	for _, f := range c.files {
		c.Unpin(f)
	}
}

func (c *fakeCapture) AwaitCommit(ctx context.Context) error {
	c.dir.mu.Lock()
	stalled := c.dir.stalled
	c.dir.mu.Unlock()
	if stalled {
		<-ctx.Done()
	}
	return ctx.Err()
}

// node is a broker's data directory with its Writer.
type node struct {
	*fakeDir
	*link
	disk       *vfs.Mem // has the owner file
	writer     *Writer
	offloading Offloading
	interval   time.Duration
	url        string
	lenient    bool
	skew       atomic.Int64 // of the wall clock
	deposed    atomic.Bool
	diskLow    atomic.Bool
}

// play runs a test with a fake clock and a node that has written its first point.
func play(t *testing.T, test func(t *testing.T, n *node)) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, new(buckettest.Memory))
		n.set(segment, "first ")
		n.start()
		test(t, n)
	})
}

func newNode(t *testing.T, store *buckettest.Memory) *node {
	n := &node{
		fakeDir: &fakeDir{files: content{backup.FormatFile: `{"format":10}`}},
		link:    &link{t: t, store: store}, disk: vfs.NewMem(), interval: testInterval,
	}
	must.Succeed(t, n.disk.MakeDir(testDir))
	return n
}

// clone copies the data directory.
func (n *node) clone() *node {
	c := newNode(n.t, n.store)
	c.files, c.disk = n.content(), n.disk.Synced()
	c.url = n.url
	return c
}

// restored returns a node with a restored directory.
func (n *node) restored(at time.Time, writer string, o RestoreOptions) (*node, error) {
	h, dir := n.history(), n.t.TempDir()
	p, err := h.Select(n.t.Context(), at, writer)
	if err != nil {
		return nil, err
	}
	o.URL = n.url
	if err := h.Restore(n.t.Context(), p, dir, o); err != nil {
		return nil, err
	}
	c := newNode(n.t, n.store)
	c.url, c.disk = n.url, download(n.t, h, p)
	read := func(name string) []byte { return must.Get(os.ReadFile(filepath.Join(dir, name)))(n.t) }
	for name := range p.files {
		c.files[name] = string(read(name))
	}
	if o.TakeOver {
		must.Succeed(n.t, vfs.WriteFile(c.disk, testOwnerFile, read(backup.OwnerFile)))
	}
	return c, nil
}

var testOwnerFile = filepath.Join(testDir, backup.OwnerFile)

func (n *node) start() *node {
	fsys := &vfs.Faults{FS: n.disk, Check: func(op vfs.Op) error {
		if op.Changes() && n.deposed.Load() {
			return errors.New("not the leader")
		}
		return nil
	}}
	n.writer = Start(Options{
		Store: n.link, Source: n.fakeDir, FS: fsys, OwnerFile: testOwnerFile, Interval: n.interval, Keep: testKeep,
		DiskLow: n.diskLow.Load, Now: func() time.Time { return time.Now().Add(time.Duration(n.skew.Load())) },
		Log: slog.New(slog.DiscardHandler), Offloading: n.offloading, URL: n.url, Lenient: n.lenient,
	})
	n.t.Cleanup(n.writer.Stop)
	synctest.Wait()
	return n
}

func (n *node) restart() {
	n.writer.Stop()
	n.start()
}

func elapse(d time.Duration) {
	time.Sleep(d) // the clock is fake
	synctest.Wait()
}

// work replaces a segment every ten minutes, and appends to a stream.
func (n *node) work(d time.Duration) {
	for end := time.Now().Add(d); time.Now().Before(end); {
		name := fmt.Sprintf("journal/%d.seg", time.Now().Unix())
		n.set(name, name)
		n.append(openStream, "record ")
		elapse(10 * time.Minute)
		n.remove(name)
	}
	elapse(n.interval)
}

func (n *node) status() Status { return n.writer.Status() }

func (n *node) history() *History { return must.Get(List(n.t.Context(), n.store))(n.t) }

func download(t *testing.T, h *History, p *Point) *vfs.Mem {
	t.Helper()
	disk := vfs.NewMem()
	place := func(name string) (string, error) {
		name = filepath.Join(testDir, name)
		return name, disk.MakeDir(filepath.Dir(name))
	}
	must.Succeed(t, h.Download(t.Context(), p, disk, place, nil))
	return disk.Synced()
}

func (n *node) restore(at time.Time, writer string) content {
	n.t.Helper()
	h := n.history()
	p := must.Get(h.Select(n.t.Context(), at, writer))(n.t)
	disk := download(n.t, h, p)
	files := content{}
	for name := range p.files {
		files[name] = string(must.Get(vfs.ReadFile(disk, filepath.Join(testDir, name), 1<<30))(n.t))
	}
	return files
}

// wantCurrent checks that the node's newest point has its files.
func (n *node) wantCurrent() {
	n.t.Helper()
	wantContent(n.t, n.restore(time.Time{}, n.status().Writer), n.content())
}

// wantIntact checks all points.
func wantIntact(t *testing.T, store bucket.Store) Report {
	t.Helper()
	h := must.Get(List(t.Context(), store))(t)
	report := must.Get(h.Verify(t.Context(), VerifyOptions{}))(t)
	if len(report.Broken) > 0 {
		t.Fatalf("the points %v are broken: %v", report.Broken, report.Problems)
	}
	return report
}

// keysWith returns the data objects that have a text.
func (n *node) keysWith(text string) []string {
	objects := n.store.Objects()
	return slices.DeleteFunc(slices.Sorted(maps.Keys(objects)), func(key string) bool {
		return !strings.HasPrefix(key, dataDir) || !bytes.Contains(objects[key], []byte(text))
	})
}

func wantContent(t *testing.T, got, want content) {
	t.Helper()
	if !maps.Equal(got, want) {
		t.Fatalf("restored %.100q, want %.100q", got, want)
	}
}

func want[T comparable](t *testing.T, what string, got, want T) {
	t.Helper()
	if got != want {
		t.Fatalf("%s: got %v, want %v", what, got, want)
	}
}

func wantError(t *testing.T, err error, text string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		t.Fatalf("got the error %v, want one with %q", err, text)
	}
}
