package main

import (
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/server"
)

func repositoryFile(t *testing.T, path string) string {
	return string(must.Get(os.ReadFile("../../" + path))(t))
}

// systemdUnit has the directives of a unit file by section and key, as in "Service.Restart".
type systemdUnit map[string]string

func parseUnit(text string) systemdUnit {
	unit := systemdUnit{}
	section := ""
	for line := range strings.SplitSeq(text, "\n") {
		key, value, isDirective := strings.Cut(line, "=")
		switch {
		case strings.HasPrefix(line, "["):
			section = strings.Trim(line, "[]")
		case isDirective && !strings.HasPrefix(line, "#"):
			unit[section+"."+key] = value
		}
	}
	return unit
}

func shippedUnit(t *testing.T) systemdUnit {
	return parseUnit(repositoryFile(t, "deploy/systemd/firemq.service"))
}

// restartsAfter follows systemd.service(5) for Restart=on-failure. end is a status or a signal's name.
func (u systemdUnit) restartsAfter(end string) bool {
	clean := "0 SIGHUP SIGINT SIGTERM SIGPIPE " + u["Service.SuccessExitStatus"]
	final := strings.Fields(clean + " " + u["Service.RestartPreventExitStatus"])
	return u["Service.Restart"] == "on-failure" && !slices.Contains(final, end)
}

func TestUnitRestartsAsTheManualSays(t *testing.T) {
	unit := shippedUnit(t)
	manual := repositoryFile(t, "docs/operations.md")
	var documented []string
	for _, row := range regexp.MustCompile(`(?m)^\| ([\dA-Z, ]+?)(?: \(\d+\))? \|.*\| (Yes|No) \|$`).FindAllStringSubmatch(manual, -1) {
		for end := range strings.SplitSeq(row[1], ", ") {
			documented = append(documented, end)
			if unit.restartsAfter(end) != (row[2] == "Yes") {
				t.Errorf("the unit contradicts %s for %s", row[0], end)
			}
		}
	}
	for _, end := range []any{exitOK, exitFailure, exitUsage, signalStatus(syscall.SIGINT), signalStatus(syscall.SIGTERM), "SIGABRT"} {
		if !slices.Contains(documented, fmt.Sprint(end)) {
			t.Errorf("the manual does not say whether systemd restarts the broker after %v", end)
		}
	}
	if unit["Unit.StartLimitIntervalSec"] != "0" {
		t.Error("the unit has a start limit, so systemd gives up during a lasting fault")
	}
	if delay := "restarts a failed broker after " + unit["Service.RestartSec"] + " seconds"; !strings.Contains(manual, delay) {
		t.Errorf("the manual does not say %q", delay)
	}
}

func TestManualQuotesTheUnit(t *testing.T) {
	unit := shippedUnit(t)
	manual := repositoryFile(t, "docs/operations.md")
	for _, key := range []string{"TimeoutStartSec", "TimeoutStopSec", "LimitNOFILE", "CapabilityBoundingSet", "ProtectHome"} {
		if directive := "`" + key + "=" + unit["Service."+key] + "`"; !strings.Contains(manual, directive) {
			t.Errorf("the manual lacks %s", directive)
		}
	}
	command, data, _ := strings.Cut(unit["Service.ExecStart"], " --data ")
	if data != packageData || data != "/var/lib/"+unit["Service.StateDirectory"] {
		t.Errorf("the data directory %q is not the writable one, or not the one that ctl tries", data)
	}

	_, example, _ := strings.Cut(manual, "```ini\n")
	example, _, _ = strings.Cut(example, "```")
	dropIn := parseUnit(example)
	otherData, sameCommand := strings.CutPrefix(dropIn["Service.ExecStart"], command+" --data ")
	if !sameCommand || !slices.Contains(strings.Fields(dropIn["Service.ReadWritePaths"]), otherData) {
		t.Errorf("the manual has no drop-in that runs %q on another writable directory: %v", command, dropIn)
	}
	for _, page := range []string{"docs/install.md", "docs/continuous-backup.md"} {
		if !strings.Contains(repositoryFile(t, page), "ReadWritePaths") {
			t.Errorf("%s does not mention ReadWritePaths", page)
		}
	}
}

func TestUnitOutlastsTheShutdown(t *testing.T) {
	const margin = 10 * time.Second // in docs/operations.md
	settings := server.Settings()
	i := slices.IndexFunc(settings, func(s server.Setting) bool { return s.Flag == "shutdown-timeout" })
	shutdown := must.Get(time.ParseDuration(settings[i].Default))(t)
	kill := must.Get(time.ParseDuration(shippedUnit(t)["Service.TimeoutStopSec"] + "s"))(t)
	if kill < shutdown+margin {
		t.Errorf("systemd kills the broker after %v, and its shutdown timeout is %v", kill, shutdown)
	}
}

// The Debian package does not depend on procps, so the command may need only the shell.
func TestUnitReloadsWithSIGHUP(t *testing.T) {
	command := shippedUnit(t)["Service.ExecReload"]
	if !strings.HasPrefix(command, "/bin/sh ") {
		t.Fatalf("%q needs a program that may be missing", command)
	}
	// Under nohup, a child inherits the ignored signal, unless its parent handles it.
	hangups := make(chan os.Signal, 1)
	signal.Notify(hangups, syscall.SIGHUP)
	defer signal.Stop(hangups)
	service := exec.Command("cat")
	input := must.Get(service.StdinPipe())(t)
	must.Succeed(t, service.Start())
	reload := exec.Command("/bin/sh", "-c", strings.ReplaceAll(command, "${MAINPID}", strconv.Itoa(service.Process.Pid)))
	reload.Env = []string{"PATH=" + t.TempDir()}
	output, err := reload.CombinedOutput()
	input.Close()
	service.Wait()
	if err != nil || service.ProcessState.Sys().(syscall.WaitStatus).Signal() != syscall.SIGHUP {
		t.Errorf("the service ended with %v, want SIGHUP; the reload gave %v: %s", service.ProcessState, err, output)
	}
}

// With "crashed: true", launchd restarts a program only after a signal.
func TestOtherSupervisorsRestartAfterAFailure(t *testing.T) {
	for path, policy := range map[string]string{
		"deploy/homebrew/firemq.rb":         "keep_alive successful_exit: false",
		"deploy/docker-compose.yml":         "restart: unless-stopped",
		"deploy/docker-compose.cluster.yml": "restart: unless-stopped",
	} {
		if !strings.Contains(repositoryFile(t, path), policy) {
			t.Errorf("%s lacks %q", path, policy)
		}
	}
}
