//go:build linux

package qualify

import (
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/ops"
	"github.com/firemq/firemq/internal/quota"
)

// findings returns what diagnose reports of the vhost and its objects.
func (t *tenant) findings() []ops.Finding {
	var report struct{ Findings []ops.Finding }
	t.await("diagnose responds", func() error {
		report.Findings = nil
		result := t.run("diagnose", "--json", "--patience", "0") // its status tells the worst severity
		if err := json.Unmarshal([]byte(result.Stdout), &report); err != nil {
			return fmt.Errorf("%w: %s", err, result.Stderr)
		}
		return nil
	})
	return slices.DeleteFunc(report.Findings, func(f ops.Finding) bool {
		return f.VHost != t.name && (f.Kind != "vhost" || f.Name != t.name)
	})
}

func (t *tenant) expectFinding(code string) error {
	var codes []string
	for _, f := range t.findings() {
		codes = append(codes, f.Code)
	}
	if !slices.Contains(codes, code) {
		return fmt.Errorf("the findings of %s are %v", t.name, codes)
	}
	return nil
}

// advice returns the arguments of the ctl commands that diagnose offers for an object, or with an empty
// name for all objects of the vhost.
func (t *tenant) advice(name string) (commands [][]string) {
	for _, f := range t.findings() {
		for _, fix := range f.Fixes {
			if (name == "" || f.Name == name) && len(fix.Command) > 2 && fix.Command[0] == "ctl" {
				commands = append(commands, fix.Command[1:])
			}
		}
	}
	return commands
}

// followAdvice runs what diagnose offers for a vhost that exceeds its limits. It omits the commands that
// give up messages for good, and those that stop a queue.
func (r *round) followAdvice() {
	r.releaseDisks()
	t := pick(r.campaign, r.noisy...)
	for _, command := range t.advice("") {
		r.note("  %v", command)
		switch command[0] {
		case "purge":
			t.purgeAndUndo(command)
		case "set-vhost-limit":
			if slices.Contains(command, quota.MaxBytes) {
				t.setLimit(quota.MaxBytes, t.maxBytes+1<<20)
			}
		case "close-connection":
			// The client can have reconnected by itself.
			if result := t.run(command...); result.Code != 0 && !strings.Contains(result.Stderr, "not found") {
				r.Errorf("report: the advice %v has the exit status %d: %s", command, result.Code, result.Stderr)
			}
		case "usage", "list", "unacked", "browse", "blocked-groups", "dead-letters":
			t.mustRun(command...)
		}
	}
}

var removedByPurge = regexp.MustCompile(`purged: (\d+) messages? removed`)

// purgeAndUndo purges a queue of a lane while its clients run. The lane's consumer must still get every
// message that the undo does not report as lost.
func (t *tenant) purgeAndUndo(command []string) {
	queue := command[len(command)-1]
	i := slices.IndexFunc(t.lanes, func(l *lane) bool { return strings.HasPrefix(queue+"-", l.name+"-") })
	a := &archive{tenant: t, queue: queue, sink: t.lanes[i].sink, forwards: true}
	a.sink.allowAnyOrder()
	t.restoredBytes += t.storedBytes() + t.maxBytes
	result := t.mustRun(command...)
	lost := must.Get(strconv.Atoi(removedByPurge.FindStringSubmatch(result.Stdout)[1]))(t)
	if a.undo = undoCommand(result); a.undo != nil {
		lost = a.restore()
	}
	for _, s := range t.lanes[i].sinks() {
		s.excuse(lost)
	}
}
