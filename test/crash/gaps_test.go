package crash

import (
	"fmt"
	"os"
	"slices"
	"strings"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/must"
)

// oldBody is large enough for two to get a copy segment.
func oldBody(i int) string { return fmt.Sprint(i, strings.Repeat(".", 300<<10)) }

// populateGaps leaves what format 9 has added: a copy segment, and a summary that stands for an ack in
// a freed segment.
func (s *session) populateGaps() {
	s.declare("old", nil)
	s.publish("old", oldBody(0), oldBody(1), oldBody(2))
	s.send("", "bulk", amqp.Publishing{Body: make([]byte, 30<<20)})
	s.passSegment()
	s.send("", "bulk", amqp.Publishing{Body: make([]byte, 8<<20)}) // waste that makes the copy worthwhile
	s.purgeBulk()
	must.Eventually(s.t, "the copy", func() bool {
		oldest, err := os.Stat(segments(s.data)[0])
		return err == nil && oldest.Size() > 900<<10 && oldest.Size() < 1<<20
	})
	_, _, err := s.ch.Get("old", true)
	must.Succeed(s.t, err)
	before := segments(s.data)
	s.passSegment()
	s.passSegment() // the last file may have been prepared and still unused
	must.Eventually(s.t, "a gap", func() bool {
		now := segments(s.data)
		return len(now) <= 3 && now[0] == before[0] && !slices.Contains(before, now[1])
	})
}

func (s *session) passSegment() {
	s.roll()
	s.purgeBulk()
}
