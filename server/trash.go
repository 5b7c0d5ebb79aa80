package server

import (
	"cmp"
	"errors"
	"strings"
	"time"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/broker/datadir"
	"github.com/firemq/firemq/internal/bytesize"
	"github.com/firemq/firemq/internal/private"
	"github.com/firemq/firemq/internal/vfs"
)

// TrashOptions configure the trash, which keeps removed messages and deleted objects.
type TrashOptions struct {
	// Keep is how long the trash keeps them. A positive value turns the trash on, and a negative one
	// turns it off. 0 means 24 hours, except in a directory of an earlier release that has never had it on.
	Keep time.Duration
	// Bytes limits its disk space. If it is 0, Percent is the limit as a share of the disk; 0: 10.
	Bytes   int64
	Percent int
	// QueueBytes limits a queue's rejected messages, and its expired ones. Those that a length
	// limit drops get a quarter. 0: 64 MiB.
	QueueBytes int64

	inherit bool // with a Keep of 0, a new directory gets no trash either
}

var trashSettings = []Setting{
	{
		Flag: "trash-keep", Section: "trash", Key: "keep", Default: "auto", Arg: "duration", kind: duration,
		Help:  "how long removed messages and deleted queues can be restored; 0 turns the trash off; auto is 24h, but off in data of an earlier release; inherit is also off in new data",
		apply: func(c *Config, s string) error { return c.Options.Trash.parseKeep(s) },
	},
	{
		Flag: "trash-size", Section: "trash", Key: "size", Default: "10%", Arg: "size", kind: size,
		Help:  "maximum disk space of the trash: a size, or a percentage of the disk",
		apply: func(c *Config, s string) error { return c.Options.Trash.parseSize(s) },
	},
	{
		Flag: "trash-queue-size", Section: "trash", Key: "queue_size", Default: "64MiB", Arg: "size", kind: size,
		Help:  "maximum disk space of one queue's rejected messages in the trash, and of its expired ones; drops at a length limit get a quarter",
		apply: field(func(c *Config) *int64 { return &c.Options.Trash.QueueBytes }, parseTrashBytes),
	},
}

func (o *TrashOptions) parseKeep(s string) (err error) {
	o.inherit = s == "inherit"
	o.Keep, err = parseTrashKeep(s)
	return err
}

func parseTrashKeep(s string) (time.Duration, error) {
	if s == "auto" || s == "inherit" {
		return 0, nil
	}
	if d, err := parseDuration(s); err == nil && d == 0 {
		return -1, nil
	}
	return durationWithin(time.Second, 10*365*24*time.Hour)(s)
}

func parseTrashBytes(s string) (int64, error) {
	bytes, err := bytesize.Parse(s)
	switch {
	case err != nil:
	case bytes == 0:
		err = errors.New("must be more than 0; --trash-keep 0 turns the trash off")
	case bytes < 1<<10: // the record of a message takes a large part of that
		err = errors.New("must be at least 1KiB; add a unit, as in 10GB")
	}
	return bytes, err
}

func (o *TrashOptions) parseSize(s string) (err error) {
	var limit MemoryLimit
	if strings.HasSuffix(s, "%") {
		limit, err = parseMemory(s)
	} else {
		limit.Bytes, err = parseTrashBytes(s)
	}
	o.Bytes, o.Percent = limit.Bytes, limit.Percent
	return err
}

// configureTrash prepares a directory and its broker's options.
func (s *Server) configureTrash(dir *datadir.Dir, o *broker.Options) {
	switch keep := s.opt.Trash.Keep; {
	case keep > 0:
		dir.Trash = datadir.TrashOn
	case keep == 0 && s.opt.Trash.inherit:
		private.Of(dir).InheritTrash()
	case keep == 0:
		dir.Trash = datadir.TrashIfNew
	}
	o.Trash = broker.TrashOptions{Keep: max(s.opt.Trash.Keep, 0), QueueBytes: s.opt.Trash.QueueBytes, Limits: s.trashLimits}
}

// trashLimits implements broker.TrashOptions.Limits.
func (s *Server) trashLimits() (bytes, memory, margin int64) {
	bytes = s.opt.Trash.Bytes
	if bytes == 0 {
		disk, err := vfs.OS{}.DiskSize(s.opt.Data)
		if err != nil {
			disk = unknownSpace
		}
		bytes = disk / 100 * int64(cmp.Or(s.opt.Trash.Percent, 10))
	}
	margin = s.alarms.marginOfPeers()
	if s.freeInodes() < 4*inodeAlarmLimit { // a deleted stream keeps its files
		margin = 0
	}
	return bytes, trashMemory(s.Resources()), margin
}

// trashMemory returns a share of the memory limit. Close to the alarm, the share is too small to
// cause or prolong it.
func trashMemory(r Resources) int64 {
	const usualShare, smallShare, least = 16, 256, 1 << 20
	switch limit := r.MemoryLimit; {
	case limit <= 0:
		return cmp.Or(r.MemoryTotal, 1<<30) / usualShare
	case r.MemoryAlarm || r.Memory > limit-limit/usualShare:
		return max(limit/smallShare, least)
	default:
		return limit / usualShare
	}
}
