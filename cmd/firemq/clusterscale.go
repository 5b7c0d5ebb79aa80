package main

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/firemq/firemq/internal/cluster"
)

// newCheckScaleDown returns the command of the Helm chart's hook.
func newCheckScaleDown(t terminal) *cobra.Command {
	var secretFile, from string
	c := &cobra.Command{
		Use:    "check-scale-down NAME=HOST:PORT...",
		Short:  "Exit with 1 if the cluster has members other than the listed ones",
		Hidden: true,
		Args:   cobra.MinimumNArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			remaining, err := cluster.ParsePeers(args)
			if err != nil {
				return err
			}
			// A rollback must work while the cluster is down. A standalone broker has no size.
			if size, _ := strconv.Atoi(from); size <= len(remaining) {
				return nil
			}
			members, err := cluster.Members(c.Context(), secretFile, remaining)
			if err != nil {
				return fmt.Errorf("cannot check the members before scaling down: %w; start the pods first", err)
			}
			members = slices.DeleteFunc(members, func(name string) bool { return remaining[name] != "" })
			if len(members) > 0 {
				return fmt.Errorf("scaling down would stop members of the cluster: %s; "+
					"first run \"firemq cluster remove NAME\" for each of them", printable(strings.Join(members, ", ")))
			}
			_, err = fmt.Fprintln(t.out, "the pods that stop are not members of the cluster")
			return err
		},
	}
	c.Flags().StringVar(&secretFile, "cluster-secret-file", "", "`file` with the cluster secret")
	c.Flags().StringVar(&from, "from", "", "current `number` of pods")
	return c
}
