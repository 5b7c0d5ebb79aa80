//go:build linux

package cluster

import (
	"net"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/firemq/firemq/internal/must"
)

// fullPipe returns the path of a named pipe that blocks every write.
func fullPipe(t *testing.T) string {
	name := filepath.Join(t.TempDir(), "log")
	must.Succeed(t, syscall.Mkfifo(name, 0o600))
	fd := must.Get(syscall.Open(name, os.O_RDWR|syscall.O_NONBLOCK|syscall.O_CLOEXEC, 0))(t)
	t.Cleanup(func() { syscall.Close(fd) })
	for err := error(nil); err == nil; {
		_, err = syscall.Write(fd, make([]byte, 4096))
	}
	return name
}

func TestFailoverNeedsNoOutsideService(t *testing.T) {
	t.Parallel()
	silent := must.Get(net.Listen("tcp", "127.0.0.1:0"))(t) // the kernel accepts, and nothing responds
	defer silent.Close()
	address := silent.Addr().String()
	c := newCluster(t, quickElections, "--auth-backends=internal,oauth2,ldap", "--ldap-servers="+address,
		"--oauth-issuer=https://"+address, "--oauth-audience=firemq", "--tracing-endpoint=http://"+address, "--tracing-sample-ratio=1")
	for _, n := range c.nodes {
		n.prefix = []string{"sh", "-c", `exec "$@" 2>"$0"`, fullPipe(t)}
	}
	nodes := c.start().healthy()
	check := nodes[0].store("q", 100)
	nodes[0].kill()
	check(nodes[1])
	nodes[0].start()
	nodes = c.healthy()
	nodes[0].stop()
	check(nodes[1])
	nodes[0].start("--node-name=" + nodes[1].name) // fails, and cannot write why
	nodes[0].exits(1, "")
}
