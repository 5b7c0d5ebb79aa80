package trash

import (
	"fmt"
	"strings"

	"github.com/firemq/firemq/broker/internal/inventory"
)

// Missing is the part of a selection that the trash no longer has.
type Missing struct {
	Messages int
	Objects  int  // deleted queues, streams, topics or vhosts whose definitions are gone
	AtLeast  bool // more can be missing
	// Unknown means that the trash knows nothing of the selected ID, so it cannot count anything.
	Unknown bool
	// Withheld counts the selected entries that stay in the trash, because the user may not read them.
	Withheld int
	// Unacked counts the messages of deleted queues that consumers still hold. They enter the trash later.
	Unacked int
	// Left counts the messages of deleted queues that are still in the trash. Consumers can have returned
	// them during the restore.
	Left int

	causes [Causes]bool
}

// MissingOf adds up the losses of rows.
func MissingOf(rows []Row) (m Missing) {
	for i := range rows {
		m.Add(&rows[i])
	}
	return m
}

// Add includes the losses of a row.
func (m *Missing) Add(r *Row) {
	m.Messages += r.Messages()
	m.AtLeast = m.AtLeast || r.AtLeast || r.Summary
	for why, n := range r.Lost {
		m.causes[why] = m.causes[why] || n > 0
	}
	if r.Definition != 0 {
		m.Objects++
		m.causes[r.Definition] = true
	}
}

// Any reports whether the restore is incomplete.
func (m *Missing) Any() bool { return m.hasLoss() || m.Unknown || m.Withheld+m.Unacked+m.Left > 0 }

func (m *Missing) hasLoss() bool { return m.Messages+m.Objects > 0 || m.AtLeast }

var explanations = [Causes]string{
	Emptied:     "the entry was erased, or its source was deleted permanently",
	TimedOut:    "the time in the trash has passed (--trash-keep)",
	QueueBound:  "the queue's drops exceeded --trash-queue-size",
	SizeBound:   "the trash exceeded --trash-size",
	LowDisk:     "free disk space was low",
	MemoryBound: "the trash reached its limit of memory, entries or deleted objects",
}

// What names the missing parts, such as "300 messages".
func (m *Missing) What() string {
	var parts []string
	switch {
	case m.Messages > 0 && m.AtLeast:
		parts = append(parts, "at least "+inventory.Messages(m.Messages))
	case m.Messages > 0:
		parts = append(parts, inventory.Messages(m.Messages))
	case m.AtLeast:
		parts = append(parts, "an unknown number of messages")
	}
	switch {
	case m.Objects == 1:
		parts = append(parts, "the definition of 1 deleted object")
	case m.Objects > 1:
		parts = append(parts, fmt.Sprintf("the definitions of %d deleted objects", m.Objects))
	}
	return strings.Join(parts, " and ")
}

// Why returns a clause with the causes.
func (m *Missing) Why() string {
	var clauses []string
	for why, applies := range m.causes {
		if applies && explanations[why] != "" {
			clauses = append(clauses, explanations[why])
		}
	}
	if clauses == nil {
		return "it has evicted entries, and has no record of the details"
	}
	return strings.Join(clauses, ", and ")
}

// String says what is missing and why.
func (m *Missing) String() string {
	var parts []string
	if m.hasLoss() {
		parts = append(parts, fmt.Sprintf("the trash has lost %s of the selection, because %s", m.What(), m.Why()))
	}
	switch {
	case m.Withheld == 1:
		parts = append(parts, "1 selected entry stays in the trash, because the user may not read it")
	case m.Withheld > 1:
		parts = append(parts, fmt.Sprintf("%d selected entries stay in the trash, because the user may not read them", m.Withheld))
	}
	if m.Unacked > 0 {
		parts = append(parts, fmt.Sprintf("consumers still hold %s of the selection. Close them, and repeat the restore", inventory.Messages(m.Unacked)))
	}
	if m.Left > 0 {
		parts = append(parts, fmt.Sprintf("the trash still has %s of the selection. Repeat the restore", inventory.Messages(m.Left)))
	}
	if m.Unknown {
		parts = append(parts, "the trash has no such entry for this source and ID. Its time may have passed; see firemq ctl trash list")
	}
	return strings.Join(parts, "; ")
}
