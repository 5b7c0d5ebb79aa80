package metrics

import (
	"github.com/firemq/firemq/broker"
	wire "github.com/firemq/firemq/internal/frames/stream"
)

// streamErrors are the response codes that RabbitMQ counts, with its names for them.
var streamErrors = []struct {
	code       wire.Code
	name, help string
}{
	{wire.NoStream, "stream_does_not_exist", "an unknown stream"},
	{wire.SubscriptionExists, "subscription_id_already_exists", "a duplicate subscription ID"},
	{wire.NoSubscription, "subscription_id_does_not_exist", "an unknown subscription ID"},
	{wire.StreamExists, "stream_already_exists", "a stream that already exists"},
	{wire.StreamUnavailable, "stream_not_available", "a stream that became unavailable"},
	{wire.UnsupportedMechanism, "sasl_mechanism_not_supported", "an unsupported SASL mechanism"},
	{wire.AuthenticationFailure, "authentication_failure", "a refused login"},
	{wire.SASLError, "sasl_error", "an invalid SASL response"},
	{wire.SASLChallenge, "sasl_challenge", "a SASL challenge"},
	{wire.LoopbackOnly, "sasl_authentication_failure_loopback", "a remote login of a loopback user"},
	{wire.VHostAccessFailure, "vhost_access_failure", "a refused vhost"},
	{wire.UnknownFrame, "unknown_frame", "an unexpected or malformed frame"},
	{wire.FrameTooLarge, "frame_too_large", "an oversized frame"},
	{wire.InternalError, "internal_error", "a failure of the broker"},
	{wire.AccessRefused, "access_refused", "a missing permission"},
	{wire.PreconditionFailed, "precondition_failed", "a failed precondition"},
	{wire.NoPublisher, "publisher_does_not_exist", "an unknown publisher ID"},
}

func writeStreamErrors(e *exposition, c *broker.Counters) {
	protocol := labels("protocol", "stream")
	for _, f := range streamErrors {
		name := "rabbitmq_global_stream_error_" + f.name + "_total"
		e.family(name, "counter", "Total number of stream protocol errors caused by "+f.help)
		e.int(name, protocol, int64(c.StreamErrors[f.code].Load()))
	}
}
