package server

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/firemq/firemq/server/internal/rabbitconf"
)

// imageData returns the directory that earlier releases of the replacement image used, or "" outside it.
func (from *Sources) imageData() string {
	home := from.getenv(rabbitconf.HomeVariable)
	if home == "" {
		return ""
	}
	return filepath.Join(home, rabbitconf.Subdirectory)
}

// keepEarlierData selects the directory that an earlier release used with the same configuration,
// if that has data. Those releases did not apply RabbitMQ's storage variables, and their image set
// FIREMQ_DATA, which overrode the settings file.
func (c *Config) keepEarlierData(from *Sources) error {
	i := c.at("data")
	v, earlier := &c.values[i], from.imageData()
	switch {
	case c.values[c.at("ephemeral")].text == "true" || v.source > byFile:
		return nil
	case earlier == "" && v.source == byRabbitMQ:
		earlier = table[i].Default
	}
	// A deployment that was written for such a release may mount a new volume exactly there.
	inUse := holdsData(earlier) || isMountPoint(earlier) && !holdsData(v.text)
	if !inUse || sameDirectory(earlier, v.text) {
		return nil
	}
	if holdsData(v.text) {
		return fmt.Errorf("cannot choose a data directory, because two hold data: %s is the default of earlier releases, "+
			"and %s is the configured one (%s); name one in FIREMQ_DATA, or move the other away", earlier, v.text, cmp.Or(v.name, c.place(i)))
	}
	c.Warnings = append(c.Warnings, fmt.Sprintf("the data directory is %s, as in earlier releases; "+
		"to use %s, stop the broker and move the files there", earlier, v.text))
	*v = given{text: earlier, source: byRabbitMQ, name: "the directory of earlier releases"}
	return nil
}

// holdsData ignores what a failed start or a new file system leaves. A directory that cannot be
// read may hold data.
func holdsData(dir string) bool {
	if info, err := os.Stat(dir); err != nil || !info.IsDir() {
		return false
	}
	entries, err := os.ReadDir(dir)
	return err != nil || slices.ContainsFunc(entries, func(e os.DirEntry) bool {
		return e.Name() != lockFile && e.Name() != "lost+found"
	})
}

func sameDirectory(a, b string) bool {
	infoA, errA := os.Stat(a)
	infoB, errB := os.Stat(b)
	return errA == nil && errB == nil && os.SameFile(infoA, infoB)
}
