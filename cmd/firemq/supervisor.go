package main

import (
	"log/slog"
	"runtime/debug"

	"github.com/coreos/go-systemd/v22/daemon"
)

// abortOnCrash makes panics and fatal runtime errors end the process with SIGABRT. By default Go
// exits with status 2, which a supervisor would take for exitUsage and not restart.
func abortOnCrash() { debug.SetTraceback("crash") }

// Service states of the sd_notify protocol.
const (
	serviceReady    = daemon.SdNotifyReady
	serviceStopping = daemon.SdNotifyStopping
)

// notifySupervisor reports a state to systemd, if systemd started the broker with Type=notify.
func notifySupervisor(t terminal, log *slog.Logger, state string) {
	if _, ok := t.env("NOTIFY_SOCKET"); !ok {
		return
	}
	if _, err := daemon.SdNotify(false, state); err != nil {
		log.Warn("cannot notify the service manager; check NOTIFY_SOCKET", "state", state, "error", err)
	}
}
