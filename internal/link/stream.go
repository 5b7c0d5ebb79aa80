package link

import (
	"slices"

	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/link/client"
)

const (
	streamOffset = "x-stream-offset"
	noOffset     = -1
)

// streamPosition is a shovel's progress in a source stream, which does not remember acknowledgements.
type streamPosition struct {
	known  bool
	next   int64 // the first unacknowledged offset
	length int64 // of the queue when the copy began
}

// delivered sets m.Offset if the source is a stream. The header alone proves nothing, because it
// stays on a message that was copied to a queue.
func (p *streamPosition) delivered(m *client.Message, headers, consumerArgs table.Table) {
	_, isStream := consumerArgs.Get(streamOffset)
	value, _ := headers.Get(streamOffset)
	offset, ok := value.AsInt()
	if !isStream || !ok {
		return
	}
	m.Offset = offset
	if !p.known {
		p.known, p.next = true, offset
	}
}

func (p *streamPosition) acknowledged(m *client.Message) { p.next = max(p.next, m.Offset+1) }

// resume returns consumer arguments that continue at the position.
func (p *streamPosition) resume(args table.Table) table.Table {
	if p.known {
		args = slices.Clone(args)
		args.Set(streamOffset, table.IntValue(p.next))
	}
	return args
}
