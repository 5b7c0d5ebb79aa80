package migrate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"strconv"

	"github.com/firemq/firemq/mgmt/api"
)

const unlimited = math.MaxInt64

// dropError says why FireMQ's queue would drop messages that it has confirmed.
type dropError string

func (e dropError) Error() string {
	return "FireMQ could drop messages: " + string(e) + "; change its limit, or add --allow-drops"
}

// limitedQueue is a queue of either broker.
type limitedQueue struct {
	Arguments    any    // like Policy an object, which RabbitMQ can write as [] if it is empty
	Policy       any    `json:"effective_policy_definition"`
	Ready        int64  `json:"messages_ready"`
	Delayed      int64  `json:"messages_delayed"`
	ReadyBytes   *int64 `json:"message_bytes_ready"` // nil until RabbitMQ has statistics
	DelayedBytes int64  `json:"message_bytes_delayed"`
}

// setting returns the values of a key as an argument and in the policy. Either can be nil.
func (q *limitedQueue) setting(key string) []any {
	arguments, _ := q.Arguments.(map[string]any)
	policy, _ := q.Policy.(map[string]any)
	return []any{arguments["x-"+key], policy[key]}
}

func (q *limitedQueue) limit(key string) int64 {
	lowest := int64(unlimited)
	for _, v := range q.setting(key) {
		n, err := strconv.ParseFloat(fmt.Sprint(v), 64)
		if err == nil && n < float64(lowest) {
			lowest = int64(n)
		}
	}
	return lowest
}

// checkLimits returns a dropError unless FireMQ's queue has room for q.left messages, and keeps them
// for as long as the source would. A shovel cannot notice such a loss, because it gets its confirms.
func (m *migration) checkLimits(ctx context.Context, q *migratedQueue) error {
	path := api.Path("queues", q.VHost, q.Name)
	var dest, src limitedQueue
	err := m.request("GET", path, nil, &dest)
	if err != nil {
		return fmt.Errorf("on FireMQ: %w", err)
	}
	q.lifetime = dest.limit("expires")
	if cmp.Or(dest.setting("dead-letter-exchange")...) == nil {
		q.lifetime = min(q.lifetime, dest.limit("message-ttl"))
	}
	n := int64(q.left)
	if m.o.AllowDrops || dest.admits(n, &src) == nil { // most queues accept any source
		return nil
	}
	err = m.source.get(ctx, path, &src)
	if err != nil {
		return err
	}
	if src.Ready < n {
		src.ReadyBytes = nil // the statistics are older than the count
	}
	err = dest.admits(n, &src)
	if err != nil && src.ReadyBytes == nil && !m.source.overview.NoStatistics {
		return errors.New("waiting for the source's statistics, to compare them with the limits on FireMQ")
	}
	return err
}

// admits assumes the worst about the fields that src lacks.
func (q *limitedQueue) admits(n int64, src *limitedQueue) error {
	for _, key := range []string{"message-ttl", "expires"} {
		if q.limit(key) < src.limit(key) {
			return dropError(fmt.Sprintf("its %s of %d ms is shorter than on the source", key, q.limit(key)))
		}
	}
	if cmp.Or(q.setting("overflow")...) == "reject-publish" { // the shovel waits for room
		return nil
	}
	if length := q.Ready + q.Delayed + n; length > q.limit("max-length") {
		return dropError(fmt.Sprintf("%d messages exceed its max-length of %d", length, q.limit("max-length")))
	}
	limit := q.limit("max-length-bytes")
	used := *cmp.Or(q.ReadyBytes, new(int64)) + q.DelayedBytes
	arriving := *cmp.Or(src.ReadyBytes, new(src.limit("max-length-bytes")))
	if limit != unlimited && arriving > limit-used {
		return dropError(fmt.Sprintf("they exceed its max-length-bytes of %d", limit))
	}
	return nil
}

func wouldDrop(err error) bool {
	_, ok := errors.AsType[dropError](err)
	return ok
}
