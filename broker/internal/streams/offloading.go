package streams

import (
	"fmt"
	"slices"

	"github.com/firemq/firemq/broker/policy"
	"github.com/firemq/firemq/frames/table"
)

// Offloading returns what the stream would ask for after changes of its arguments, which may be nil.
// They have the form of ParseArgument, and an empty value removes an argument.
func (d *Declaration) Offloading(changes map[string]string) policy.Offloading {
	args := d.Args
	if len(changes) > 0 {
		args = slices.Clone(args)
	}
	for key, value := range changes {
		changed := ParseArgument(key, value)
		args = slices.DeleteFunc(args, func(f table.Field) bool { return f.Name == changed.Name })
		if value != "" {
			args = append(args, changed)
		}
	}
	return policy.StreamOffloading(args, d.User, d.Operator)
}

// OffloadingObstacle returns why a stream that asks for offloading stays on disk, or nil.
func (s *Stream) OffloadingObstacle() error {
	settings := s.Settings()
	if !settings.Offloading(nil).Enabled {
		return nil
	}
	return policy.OffloadingObstacle(s.host.HasBucket, settings.Compacts)
}

// Ignored returns "key (reason)" for each argument and policy key that such an obstacle affects.
func (s *Stream) Ignored() (list []string) {
	obstacle, settings := s.OffloadingObstacle(), s.Settings()
	if obstacle == nil {
		return nil
	}
	for _, key := range policy.OffloadingKeys(settings.Args, settings.inherited) {
		list = append(list, fmt.Sprintf("%s (%v)", key, obstacle))
	}
	return list
}

// OffloadedEnd returns the offset after the offloaded messages, or 0 if there are none.
func (s *Stream) OffloadedEnd() uint64 {
	if stats := s.Log.Stats(); stats.FirstLocal > stats.First {
		return stats.FirstLocal
	}
	return 0
}

// LocalBytes returns the size of the stored messages that are on disk.
func (s *Stream) LocalBytes() int64 {
	stats := s.Log.Stats()
	return stats.Bytes - stats.OffloadedBytes
}
