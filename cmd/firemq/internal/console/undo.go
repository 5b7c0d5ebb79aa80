package console

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/firemq/firemq/internal/shell"
	"github.com/firemq/firemq/mgmt/api"
)

// UndoOf returns nil if the action has removed nothing, or the broker has no trash.
func UndoOf(header http.Header) (u *api.Undo) {
	if json.Unmarshal([]byte(header.Get(api.UndoHeader)), &u) != nil {
		return nil
	}
	return u
}

// PrintUndo writes the commands that reverse an action, or the reason why there are none. u may be nil.
// flags select the broker.
func PrintUndo(w io.Writer, u *api.Undo, flags ...string) {
	if u == nil {
		return
	}
	if !u.Possible {
		fmt.Fprintln(w, DescribeUndo(u))
		return
	}
	for _, step := range u.Steps {
		words := append([]string{"firemq", "ctl", "trash"}, restoreWords(step, flags)...)
		fmt.Fprintf(w, "undo within %s: %s\n", keep(u), shell.Join(words...))
	}
	if u.Omitted > 0 {
		fmt.Fprintf(w, "%s affected: see firemq ctl trash list\n", Count(u.Omitted, "more queue"))
	}
	for _, limit := range u.Limits {
		fmt.Fprintln(w, "note:", Printable(limit))
	}
}

// DescribeUndo says in sentences whether an action can be undone.
func DescribeUndo(u *api.Undo) string {
	verdict := "This cannot be undone."
	if u.Possible && len(u.Limits) > 0 {
		verdict = "Only a part can be undone from the trash within " + keep(u) + "."
	} else if u.Possible {
		verdict = "This can be undone from the trash within " + keep(u) + "."
	}
	return Printable(strings.Join(append([]string{verdict}, u.Limits...), " "))
}

func keep(u *api.Undo) string { return ShortDuration(float64(u.Keep) / 1000) }

func restoreWords(s api.UndoStep, brokerFlags []string) []string {
	var flags []string
	verb, name := "restore", s.Source
	if name == "" {
		verb, name = "restore-vhost", s.VHost
	} else if s.VHost != "/" {
		flags = append(flags, "--vhost", s.VHost)
	}
	if s.Held {
		flags = append(flags, "--held")
	}
	if s.Pattern {
		flags = append(flags, "--pattern")
	}
	if s.ID != 0 {
		flags = append(flags, "--id", strconv.FormatUint(s.ID, 10))
	}
	if s.LastID != 0 {
		flags = append(flags, "--last-id", strconv.FormatUint(s.LastID, 10))
	}
	for _, flag := range [][]string{{"--reason", s.Reason}, {"--since", s.Since}, {"--until", s.Until}} {
		if flag[1] != "" {
			flags = append(flags, flag...)
		}
	}
	if strings.HasPrefix(name, "-") {
		return slices.Concat([]string{verb}, flags, brokerFlags, []string{"--", name})
	}
	return slices.Concat([]string{verb, name}, flags, brokerFlags)
}

// IfTerminal returns a writer that discards its text, unless a person reads w. It keeps additions out
// of output that scripts compare.
func IfTerminal(w io.Writer) io.Writer {
	if IsTerminal(w) {
		return w
	}
	return io.Discard
}

// PrintCloseLoss reports the loss that the broker has predicted for a close of connections.
func PrintCloseLoss(w io.Writer, header http.Header) {
	if lost, _ := strconv.Atoi(header.Get(api.LostHeader)); lost > 0 {
		fmt.Fprintln(w, "warning: closing loses up to", Count(lost, "message"))
	}
}
