package mgmt

import "github.com/firemq/firemq/mgmt/internal/metrics"

// Monitoring supplies metrics and the health report with the state of the parts outside the
// broker. Any field may be nil.
type Monitoring = metrics.Monitoring

// The values that Monitoring supplies.
type (
	Certificate      = metrics.Certificate
	AuthBackend      = metrics.AuthBackend
	MQTTUsage        = metrics.MQTTUsage
	MQTTOfflineQueue = metrics.MQTTOfflineQueue
)

// The values of Certificate.Use.
const (
	UseListener    = metrics.UseListener
	UseAuthBackend = metrics.UseAuthBackend
	UseShovel      = metrics.UseShovel
	UseUpstream    = metrics.UseUpstream
)
