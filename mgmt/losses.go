package mgmt

import "github.com/firemq/firemq/internal/ops"

// deleteLosses acknowledges the losses behind the findings journal-damaged, messages-corrupt and
// offload-objects-lost.
func deleteLosses(r *request) error {
	n := 0
	if r.s.opt.Storage != nil {
		var err error
		n, err = acknowledgeIn(r.s.opt.Storage())
		if err != nil {
			return r.unavailable("cannot acknowledge the losses: " + err.Error())
		}
	}
	r.s.opt.Broker.AcknowledgeCorrupt()
	return r.ok(ops.Acknowledged{Acknowledged: n})
}

func acknowledgeIn(s Storage) (int, error) {
	if s.Acknowledge == nil {
		return 0, nil
	}
	return s.Acknowledge()
}
