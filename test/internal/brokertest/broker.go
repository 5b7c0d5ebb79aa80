package brokertest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/firemq/firemq/internal/harness"
	"github.com/firemq/firemq/internal/must"
	fire "github.com/firemq/firemq/sdk/go"
)

// stopTimeout bounds the time from SIGTERM to the exit.
const stopTimeout = time.Minute

// Host is a machine of its own within an isolated test; see NewHosts.
type Host struct {
	IP     string
	Prefix []string // runs a command on the host
}

// Options says how a broker is started.
type Options struct {
	Data  string   // data directory; "" keeps everything in memory
	Flags []string // further flags, which override those of this package
	Env   []string // further variables, as NAME=value

	// Listeners are opened besides amqp, fire and http. They are named by their flags, such as "mqtt".
	Listeners []string
	// KeepPorts chooses the ports in advance, so that they stay the same after a restart.
	KeepPorts bool
	// Host is where the broker runs, with KeepPorts. The zero value is the loopback address.
	Host Host

	Binary string // "": the result of Binary

	OpenFiles int // soft and hard limit of open files, set through sh; 0 inherits it
}

// Broker is a firemq process that can be restarted. Its methods are for the test's goroutine. With
// Options.KeepPorts, other goroutines may use Addr, API and the URLs during a restart.
type Broker struct {
	*Process         // the latest one; nil before Start
	Options  Options // for the next Start
	Name     string  // of a cluster node

	AMQPURL string // amqp://guest:guest@host:port
	FireURL string // fire://guest:guest@host:port
	HTTPURL string // http://host:port
	Banner  string // all lines of the banner
	API     API    // logs in as guest

	chosen map[string]string // addresses that were chosen in advance, by flag; immutable
	fails  bool              // the test expects the process to end by itself
}

// Start runs a broker on the loopback address and waits until it is ready.
func Start(t testing.TB, o Options) *Broker {
	t.Helper()
	b := New(t, o)
	b.Start(t)
	return b
}

// New prepares a broker without starting it. If it is running when the test ends, it is stopped and
// must stop cleanly.
func New(t testing.TB, o Options) *Broker {
	t.Helper()
	if o.Binary == "" {
		o.Binary = Binary(t)
	}
	o.Flags = slices.Clone(o.Flags)
	b := &Broker{Options: o, chosen: map[string]string{}}
	if o.KeepPorts {
		for _, flag := range b.listeners() {
			b.chosen[flag] = cmp.Or(o.Host.IP, "127.0.0.1") + ":" + Port(FreeAddress(t))
		}
	}
	t.Cleanup(func() {
		if err := b.stop(); err != nil {
			t.Error(err)
		}
	})
	return b
}

// Start starts the broker, or starts it again after Kill or Stop, and waits until it is ready.
func (b *Broker) Start(t testing.TB) {
	t.Helper()
	must.Succeed(t, b.start())
}

// Kill kills the latest process. Without this method, the method value b.Kill would stay bound to
// the process that was running when it was evaluated, and would do nothing after a restart.
func (b *Broker) Kill() { b.Process.Kill() }

// Crash kills the broker and starts it again.
func (b *Broker) Crash(t testing.TB) {
	t.Helper()
	b.Kill()
	b.Start(t)
}

// Stop sends SIGTERM, and fails the test unless the broker exits with status 0.
func (b *Broker) Stop(t testing.TB) {
	t.Helper()
	must.Succeed(t, b.stop())
}

// Fails waits until the broker exits by itself with status 1, and fails the test if it does not.
func (b *Broker) Fails(t testing.TB, limit time.Duration) {
	t.Helper()
	if !b.ExitsWithin(limit) {
		b.Kill()
		t.Errorf("firemq is still running\n%s", b.Output())
		return
	}
	b.fails = true
	if b.Wait(t) != 1 {
		t.Errorf("firemq ended with %v\n%s", b.ExitError(), b.Output())
	}
}

// Addr returns the host:port of the listener with this flag, or "" if it is off.
func (b *Broker) Addr(flag string) string {
	if address, ok := b.chosen[flag]; ok {
		return address
	}
	return bannerAddress(bannerEntry(b.Banner, flag))
}

// ForceMemoryAlarm raises the memory alarm, or lets the limit decide again. A backlog cannot raise
// it in a broker with a data directory, because the backlog is paged.
func (b *Broker) ForceMemoryAlarm(t testing.TB, on bool) {
	t.Helper()
	var overview struct{ Node string }
	b.API.Get(t, "/api/overview", &overview)
	b.API.Call(t, "PUT", "/api/nodes/"+overview.Node+"/limits", map[string]bool{"memory_alarm": on})
}

func (b *Broker) listeners() []string {
	return append([]string{"amqp", "fire", "http"}, b.Options.Listeners...)
}

func (b *Broker) command() *exec.Cmd {
	o := b.Options
	args := []string{o.Binary}
	if o.OpenFiles > 0 {
		args = []string{"sh", "-c", fmt.Sprintf(`ulimit -n %d && exec "$0" "$@"`, o.OpenFiles), o.Binary}
	}
	node := harness.FireMQ{Listeners: map[string]string{}, Data: o.Data, Flags: o.Flags}
	for _, flag := range b.listeners() {
		node.Listeners[flag] = cmp.Or(b.chosen[flag], AnyPort)
	}
	args = slices.Concat(o.Host.Prefix, args, node.Args())
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Dir = os.TempDir()
	cmd.Env = append(environ(), o.Env...)
	return cmd
}

// The banner's last line says where the data is.
var bannerEnd = regexp.MustCompile(`(?m)^.* is ready in .*$[\s\S]*^ +Data +.*\n`)

func (b *Broker) start() error {
	if b.Running() {
		return errors.New("firemq is already running")
	}
	if err := b.checkExit(); err != nil {
		return err
	}
	cmd := b.command()
	process, err := harness.Start(cmd)
	if err != nil {
		return err
	}
	banner, err := process.AwaitOutput(must.Timeout, bannerEnd.MatchString)
	if err != nil {
		process.Kill()
		return fmt.Errorf("%s is not ready: %w", cmd, err)
	}
	restarted := b.Process != nil
	b.Process, b.Banner, b.fails = &Process{process}, banner, false
	if restarted && b.Options.KeepPorts {
		return nil // other goroutines may be reading the URLs
	}
	b.AMQPURL = bannerEntry(banner, "amqp")
	b.FireURL = bannerEntry(banner, "fire")
	b.HTTPURL = bannerEntry(banner, "http")
	b.API = NewAPI(b.HTTPURL)
	return nil
}

func (b *Broker) stop() error {
	if !b.Running() {
		return b.checkExit()
	}
	b.Signal(syscall.SIGTERM)
	if !b.ExitsWithin(stopTimeout) {
		b.Signal(syscall.SIGQUIT) // prints its goroutines
		<-b.Exited()
		return fmt.Errorf("firemq did not stop in %s after SIGTERM\n%s", stopTimeout, b.Output())
	}
	return b.checkExit()
}

// checkExit reports whether the latest process ended in a way that the test did not ask for.
func (b *Broker) checkExit() error {
	if b.Process == nil {
		return nil
	}
	log := strings.TrimSpace(b.Output())
	if b.ExitError() != nil && !b.fails && !killed(b.ExitError()) {
		// The last line has the cause. It comes first, because CI systems cut long output.
		return fmt.Errorf("firemq ended with %w: %s\n%s", b.ExitError(), log[strings.LastIndexByte(log, '\n')+1:], log)
	}
	return CheckLog(log)
}

var faultInLog = regexp.MustCompile(`(?m)^.*(panic|BUG:|DATA RACE).*`)

// CheckLog returns an error if a broker's log shows a panic or a data race. The broker survives a
// panic in a session, so its exit status does not show that.
func CheckLog(log string) error {
	if line := faultInLog.FindString(log); line != "" {
		return fmt.Errorf("firemq logged a fault: %s\n%s", line, log)
	}
	return nil
}

func killed(err error) bool {
	exit, ok := errors.AsType[*exec.ExitError](err)
	if !ok {
		return false
	}
	status, ok := exit.Sys().(syscall.WaitStatus)
	return ok && status.Signaled() && status.Signal() == syscall.SIGKILL
}

var (
	sharedOnce sync.Once
	shared     *Broker // written once under sharedOnce
	sharedErr  error
)

// Shared is one broker in memory for all tests of the process, which Main stops.
func Shared(t testing.TB) *Broker {
	t.Helper()
	binary := Binary(t)
	sharedOnce.Do(func() {
		shared = &Broker{Options: Options{Binary: binary}}
		sharedErr = shared.start()
	})
	must.Succeed(t, sharedErr)
	return shared
}

// AMQPURL is the broker that a client suite talks to: AMQP_URL, or else the shared one.
func AMQPURL(t testing.TB) string {
	t.Helper()
	if u := os.Getenv("AMQP_URL"); u != "" {
		return u
	}
	return Shared(t).AMQPURL
}

// DialFire connects a client for the FireMQ protocol that ends with its connection, as those of AMQP do.
func DialFire(ctx context.Context, url string) (*fire.Client, error) {
	cfg, err := fire.ParseURL(url)
	if err != nil {
		return nil, err
	}
	cfg.Reconnect.Off = true
	return cfg.Dial(ctx)
}
