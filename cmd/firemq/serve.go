package main

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/url"
	"os"
	"os/signal"
	"runtime/debug"
	"strings"
	"syscall"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"github.com/firemq/firemq/cmd/firemq/internal/console"
	"github.com/firemq/firemq/internal/listeners"
	"github.com/firemq/firemq/server"
)

func newServe(t terminal) *cobra.Command {
	c := &cobra.Command{
		Use:   "firemq",
		Short: "FireMQ is a RabbitMQ-compatible message broker",
		Long: `FireMQ is a message broker. RabbitMQ clients connect to it unchanged over AMQP 0-9-1,
AMQP 1.0, MQTT, STOMP and the stream protocol. Kafka clients can use its streams.
The FireMQ SDKs use the FireMQ protocol.

Without a command, firemq runs the broker. In order of precedence, settings come from flags,
FIREMQ_* variables, the configuration file, and RabbitMQ's variables and configuration files.`,
		Args: noArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			resolve := func() (*server.Config, error) { return resolveSettings(t, c.Flags()) }
			config, err := resolve()
			if err != nil {
				return err
			}
			c.ResetCommands() // the flags of the other commands would stay in memory
			return serve(c.Context(), t, config, resolve)
		},
	}
	addSettings(c.Flags())
	groupSettingFlags(c)
	return c
}

// serve runs the broker until a signal, a fatal error or the end of ctx. reload reads the settings again.
func serve(ctx context.Context, t terminal, config *server.Config, reload func() (*server.Config, error)) (err error) {
	// From the first moment: a signal during a long recovery counts, too.
	signals := make(chan os.Signal, 2)
	signal.Notify(signals, os.Interrupt, syscall.SIGTERM)
	defer signal.Stop(signals)
	hangups := make(chan os.Signal, 1)
	signal.Notify(hangups, syscall.SIGHUP)
	defer signal.Stop(hangups)
	ctx, stop := stopOn(ctx, signals, t.exit)
	defer stop()
	ctx, ask := context.WithCancel(ctx)
	defer ask()

	// Who no longer reads what the broker says does not end it.
	signal.Ignore(syscall.SIGPIPE)
	defer signal.Reset(syscall.SIGPIPE)

	log := config.NewLog(t.err)
	defer log.Flush()
	defer func() {
		if err != nil && config.LogJSON && log.Enabled(ctx, slog.LevelError) {
			log.Error("broker failed", "error", oneLine(err))
			err = errLogged
		} else if err != nil {
			err = brokerError{err}
		}
	}()
	logConfiguration(log, config)
	pid, err := createPIDFile(t, log)
	if err != nil {
		return err
	}
	defer pid.remove()
	defer server.ReserveProcs(config.Options)()
	files, filesErr := server.RaiseFileLimit()
	o := config.Options
	o.Log, o.Version = log.Logger, server.Version
	o.OnStop = ask
	p := newProgress(t.err, isTerminal(t.err) && !config.LogJSON, log.Logger)
	o.OnReplay = p.replayed
	s, err := server.Start(ctx, o)
	p.end()
	if err != nil {
		if ctx.Err() != nil { // told to stop before it was ready
			return nil
		}
		return err
	}
	if t.environ != nil {
		meant := server.Misspelt(t.environ())
		for _, name := range server.UnknownVariables(t.environ()) {
			attrs := []any{"name", name}
			if meant[name] != "" {
				attrs = append(attrs, "meant", meant[name])
			}
			log.WarnAlways("ignoring unknown environment variable", attrs...)
		}
	}
	if filesErr != nil {
		log.Warn("cannot raise the open-file limit, which limits the number of connections", "error", filesErr)
	}
	r := s.Resources()
	log.Info("started", "version", o.Version, "settings", config.File, "memory_limit", r.MemoryLimit, "memory", r.MemoryTotal,
		"disk_free_limit", r.DiskFreeLimit, "disk_free", r.DiskFree, "files", files)
	pid.claim(log)
	notifySupervisor(t, log.Logger, serviceReady)
	if a := s.AMQPSAddr(); a != nil && t.rabbitMQDir != "" {
		log.Info("started TLS (SSL) listener on " + a.String()) // Testcontainers for Go waits for this text
	}
	// Testcontainers and deployment scripts wait for this RabbitMQ text.
	log.Info("Server startup complete", startupAttrs(s)...)
	if !config.LogJSON {
		writeBanner(t.out, s, o, time.Since(started))
	}
	if t.onReady != nil {
		t.onReady()
	}
	debug.FreeOSMemory() // the garbage of the recovery
	var fatal error
	for running := true; running; {
		select {
		case <-hangups:
			reloadSettings(log, config, s, reload)
			continue
		case <-ctx.Done():
			log.Info("shutting down", "timeout", config.ShutdownTimeout)
		case <-s.Done():
			fatal = s.Err()
		}
		running = false
	}
	notifySupervisor(t, log.Logger, serviceStopping)
	limit, cancel := context.WithTimeout(context.WithoutCancel(ctx), config.ShutdownTimeout)
	defer cancel()
	err = s.Shutdown(limit)
	switch {
	case fatal != nil:
		return fatal
	case err != nil:
		return fmt.Errorf("shutdown could not flush all data: %w; the next start recovers all confirmed messages", err)
	}
	return nil
}

// brokerError is why a broker has ended.
type brokerError struct{ error }

func (e brokerError) Unwrap() error { return e.error }

// impatientWriter abandons a write that blocks. A failed broker must exit, so that it is restarted,
// even if nothing reads its log.
type impatientWriter struct{ io.Writer }

func (w impatientWriter) Write(p []byte) (int, error) {
	text, written := string(p), make(chan error, 1)
	go func() {
		_, err := io.WriteString(w.Writer, text)
		written <- err
	}()
	select {
	case err := <-written:
		return len(p), err
	case <-time.After(5 * time.Second):
		return 0, os.ErrDeadlineExceeded
	}
}

func logConfiguration(log *server.Log, config *server.Config) {
	for _, file := range config.RabbitMQFiles {
		log.Info("RabbitMQ configuration loaded", "file", file)
	}
	for _, warning := range config.Warnings {
		log.WarnAlways("configuration warning", "detail", warning)
	}
}

// startupAttrs carries the facts of the banner, which JSON logging omits.
func startupAttrs(s broker) []any {
	attrs := []any{"queues", s.Recovered().Queues, "messages", s.Recovered().Messages}
	names := []string{"amqp", "amqps", "fire", "fires", "http"}
	for i, a := range []net.Addr{s.AMQPAddr(), s.AMQPSAddr(), s.FireAddr(), s.FiresAddr(), s.HTTPAddr()} {
		if a != nil {
			attrs = append(attrs, names[i], a.String())
		}
	}
	https, metrics, metricsTLS := otherHTTPAddrs(s)
	names = []string{"https", "metrics", "metrics-tls"}
	for i, a := range []net.Addr{https, metrics, metricsTLS} {
		if a != nil {
			attrs = append(attrs, names[i], a.String())
		}
	}
	for _, l := range extraListeners(s) {
		attrs = append(attrs, l.Flag, l.Bound.String())
	}
	return attrs
}

// otherHTTPAddrs returns nil for a listener that is off.
func otherHTTPAddrs(s broker) (https, metrics, metricsTLS net.Addr) {
	if s, ok := s.(*server.Server); ok {
		https = s.HTTPSAddr()
		metrics, metricsTLS = s.MetricsAddrs()
	}
	return https, metrics, metricsTLS
}

// extraListeners returns those that are listening.
func extraListeners(s broker) (list []server.ExtraListener) {
	if s, ok := s.(*server.Server); ok {
		for _, l := range s.ExtraListeners() {
			if l.Bound != nil {
				list = append(list, l)
			}
		}
	}
	return list
}

// reloadSettings carries out a SIGHUP: what may change while the broker runs does, and the log says so. When
// the settings are wrong they all stay as they are.
func reloadSettings(log *server.Log, config *server.Config, s *server.Server, reload func() (*server.Config, error)) {
	next, err := reload()
	if err != nil {
		log.Error("invalid configuration; keeping the current settings", "error", oneLine(err))
		return
	}
	logConfiguration(log, next)
	changed, restart := config.Adopt(next)
	log.SetLevels(config.LogLevels)
	s.Reload(config.Options)
	if config.Options.TLSCert != "" {
		if err := s.ReloadTLS(); err != nil {
			log.Error("cannot reload the TLS certificate; keeping the current one", "error", err)
		}
	}
	for _, c := range restart {
		log.Warn("changed setting requires a restart", "setting", c.Name, "running", c.Old, "file", c.New)
	}
	for _, c := range changed {
		log.Info("setting changed", "setting", c.Name, "old", c.Old, "new", c.New)
	}
	log.Info("settings reloaded", "changed", len(changed), "need_restart", len(restart))
}

// stopOn returns a context that the first signal ends. The second signal waits for nothing: it calls exit.
// stop ends the watch.
func stopOn(ctx context.Context, signals <-chan os.Signal, exit func(int)) (_ context.Context, stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	over, ended := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(ended)
		for first := true; ; first = false {
			select {
			case s := <-signals:
				if !first {
					exit(signalStatus(s))
					return
				}
				cancel()
			case <-over:
				return
			}
		}
	}()
	return ctx, func() {
		cancel()
		close(over)
		<-ended
	}
}

// signalStatus is the exit status of a process that a signal ended, as shells have it.
func signalStatus(s os.Signal) int {
	if n, ok := s.(syscall.Signal); ok {
		return 128 + int(n)
	}
	return exitFailure
}

// broker is what the banner tells about.
type broker interface {
	AMQPAddr() net.Addr
	AMQPSAddr() net.Addr
	FireAddr() net.Addr
	FiresAddr() net.Addr
	HTTPAddr() net.Addr
	Recovered() server.Recovery
	FirstUser() (exists, password bool)
}

// writeBanner says that the broker is ready and how to reach it; what is off is left out.
func writeBanner(w io.Writer, s broker, o server.Options, took time.Duration) {
	var b strings.Builder
	fmt.Fprintf(&b, "FireMQ %s is ready in %d ms\n\n", o.Version, max(1, took.Milliseconds()))
	columns := tabwriter.NewWriter(&b, 15, 0, 1, ' ', 0)
	line := func(what, format string, args ...any) {
		fmt.Fprintf(columns, "  %s\t%s\n", what, fmt.Sprintf(format, args...))
	}
	login := loginOf(s, o)
	if a := s.AMQPAddr(); a != nil {
		line("AMQP 0-9-1", "amqp://%s%s", login, reachable(a))
	}
	if a := s.AMQPSAddr(); a != nil {
		line("AMQP, TLS", "amqps://%s%s", login, reachable(a))
	}
	if a := s.FireAddr(); a != nil {
		line("FireMQ", "fire://%s%s", login, reachable(a))
	}
	if a := s.FiresAddr(); a != nil {
		line("FireMQ, TLS", "fires://%s%s", login, reachable(a))
	}
	for _, l := range extraListeners(s) {
		line(strings.Replace(l.Name, " over ", ", ", 1), "%s", listenerAddress(l))
	}
	https, metrics, metricsTLS := otherHTTPAddrs(s)
	if a := s.HTTPAddr(); a != nil {
		if o.ServesWebSocket() {
			line("WebSocket", "ws://%s/fire", reachable(a))
		}
		line("Management", "http://%s", reachable(a))
		if metrics == nil && metricsTLS == nil {
			metrics = a
		}
	}
	if metrics != nil {
		line("Metrics", "http://%s/metrics", reachable(metrics))
	}
	if metricsTLS != nil {
		line("Metrics, TLS", "https://%s/metrics", reachable(metricsTLS))
	}
	if https != nil {
		line("HTTPS", "https://%s", reachable(https))
	}
	if o.Ephemeral {
		line("Data", "in memory, discarded when the broker stops")
	} else if peers := o.Cluster.Peers; len(peers) > 0 {
		line("Cluster", "node %s of %d; clients are served once the cluster has a leader", o.NodeName, len(peers))
		line("Data", "%s", o.Data)
	} else {
		r := s.Recovered()
		text := fmt.Sprintf("%s, %s recovered", count(r.Queues, "queue"), count(r.Messages, "message"))
		if r.Damaged > 0 {
			text += fmt.Sprintf(", %s skipped", count(r.Damaged, "damaged record"))
		}
		line("Data", "%s (%s)", o.Data, text)
	}
	if o.Bucket.URL != "" { // a valid URL has no credentials
		line("Bucket", "%s (a restore point every %s)", o.Bucket.URL, console.ShortDuration(o.Bucket.Interval.Seconds()))
	}
	if o.Rules.NoExpiry {
		line("Expiry", "TTLs, queue expiry, retention and compaction are disabled")
	}
	if o.NoLinks {
		line("Links", "shovels and federation links are disabled")
	}
	columns.Flush()
	b.WriteByte('\n')
	io.WriteString(w, b.String())
}

// listenerAddress returns a URL for a WebSocket listener, because its clients need one.
func listenerAddress(l server.ExtraListener) string {
	switch kind := listeners.Named(l.Flag); {
	case kind.WebSocket && kind.TLS:
		return "wss://" + reachable(l.Bound) + "/ws"
	case kind.WebSocket:
		return "ws://" + reachable(l.Bound) + "/ws"
	}
	return reachable(l.Bound)
}

// loginOf is the user part of the banner's URLs, nothing if that user is not there. A password of one's own is not printed.
func loginOf(s broker, o server.Options) string {
	switch exists, password := s.FirstUser(); {
	case !exists:
		return ""
	case password && o.DefaultUser == "guest" && o.DefaultPass == "guest":
		return "guest:guest@"
	}
	return url.User(o.DefaultUser).String() + "@"
}

// reachable is the address for a client on this machine.
func reachable(a net.Addr) string {
	host, port, err := net.SplitHostPort(a.String())
	if err != nil {
		return a.String()
	}
	if ip := net.ParseIP(host); host == "" || ip != nil && (ip.IsUnspecified() || ip.IsLoopback()) {
		host = "localhost"
	}
	return net.JoinHostPort(host, port)
}
