package base

import "fmt"

// Kind classifies an Error. Each protocol has one table from Kind to its own codes.
type Kind uint8

const (
	NotFound           Kind = iota + 1 // no such queue, exchange or vhost object
	AccessRefused                      // permission, reserved name, internal exchange
	ResourceLocked                     // another connection's exclusive queue
	ExclusiveUse                       // a consumer conflicts with an exclusive or single active one
	PreconditionFailed                 // inequivalent, in use, not empty, unknown tag, bad argument
	NotAllowed                         // vhost missing or refused, consumer tag reuse, limits
	NotImplemented                     // a feature the broker does not have
	ResourceError                      // a full queue refused a publish, or a resource is exhausted
	ConnectionForced                   // shutdown, closed by an administrator
	InternalError                      // a bug; logged with its cause
	LoginRefused                       // bad credentials, or a remote loopback user
	LoginLimited                       // too many failed logins; see broker.LoginPause
)

// Error is a client error or a refused operation. Text is the part of RabbitMQ's text after "NAME -
// ". Operations return *Error, and never a nil *Error inside an error.
type Error struct {
	Kind Kind
	Text string
	// Cause has details for the log, or is empty.
	Cause string

	// FullQueue is the name of the queue that refused a publish because of its limits, or "".
	FullQueue string
	// Partial says that other queues have accepted the refused publish.
	Partial bool

	permission bool
	undecided  bool // the backend that decides the permission has failed
	acl        bool
}

// IsPermission reports whether the user lacks a permission, as opposed to using a reserved name.
func (e *Error) IsPermission() bool { return e.permission }

// IsDenial is IsPermission, except that the failure of a backend does not count.
func (e *Error) IsDenial() bool { return e.permission && !e.undecided }

// IsACL reports whether a Kafka ACL denies the operation.
func (e *Error) IsACL() bool { return e.acl }

func (e *Error) Error() string { return e.Text }

// Errorf returns an error whose text a client may see.
func Errorf(k Kind, format string, args ...any) *Error {
	return &Error{Kind: k, Text: fmt.Sprintf(format, args...)}
}

// MissingPermission returns AccessRefused. undecided means that the backend which decides has
// failed.
func MissingPermission(text string, undecided bool) *Error {
	return &Error{Kind: AccessRefused, Text: text, permission: true, undecided: undecided}
}

// DeniedByACL is MissingPermission for a Deny.
func DeniedByACL(format string, args ...any) *Error {
	return &Error{Kind: AccessRefused, Text: fmt.Sprintf(format, args...), permission: true, acl: true}
}

// DefaultExchange is the name of the exchange "" in permissions and error texts.
const DefaultExchange = "amq.default"

// QueueName describes a queue as RabbitMQ's error texts do.
func QueueName(q, vhost string) string { return fmt.Sprintf("queue '%s' in vhost '%s'", q, vhost) }

// ExchangeName is QueueName for an exchange.
func ExchangeName(x, vhost string) string {
	if x == "" {
		x = DefaultExchange
	}
	return fmt.Sprintf("exchange '%s' in vhost '%s'", x, vhost)
}
