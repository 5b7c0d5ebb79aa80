package findings

import (
	"fmt"

	"github.com/firemq/firemq/internal/monotonic"
	"github.com/firemq/firemq/mgmt/api"
	"github.com/firemq/firemq/mgmt/internal/stats"
)

// largeGroupLag is also the threshold of FireMQKafkaGroupLagging in alerts.yml.
const largeGroupLag = 10_000

// kafkaLag reports the groups that the user may see and that are far behind.
func (d *doctor) kafkaLag(r *Reader) {
	if r.Groups == nil {
		return
	}
	for _, vhost := range r.VHosts {
		for g := range r.Groups(vhost) {
			if g.Lag > largeGroupLag {
				d.groupLag(g.WithPartitions())
			}
		}
	}
}

func (d *doctor) groupLag(g api.KafkaGroup) {
	var worst api.KafkaPartition
	var overdue int64
	for _, p := range g.Partitions {
		if p.Lag > worst.Lag {
			worst = p
		}
		// A busy group always lags by the records since its last commit, so recent ones are excused.
		var recent stats.Change
		if q, exists := d.Broker.Queue(g.VHost, p.Stream); exists && d.patience > 0 {
			recent, _ = d.Sampler.Change(q, new(q.View()), monotonic.MillisAt(d.now))
		}
		overdue += max(int64(p.Lag)-recent.Published, 0)
	}
	if overdue == 0 {
		return
	}
	owner := "no consumer"
	action := `Start the group's consumers. If the group is unused, run "%s".`
	fixes := []any{deleteGroup.in(g.VHost, g.Name)}
	if worst.Owner != nil {
		owner = fmt.Sprintf("the consumer '%s' on %s", worst.Owner.ClientID, worst.Owner.Host)
		action = "If the lag does not shrink, check whether that consumer is hung or fails to commit, or add consumers."
		fixes = nil
	}
	d.find(api.Finding{
		Code: "kafka-group-lagging", Kind: "group", VHost: g.VHost, Name: g.Name,
		Summary: fmt.Sprintf("A Kafka consumer group is %d records behind.", g.Lag),
		Cause:   fmt.Sprintf("The largest lag is %d, in partition %d of topic '%s', which has %s.", worst.Lag, worst.Partition, worst.Topic, owner),
		Action:  action,
	}, fixes...)
}
