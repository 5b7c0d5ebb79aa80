package ctl

import (
	"fmt"
	"regexp"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/firemq/firemq/internal/apiclient"
	"github.com/firemq/firemq/internal/ops"
	"github.com/firemq/firemq/internal/shell"
	"github.com/firemq/firemq/mgmt/api"
)

func (x *ctl) diagnoseVerbs() []*cobra.Command {
	var patience time.Duration
	diagnose := x.verb("diagnose", "Report problems with their causes and fixes", func([]string) error {
		if x.c.Flags().Changed("vhost") {
			fmt.Fprintln(x.t.err, "warning: diagnose ignores --vhost, and reports on all vhosts that you may see")
		}
		p, err := x.call(ops.GetHealthReport.With(ops.ReportQuery{Patience: ops.SetAs[uint](int(patience.Seconds()))}))
		if err != nil {
			return err
		}
		if x.asJSON {
			return x.raw(p)
		}
		var r api.Report
		if err := apiclient.Decode(p, &r); err != nil {
			return err
		}
		return x.diagnosis(&r)
	})
	diagnose.Flags().Var(newSeconds(&patience, time.Minute), "patience", "minimum duration of a condition before it is reported")
	return []*cobra.Command{diagnose}
}

// onlineCommand matches the start of a command in a fix that connects to a broker.
var onlineCommand = regexp.MustCompile(`("|&& )firemq (ctl|cluster status|cluster remove)`)

// withBrokerFlags returns a finding's fix, whose commands the broker writes without knowing how it was
// reached. Without the flags they would act on the default broker, which can have the same names.
func withBrokerFlags(f *api.Finding, flags []string) string {
	if len(flags) == 0 || !onlineCommand.MatchString(f.Action) {
		return f.Action
	}
	quoted := shell.Join(flags...)
	// A name that looks like a command must not change, and a trailing newline needs a prefix.
	if onlineCommand.MatchString(f.Name+" "+f.VHost) || !strings.HasPrefix(quoted, "--") {
		return f.Action + " Add the flags that select this broker to each command."
	}
	return onlineCommand.ReplaceAllStringFunc(f.Action, func(start string) string { return start + " " + quoted })
}

// maxAlike is how many findings with the same code and vhost the text shows.
const maxAlike = 5

func (x *ctl) diagnosis(r *api.Report) error {
	if len(r.Findings) == 0 {
		return x.say("no problems found")
	}
	type group struct{ code, vhost string }
	total, seen := map[group]int{}, map[group]int{}
	for _, f := range r.Findings {
		total[group{f.Code, f.VHost}]++
	}
	for i, f := range r.Findings {
		g := group{f.Code, f.VHost}
		if f.VHost != "" && f.Severity != api.Critical {
			seen[g]++
		}
		if seen[g] > maxAlike {
			continue
		}
		if i > 0 {
			fmt.Fprintln(x.t.out)
		}
		object := f.Kind + " " + f.Name
		if f.VHost != "" && f.Kind != "connection" {
			object += " in vhost " + f.VHost
		}
		fmt.Fprintf(x.t.out, "%s  %s: %s\n", strings.ToUpper(f.Severity), printable(object), printable(f.Summary))
		fmt.Fprintf(x.t.out, "  cause: %s\n", printable(f.Cause))
		if _, err := fmt.Fprintf(x.t.out, "  fix:   %s\n", printable(withBrokerFlags(&f, x.brokerFlags()))); err != nil {
			return err
		}
		if seen[g] == maxAlike && total[g] > maxAlike {
			fmt.Fprintf(x.t.out, "  also:  %d more like this in vhost %s; --json lists them\n", total[g]-maxAlike, printable(f.VHost))
		}
	}
	if r.LeftOut > 0 {
		return x.say("\nand %d more", r.LeftOut)
	}
	return nil
}
