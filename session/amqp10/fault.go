package amqp10

import (
	"fmt"
	"log/slog"
	"strings"

	"github.com/firemq/firemq/broker"
	wire "github.com/firemq/firemq/internal/frames/amqp10"
)

// Error conditions.
const (
	internalError         wire.Symbol = "amqp:internal-error"
	notFound              wire.Symbol = "amqp:not-found"
	unauthorizedAccess    wire.Symbol = "amqp:unauthorized-access"
	decodeError           wire.Symbol = "amqp:decode-error"
	resourceLimitExceeded wire.Symbol = "amqp:resource-limit-exceeded"
	notAllowed            wire.Symbol = "amqp:not-allowed"
	invalidField          wire.Symbol = "amqp:invalid-field"
	notImplemented        wire.Symbol = "amqp:not-implemented"
	resourceLocked        wire.Symbol = "amqp:resource-locked"
	preconditionFailed    wire.Symbol = "amqp:precondition-failed"
	resourceDeleted       wire.Symbol = "amqp:resource-deleted"
	illegalState          wire.Symbol = "amqp:illegal-state"
	frameSizeTooSmall     wire.Symbol = "amqp:frame-size-too-small"
	connectionForced      wire.Symbol = "amqp:connection:forced"
	framingError          wire.Symbol = "amqp:connection:framing-error"
	handleInUse           wire.Symbol = "amqp:session:handle-in-use"
	unattachedHandle      wire.Symbol = "amqp:session:unattached-handle"
	messageSizeExceeded   wire.Symbol = "amqp:link:message-size-exceeded"
)

var conditions = map[broker.Kind]wire.Symbol{
	broker.NotFound: notFound, broker.AccessRefused: unauthorizedAccess,
	broker.ResourceLocked: resourceLocked, broker.ExclusiveUse: resourceLocked,
	broker.PreconditionFailed: preconditionFailed, broker.NotAllowed: notAllowed,
	broker.NotImplemented: notImplemented, broker.ResourceError: resourceLimitExceeded,
	broker.ConnectionForced: connectionForced, broker.InternalError: internalError,
	broker.LoginRefused: unauthorizedAccess, broker.LoginLimited: unauthorizedAccess,
}

// fault is an AMQP 1.0 error. Its receiver decides whether it ends a link, a session or the connection.
type fault struct {
	condition   wire.Symbol
	description string
}

// maxDescription keeps a frame with an error within the smallest maximum frame size.
const maxDescription = 400

func faultf(condition wire.Symbol, format string, args ...any) *fault {
	text := fmt.Sprintf(format, args...)
	return &fault{condition, strings.ToValidUTF8(text[:min(len(text), maxDescription)], "?")}
}

// refusal converts a broker error, which may be nil.
func refusal(e *broker.Error) *fault {
	if e == nil {
		return nil
	}
	return faultf(conditions[e.Kind], "%s", e.Text)
}

func malformed(performative string) *fault {
	return faultf(decodeError, "%s lacks a mandatory field or has a field of the wrong type", performative)
}

var (
	noTransactions = faultf(notImplemented, "transactions are not supported over AMQP 1.0")
	noResumption   = faultf(notImplemented, "link resumption is not supported; attach without unsettled deliveries")
)

func (e *fault) value() wire.Described {
	return wire.Composite(wire.DescError, e.condition, e.description)
}

// mustSettle checks the result of a settlement. The broker refuses only unknown tags, and sessions
// pass it only tags that they have recorded as unsettled.
func mustSettle(e *broker.Error) {
	if e != nil {
		panic("BUG: amqp10: " + e.Text)
	}
}

func (c *connection) logFault(msg string, e *fault, args ...any) {
	c.d.Log(slog.LevelWarn, msg, append(args, "condition", string(e.condition), "reason", e.description)...)
}
