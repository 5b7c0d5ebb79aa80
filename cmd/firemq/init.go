package main

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/firemq/firemq/internal/shell"
	"github.com/firemq/firemq/server"
	"github.com/spf13/cobra"
)

func newInit(t terminal) *cobra.Command {
	return &cobra.Command{
		Use:   "init [FILE]",
		Short: "Create a configuration file with every setting and its default",
		Long: `Init creates a configuration file, by default ` + server.DefaultFile + ` in the working directory. The file lists
every setting with its default and description. Init never overwrites a file.`,
		Args: argsBetween(0, 1),
		RunE: func(_ *cobra.Command, args []string) error {
			name := server.DefaultFile
			if len(args) > 0 {
				name = args[0]
			}
			if err := writeNew(name, server.DefaultText()); err != nil {
				return err
			}
			start := "firemq"
			if filepath.Clean(name) != server.DefaultFile {
				start = shell.Join("firemq", "--config", name)
			}
			_, err := fmt.Fprintf(t.out, "Created %s. Edit it, then start the broker with %s\n", printable(name), start)
			return err
		},
	}
}

// writeNew makes a file that only its owner reads, since passwords go into it. There is either the whole
// file afterwards or none.
func writeNew(name, text string) error {
	f, err := os.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if errors.Is(err, fs.ErrExist) {
		return fmt.Errorf("%s already exists: choose another name or remove the file", name)
	}
	if err != nil {
		return fmt.Errorf("write the configuration file: %w", err)
	}
	_, err = f.WriteString(text)
	if e := f.Close(); err == nil {
		err = e
	}
	if err != nil {
		os.Remove(name)
		return fmt.Errorf("write the configuration file: %w", err)
	}
	return nil
}
