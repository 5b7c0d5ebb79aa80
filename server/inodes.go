package server

import "math"

// Free inodes raise the disk alarm like free bytes. Streams stop creating files at 64, and a cluster
// at 24, so that the journal, the definitions and the Raft log can still record a deletion.
const (
	inodeAlarmLimit = 128
	inodeAlarmClear = 160

	unlimitedInodes = math.MaxInt64
)

// ownInodes returns the free inodes of the data directory's file system.
func (s *Server) ownInodes() int64 {
	if read := s.alarms.probe.freeInodes; read != nil {
		return read(s.opt.Data)
	}
	return unlimitedInodes
}

// reportedInodes is ownInodes for monitoring, where nil stands for no limit.
func (s *Server) reportedInodes() *int64 {
	if free := s.ownInodes(); free != unlimitedInodes {
		return &free
	}
	return nil
}

// freeInodes implements broker.Options.FreeInodes. The broker calls it before it creates a segment,
// so the alarm need not wait for its next sample, by which a stream can have taken all inodes.
func (s *Server) freeInodes() int64 {
	free := s.ownInodes()
	if s.member != nil {
		free = min(free, s.member.ProjectedInodes())
	}
	if free < inodeAlarmLimit {
		s.alarms.poke()
	}
	return free
}

// lacksInodes reports whether free inodes raise the alarm, or keep it raised.
func lacksInodes(free int64, raised bool) bool {
	return free < inodeAlarmLimit || raised && free < inodeAlarmClear
}
