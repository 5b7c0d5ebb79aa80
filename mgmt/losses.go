package mgmt

import "github.com/firemq/firemq/internal/ops"

// deleteLosses acknowledges the losses behind the findings journal-damaged, messages-corrupt and
// offload-objects-lost.
func deleteLosses(r *request) error {
	n := 0
	if r.s.opt.Storage != nil {
		var err error
		n, err = r.s.opt.Storage().acknowledge()
		if err != nil {
			return r.unavailable("cannot acknowledge the losses: " + err.Error())
		}
	}
	r.s.opt.Broker.AcknowledgeCorrupt()
	return r.ok(ops.Acknowledged{Acknowledged: n})
}

func (s Storage) acknowledge() (int, error) {
	if s.Acknowledge == nil {
		return 0, nil
	}
	return s.Acknowledge()
}
