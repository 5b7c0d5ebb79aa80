package main

import (
	"errors"
	"fmt"
	"log/slog"

	"github.com/spf13/cobra"

	"github.com/firemq/firemq/broker/datadir"
	"github.com/firemq/firemq/internal/cluster"
	"github.com/firemq/firemq/internal/shell"
	"github.com/firemq/firemq/internal/vfs"
)

// onDataDirectory makes c run on the directory that --data names. There is no default, because
// these commands change the directory's format.
func onDataDirectory(c *cobra.Command, run func(dir string) error) *cobra.Command {
	data := c.Flags().Lookup("data")
	data.Usage, data.DefValue = "data `directory` of a stopped node", ""
	c.Args = noArgs
	c.RunE = func(c *cobra.Command, _ []string) error {
		if !data.Changed || data.Value.String() == "" {
			return usagef("--data is required: see %s --help", c.CommandPath())
		}
		return run(data.Value.String())
	}
	return c
}

func newClusterInit(t terminal) *cobra.Command {
	c := &cobra.Command{
		Use:   "init",
		Short: "Convert a standalone data directory into the first node of a cluster",
		Long: `Init converts the data directory of a stopped standalone broker and keeps all its data. Back up the
directory first, and run init as the user that runs the broker. A new, empty cluster needs no init.

Init accepts the broker's flags but does not store them. They take effect when you pass them to the
first start.`,
		Example: "  firemq cluster init --data /var/lib/firemq",
	}
	addHiddenSettings(c.Flags())
	return onDataDirectory(c, func(dir string) error {
		if err := cluster.Init(dir); err != nil {
			return err
		}
		fmt.Fprintf(t.out, `%s is now the first node of a new cluster.
Start it with --node-name, --cluster-listen, --cluster-peers and --cluster-secret-file.
Start the other nodes with empty data directories. Clients wait until they have joined.
`, printable(dir))
		for _, kept := range cluster.Kept(dir) {
			fmt.Fprintf(t.err, "note: %s has the files that cluster recover kept. They may hold the only copy of some messages.\n", printable(kept))
		}
		if c.Flags().NFlag() > 1 {
			fmt.Fprintln(t.err, "note: init used only --data. Pass the other flags again: the first start applies them.")
		}
		return nil
	})
}

func newClusterRecover(t terminal) *cobra.Command {
	c := &cobra.Command{
		Use:   "recover",
		Short: "Convert a surviving node into a standalone broker; may lose confirmed messages",
		Long: `Recover converts the data directory of a stopped cluster node into a standalone directory. Use it
only if a majority of the nodes is permanently lost. Messages that were confirmed without this node
are missing afterwards. It also serves a cluster of one or two nodes that a damaged Raft log has
stopped. After damage, it uses every intact record and keeps the node's files in the subdirectory raft.

Streams continue at much higher offsets, so that running consumers skip no new message.

Stop all nodes and back up the directory first. Run recover as the user that runs the broker.`,
		Example: "  firemq cluster recover --data /var/lib/firemq",
	}
	c.Flags().String("data", "", "")
	var offsets offsetChoice
	offsets.addFlag(t, c)
	return onDataDirectory(c, func(dir string) error {
		warnings, err := cluster.Recover(dir)
		for _, w := range warnings {
			fmt.Fprintln(t.err, "warning:", printable(w))
		}
		if err != nil {
			return err
		}
		if len(warnings) > 0 {
			recovered := &datadir.Dir{FS: vfs.OS{}, Path: dir}
			recovered.RecordRecovery(warnings, slog.New(slog.NewTextHandler(t.err, nil)))
			fmt.Fprintf(t.err, "note: \"%s\" counts the messages of each queue. "+
				"The broker reports this damage until you run \"firemq ctl acknowledge-losses\".\n", shell.Join("firemq", "doctor", "--data", dir))
		}
		if err := offsets.apply(dir); err != nil {
			return err
		}
		fmt.Fprintln(t.err, "warning: confirmed messages may be missing, and acknowledged messages may be delivered again")
		_, err = fmt.Fprintf(t.out, `%s is now a standalone data directory.
Start it without cluster flags, or run "firemq cluster init" to form a new cluster.
Never start the other nodes with their old data directories.
`, printable(dir))
		return err
	})
}

// checkMember is doctor for the data directory of a cluster node.
func checkMember(t terminal, dir string) error {
	found, err := cluster.Check(dir)
	if err != nil {
		return err
	}
	fmt.Fprintf(t.out, "%s: cluster node; checked the Raft log and %s\n", printable(dir), count(found.Files, "file"))
	for _, note := range found.Notes {
		fmt.Fprintln(t.out, "Note:", printable(note))
	}
	for _, p := range found.Problems {
		fmt.Fprintln(t.out, "DAMAGE", printable(p))
	}
	if len(found.Problems) > 0 {
		return errors.New("the node's data is damaged: start it to copy the damaged parts from its peers. " +
			"If it cannot start, keep this directory. With a healthy majority of other nodes, give the node an empty data directory. " +
			"Otherwise, as in a cluster of one or two, restore a backup or run firemq cluster recover")
	}
	_, err = fmt.Fprintln(t.out, "No damage.")
	return err
}
