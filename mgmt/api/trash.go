package api

// UndoHeader holds an Undo, as JSON, in the response to an action that has removed something.
const UndoHeader = "FireMQ-Undo"

// Undo says how far the trash can reverse an action.
type Undo struct {
	Possible bool     `json:"possible"` // at least in part
	Limits   []string `json:"limits"`   // sentences that say what is not kept, or must be done first
	Keep     int64    `json:"keep"`     // ms; 0 if the trash is off

	// A preview has no steps. Omitted counts those that did not fit into the header.
	Steps   []UndoStep `json:"steps,omitempty"`
	Omitted int        `json:"steps_omitted,omitempty"`
}

// UndoStep is one restore. The fields after VHost are the body of its request.
type UndoStep struct {
	VHost  string `json:"vhost"`
	Source string `json:"source,omitempty"` // empty for the vhost itself
	Held   bool   `json:"held,omitempty"`
	ID     uint64 `json:"id,omitempty"`
	Reason string `json:"removal_reason,omitempty"`
	Since  string `json:"since,omitempty"`
	Until  string `json:"until,omitempty"`

	Pattern bool   `json:"pattern,omitempty"` // Source is a regular expression
	LastID  uint64 `json:"last_id,omitempty"` // with Pattern, the last of the entries from ID on
}

// Removal says how a message has reached the trash.
type Removal struct {
	ID     uint64 `json:"id"`
	Reason string `json:"reason"`
	At     int64  `json:"at"` // Unix ms
}

// Restored lists the deleted objects that a restore has brought back.
type Restored struct {
	Objects []Object `json:"objects"`
	Notes   []string `json:"notes"` // sentences
}

// Missing is the part of a restore's selection that has not returned.
type Missing struct {
	Messages int    `json:"messages"`
	Objects  int    `json:"objects"`  // deleted queues, streams, topics or vhosts whose definitions are gone
	AtLeast  bool   `json:"at_least"` // more can be missing, or nothing is known of the selected ID
	Withheld int    `json:"withheld"` // entries that the user may not read
	Reason   string `json:"reason"`   // says what is missing and why
}
