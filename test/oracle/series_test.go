package oracle

import (
	"path/filepath"
	"regexp"
	"strings"

	"github.com/firemq/firemq/broker/policy"
	"github.com/firemq/firemq/test/internal/brokertest"
)

// series is that of the installed RabbitMQ. FireMQ runs with it as --rabbitmq-compatibility.
var series = policy.SeriesOf(brokertest.RabbitMQVersion())

// seriesFile returns the path of a file in testdata for the series. The files of RabbitMQ 4.3 hold only
// what is different from 4.2: their scripts and differences replace those with the same name.
func seriesFile(name string) string {
	if series == policy.RabbitMQ42 {
		return filepath.Join("testdata", name)
	}
	return filepath.Join("testdata", series.String(), name)
}

// seriesSettings keeps the features that FireMQ has, and that RabbitMQ 4.3 denies by default.
func seriesSettings() string {
	if series == policy.RabbitMQ42 {
		return ""
	}
	return "{permit_deprecated_features, #{global_qos => true, queue_master_locator => true, transient_nonexcl_queues => true}},"
}

// failedDeadLetter names the one script that records this difference: RabbitMQ 4.3 marks a dead letter as
// redelivered if it has failed in an earlier queue.
const failedDeadLetter = "dead letter: the failures in its first queue"

// withoutInheritedFailure keeps that difference from hiding others in all scripts with dead letters.
func (sc *script) withoutInheritedFailure(delivery string) string {
	if series == policy.RabbitMQ42 || sc.name == failedDeadLetter || !strings.Contains(delivery, "x-death=") {
		return delivery
	}
	return strings.Replace(delivery, " redelivered", "", 1)
}

var failureCounts = regexp.MustCompile(`x-(acquired|delivery)-count=l\d+ `)

// removeInheritedCounts handles the same difference in a quorum queue, which also shows the failures in
// headers. It takes RabbitMQ's transcript of a script that requeues no dead letter.
func removeInheritedCounts(transcript []string) {
	for i, line := range transcript {
		if series != policy.RabbitMQ42 && strings.Contains(line, "x-death=") {
			transcript[i] = failureCounts.ReplaceAllString(line, "")
		}
	}
}
