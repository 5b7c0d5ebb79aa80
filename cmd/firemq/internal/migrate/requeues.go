package migrate

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"

	"github.com/firemq/firemq/internal/moves"
	"github.com/firemq/firemq/internal/ops"
	"github.com/firemq/firemq/mgmt/api"
)

// requeues is how often migrations may have made the source requeue the same message of a queue. The
// source tells that only with a delivery, which is too late. The count is therefore a global parameter
// of the destination. It is raised before each pass, and lowered if the pass has settled every
// delivery, so a crash of any process leaves it too high rather than too low.
type requeues struct {
	Count int    `json:"requeues"`
	Pass  string `json:"pass"` // the ID of an unfinished pass that Count includes

	// These tell an operator what the parameter belongs to.
	VHost string `json:"vhost"`
	Queue string `json:"queue"`
}

func (q *migratedQueue) requeuesName() string {
	return fmt.Sprintf("firemq-migrate.%.12x", sha256.Sum256([]byte(ops.GetMove.At(q.VHost, q.Name).Path())))
}

// isLimited reports whether the source counts a pass's requeues toward a delivery limit. Every FireMQ
// that has an inventory exempts shovels.
func (m *migration) isLimited(q *migratedQueue) bool {
	return q.settings.Config.DeliveryLimit != moves.None && !m.source.hasInventory
}

// bears reports whether the source keeps a message after n more requeues.
func (m *migration) bears(q *migratedQueue, n int) bool {
	return !m.isLimited(q) || int64(q.requeues.Count+n) <= q.settings.Config.DeliveryLimit
}

func (m *migration) checkRequeues(q *migratedQueue) error {
	limit := q.settings.Config.DeliveryLimit
	if m.bears(q, 1) || q.inherited && limit > 0 { // the result of an earlier run's pass can lower the count
		return nil
	}
	cause := fmt.Sprintf("its delivery limit on the source is %d", limit)
	if q.requeues.Count > 0 {
		cause += fmt.Sprintf(", of which failed attempts have used %d", q.requeues.Count)
	}
	fix := "raise delivery-limit with a policy there"
	if q.settings.arguments["x-delivery-limit"] != nil { // a policy can only lower it
		fix = "let its consumers drain it there"
	}
	return refusef("%s, so a broken connection would drop up to %d messages; %s, or add --allow-drops", cause, min(q.left, moves.Prefetch), fix)
}

func (m *migration) readRequeues() error {
	var all []api.GlobalParameter
	err := m.request(ops.ListGlobalParameters.At(), &all)
	if err != nil {
		return fmt.Errorf("read the attempts of earlier runs: %w", err)
	}
	values := map[string][]byte{}
	for _, p := range all {
		values[p.Name] = p.Value
	}
	for _, q := range m.queues {
		value, found := values[q.requeuesName()]
		if !found {
			continue
		}
		err = json.Unmarshal(value, &q.requeues)
		if err != nil {
			return fmt.Errorf("read the global parameter %s: %w; delete it", q.requeuesName(), err)
		}
		status, err := m.status(q)
		if err != nil {
			return err
		}
		q.inherited = status.Pass != nil
	}
	return nil
}

// chargeRequeue counts one requeue. pass is "" if that is final.
func (m *migration) chargeRequeue(q *migratedQueue, pass string) error {
	if !m.isLimited(q) {
		return nil
	}
	return m.storeRequeues(q, q.requeues.Count+1, pass)
}

// settleRequeues applies the result of a pass that has ended.
func (m *migration) settleRequeues(q *migratedQueue, p *moves.Pass) error {
	if q.requeues.Pass != p.ID {
		return nil
	}
	count := q.requeues.Count
	if p.Forwarded >= 2*moves.Prefetch { // requeued messages come first, so all have been acknowledged
		count = 1
	}
	if !p.Unsettled {
		count--
	}
	return m.storeRequeues(q, count, "")
}

func (m *migration) storeRequeues(q *migratedQueue, count int, pass string) (err error) {
	r := requeues{count, pass, q.VHost, q.Name}
	if count == 0 {
		err = m.delete(ops.DeleteGlobalParameter.At(q.requeuesName()))
	} else {
		_, err = m.call(ops.PutGlobalParameter.With(ops.GlobalParameterChange{Value: ops.Set[any](r)}, q.requeuesName()))
	}
	if err != nil {
		return fmt.Errorf("record the attempt on the destination: %w", err)
	}
	q.requeues = r
	return nil
}
