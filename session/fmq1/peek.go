package fmq1

import (
	"github.com/firemq/firemq/broker"
	wire "github.com/firemq/firemq/frames/fmq1"
)

// peek responds with one message, or with a page and its closing ok if the request has a count.
func (s *Session) peek(m wire.Get) {
	s.get = getting{rid: m.RID}
	args := broker.PeekArgs{Source: m.Peek, State: m.State, Cursor: m.Cursor, Count: int(min(m.Count, 1<<16))}
	page, e := s.ch.PeekPage(&args, func(d *broker.Delivery, ready int, next string) bool {
		s.get.cursor = append(s.get.cursor[:0], next...)
		s.stageGet(d, ready)
		if s.get.tooLarge != 0 {
			return false
		}
		m.Cursor = next
		return true
	})
	if page.Sent > 0 {
		s.peer.Replied()
	}
	switch {
	case s.failed(m.RID, e):
	case s.ch.RetryGet():
		if page.Sent > 0 { // the awaited message ends the page, which bounds its size
			m.Count = 1
		}
		s.peer.Later(func() {
			if s.state == open {
				s.peek(m)
			}
		})
	case page.Sent == 0 && s.get.tooLarge != 0:
		s.fail(m.RID, misfit(s.get.tooLarge, s.maxDelivery))
	case m.Count > 0:
		s.reply(wire.OK{RID: m.RID, Empty: !page.More, Others: page.Others})
	case page.Sent == 0:
		s.reply(wire.OK{RID: m.RID, Empty: true})
	}
}
