package ops

// These headers explain the field "reason" of an error or of a transfer's result. A released Code
// never changes, and an error's body must equal RabbitMQ's, so neither can carry the explanation.
const (
	// CauseHeader has a Cause, if one applies.
	CauseHeader = "FireMQ-Cause"
	// PlainReasonHeader has the reason for display, percent-encoded. It is absent if that equals
	// the field, or exceeds MaxPlainReason.
	PlainReasonHeader = "FireMQ-Plain-Reason"
)

// MaxPlainReason is in encoded bytes. Proxies accept as little as 4 KiB for all headers.
const MaxPlainReason = 1 << 10

// Cause tells apart the reasons that share a Code, and never changes.
type Cause string

const (
	NoManagementAccess Cause = "no_management_access"
	UserIDMismatch     Cause = "user_id_mismatch"
	ValidationFailed   Cause = "validation_failed"
	WouldDrop          Cause = "would_drop"
)

// Causes documents all causes.
var Causes = []struct {
	Cause   Cause
	Meaning string
}{
	{NoManagementAccess, "The user has no tag that allows this API, or has the tag kafka-only."},
	{UserIDMismatch, "The message's user_id is not the name of the user."},
	{ValidationFailed, "A policy, a parameter or a limit is invalid."},
	{WouldDrop, "A destination would drop messages, and the request does not allow drops."},
}
