package fmq1

import (
	wire "github.com/firemq/firemq/frames/fmq1"
	"github.com/firemq/firemq/frames/table"
)

// streamArguments adds the stream fields of a subscribe to its arguments, or reports the error.
func (s *Session) streamArguments(m *wire.Subscribe, args *table.Table) (ok bool) {
	if m.Name != "" {
		args.Set("x-stream-consumer-name", table.StringValue(m.Name))
	}
	if len(m.Offset) > 0 {
		v, err := m.Offset.Value()
		if err != nil {
			s.fail(m.RID, malformed(err))
			return false
		}
		args.Set("x-stream-offset", v)
	}
	return true
}

func (s *Session) commitOffset(f wire.Frame) {
	var m wire.CommitOffset
	if s.decode(f, &m) && s.names(m.RID, m.Queue) && !s.failed(m.RID, s.conn.StoreOffset(m.Queue, m.Name, m.Offset)) {
		s.answer(wire.OK{RID: m.RID})
	}
}
