package mgmt

import (
	"net/url"
	"regexp"
	"strings"

	"github.com/firemq/firemq/internal/ops"
)

// dropsAdvice ends the broker's reason for stopping a transfer. It suits only ctl and the API.
const dropsAdvice = `, or add --allow-drops ("allow_drops": true)`

// RabbitMQ's validation errors have HTML entities and Erlang's notation for strings.
var (
	htmlEntities = strings.NewReplacer("&lt;", "<", "&gt;", ">", "&amp;", "&")
	erlangBinary = regexp.MustCompile(`<<(".*?")>>`)
)

// causeOf returns the cause of a reason or "", and the reason for display. Only this function
// depends on the wording, so that no client has to. The wording is fixed, because it is RabbitMQ's
// or released, and TestCauses provokes each reason.
func causeOf(reason string) (_ ops.Cause, plain string) {
	switch {
	case reason == notManagementUser:
		return ops.NoManagementAccess, reason
	case strings.HasPrefix(reason, "406 PRECONDITION_FAILED - user_id property "):
		return ops.UserIDMismatch, reason
	case strings.HasSuffix(reason, dropsAdvice):
		return ops.WouldDrop, strings.TrimSuffix(reason, dropsAdvice) + "."
	case strings.Contains(reason, "Validation failed\n"): // an import first names the object
		return ops.ValidationFailed, erlangBinary.ReplaceAllString(htmlEntities.Replace(reason), "$1")
	}
	return "", reason
}

// explain sets the headers that describe the response's reason.
func (r *request) explain(reason string) {
	cause, plain := causeOf(reason)
	if cause == "" {
		return
	}
	r.Response.Header.Set(ops.CauseHeader, string(cause))
	encoded := url.PathEscape(strings.ToValidUTF8(plain, "\ufffd"))
	if plain != reason && len(encoded) <= ops.MaxPlainReason {
		r.Response.Header.Set(ops.PlainReasonHeader, encoded)
	}
}
