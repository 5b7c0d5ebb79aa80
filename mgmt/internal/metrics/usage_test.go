package metrics

import (
	"fmt"
	"strings"
	"testing"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/quota"
	"github.com/firemq/firemq/internal/usage"
)

func TestUsageSeriesAreBoundedAndPrivate(t *testing.T) {
	const n = maxUsageRows + 10
	r := &usage.Report{Users: []usage.Owner{{Name: "etl"}}}
	for i := range int64(n) { // the smallest vhost has the fullest limit
		size := usage.Size{Stored: usage.Bytes{usage.InStream: i}}
		r.VHosts = append(r.VHosts, usage.VHost{
			Owner: usage.Owner{Name: fmt.Sprint(i), Limits: []quota.Status{{Name: quota.MaxQueues, Max: n, Used: n - i}}},
			Size:  size, Objects: []usage.Object{{Kind: usage.Stream, Name: "s", Size: size}},
		})
	}
	for _, c := range []struct {
		registry Registry
		counts   map[string]int
	}{
		{Registry{}, map[string]int{
			"firemq_vhost_queues{": maxUsageRows, "firemq_metrics_usage_omitted 30\n": 1, "etl": 0,
			`firemq_vhost_stored_bytes{vhost="1009",state="stream"} 1009`:          1,
			`firemq_object_stored_bytes{vhost="1009",kind="stream",name="s"} 1009`: 1,
			`firemq_vhost_limit_used{vhost="0",limit="max-queues"} 1010`:           1,
		}},
		{Registry{Objects: true, Users: true}, map[string]int{"firemq_vhost_queues{": n, `firemq_user_connections{user="etl"}`: 1}},
		{Registry{NoQueues: true, Users: true}, map[string]int{"vhost=": 0, "etl": 0, "firemq_disk_used_bytes{": 4}},
	} {
		var text strings.Builder
		e := &exposition{w: &text}
		writeUsage(e, &c.registry, r)
		e.flush()
		must.Succeed(t, e.err)
		for part, want := range c.counts {
			if got := strings.Count(text.String(), part); got != want {
				t.Errorf("%+v has %q %d times, want %d", c.registry, part, got, want)
			}
		}
	}
}
