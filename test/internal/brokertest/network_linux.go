package brokertest

import (
	"bytes"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"

	"testing"

	"github.com/firemq/firemq/internal/harness"
	"github.com/firemq/firemq/internal/must"
)

const isolatedVariable = "BROKERTEST_ISOLATED"

// Isolate runs the calling test again in private network and mount namespaces, and reports whether
// this is that run. There the test can change addresses, routes and mounts without affecting the
// machine. The second run gets the package's own flags.
func Isolate(t *testing.T) bool {
	t.Helper()
	if os.Getenv(isolatedVariable) != "" {
		Shell(t, "ip link set lo up")
		return true
	}
	out, err := exec.Command("unshare", "--net", "--mount", "ip", "link", "add", "type", "veth").CombinedOutput()
	if err != nil {
		t.Skipf("needs root, unshare and iproute2: %v: %s", err, out)
	}
	t.Parallel()
	args := []string{"--net", "--mount", os.Args[0], "-test.v", "-test.run=^" + t.Name() + "$"}
	flag.Visit(func(f *flag.Flag) {
		if !strings.HasPrefix(f.Name, "test.") {
			args = append(args, "-"+f.Name+"="+f.Value.String())
		}
	})
	var output bytes.Buffer
	cmd := exec.Command("unshare", args...)
	cmd.Env = append(os.Environ(), isolatedVariable+"=1", "FIREMQ_BIN="+Binary(t))
	cmd.Stdout = io.MultiWriter(t.Output(), &output)
	cmd.Stderr = cmd.Stdout
	process := must.Get(harness.Start(cmd))(t)
	<-process.Exited()
	must.Succeed(t, process.ExitError())
	if bytes.Contains(output.Bytes(), []byte("--- SKIP")) {
		t.SkipNow()
	}
	return false
}

// Shell runs a script with the arguments $1, $2 and so on, and ends the test if a command fails.
func Shell(t testing.TB, script string, args ...string) {
	t.Helper()
	out, err := exec.Command("sh", slices.Concat([]string{"-ec", script, "sh"}, args)...).CombinedOutput()
	if err != nil {
		t.Fatalf("%s %v: %v: %s", script, args, err, out)
	}
}

// RouterIP is an address at which every host of NewHosts reaches the test.
const RouterIP = "10.0.0.1"

// NewHosts creates a network namespace for each name, and returns the hosts in the same order. The
// test must be isolated. Its own namespace is the router between the hosts, and reaches all of them.
func NewHosts(t testing.TB, names ...string) (hosts []Host) {
	t.Helper()
	Shell(t, "mount -t tmpfs none /run; echo 1 >/proc/sys/net/ipv4/ip_forward")
	for i, name := range names {
		subnet := fmt.Sprint("10.0.", i)
		Shell(t, `ip netns add $1
			ip link add to-$1 type veth peer name eth0 netns $1
			ip address add $2.1/24 dev to-$1
			ip link set to-$1 up
			ip -n $1 address add $2.2/24 dev eth0
			ip -n $1 link set eth0 up
			ip -n $1 link set lo up
			ip -n $1 route add default via $2.1`, name, subnet)
		// "ip netns exec" would copy the mounts, and keep the disks of other hosts busy.
		hosts = append(hosts, Host{IP: subnet + ".2", Prefix: []string{"nsenter", "--net=/run/netns/" + name}})
	}
	return hosts
}

// Drop makes the router silently discard the packets from one host to another, until restore is
// called. A port other than 0 limits that to the connections that the sender opens to this port.
func Drop(t testing.TB, from, to Host, port int) (restore func()) {
	t.Helper()
	rule := fmt.Sprintf("from %s to %s", from.IP, to.IP)
	if port != 0 {
		rule += fmt.Sprint(" dport ", port)
	}
	Shell(t, "ip rule add $1 blackhole", rule)
	return func() { Shell(t, "ip rule del $1 blackhole", rule) }
}
