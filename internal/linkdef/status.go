package linkdef

import "errors"

// This file has what running links report to the management API, which cannot import them.

// The reasons why a request to set a message aside has not changed anything.
var (
	ErrNotRefused = errors.New("no link is blocked by a message with this ID; check the ID in the link's status")
	ErrBusy       = errors.New("the link is waiting for a response from one of its endpoints; try again")
)

// ConsentError reports that setting a message aside would or could discard it.
type ConsentError struct{ Reason string }

func (e *ConsentError) Error() string { return e.Reason }

// BlockedLink has what decides whether a user may set aside the message that blocks a link.
type BlockedLink struct {
	VHost                    string // "" for a static shovel
	SourceVHost, SourceQueue string // "" unless the source is on the link's own broker
}

// MissingUpstream is a policy that federates something from an upstream that is not defined.
type MissingUpstream struct {
	VHost, Policy string
	Key, Value    string // the policy's federation key
	Upstream      string // the missing member of an upstream set; "": Value selects nothing
}

// CertificateFile is a client certificate that a link reads each time it connects.
type CertificateFile struct {
	Component, VHost, Name string // of the shovel or upstream
	File                   string
}
