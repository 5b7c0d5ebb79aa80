package metrics

import "github.com/firemq/firemq/broker"

func writeTrash(e *exposition, t broker.TrashStats) {
	const p = "firemq_trash_"
	e.one(p+"enabled", "gauge", "1 if removed messages are kept in the trash", bit(t.Enabled))
	e.one(p+"entries", "gauge", "Entries in the trash", int64(t.Entries))
	e.one(p+"messages", "gauge", "Messages in the trash", t.Messages)
	e.one(p+"bytes", "gauge", "Estimated disk space of the trash", t.Bytes)
	e.one(p+"limit_bytes", "gauge", "Disk space that the trash may use now", t.MaxBytes)
	e.one(p+"memory_bytes", "gauge", "Estimated memory of the trash", t.Memory)
	e.family(p+"messages_removed_total", "counter", "Messages that left the trash, by cause")
	for cause, n := range t.Left {
		e.int(p+"messages_removed_total", labels("cause", broker.TrashCause(cause).String()), int64(n))
	}
}
