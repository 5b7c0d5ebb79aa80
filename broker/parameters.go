package broker

import (
	"github.com/firemq/firemq/broker/internal/catalog"
	"github.com/firemq/firemq/internal/kafkaquota"
)

// Parameters lists the parameters by vhost, component and name.
func (b *Broker) Parameters() []Parameter {
	b.topo.RLock()
	defer b.topo.RUnlock()
	return b.topo.parameters.Sorted()
}

// PutParameter creates or replaces a parameter. No lock may be held.
func (b *Broker) PutParameter(p Parameter) error {
	if p.Component == kafkaquota.Component {
		return b.putKafkaQuota(p)
	}
	return b.changeParameter(catalog.OpPutParameter, p)
}

// DeleteParameter deletes a parameter if it exists and, unless p.Revision is 0, has that revision.
func (b *Broker) DeleteParameter(p Parameter) error {
	return b.changeParameter(catalog.OpDeleteParameter, p)
}

func (b *Broker) changeParameter(op string, p Parameter) error {
	if err := b.requireFormat(catalog.ParameterFormat(p)); err != nil {
		return err
	}
	b.topo.Lock()
	defer b.topo.Unlock()
	_, err := b.topo.commit(&change{Op: op, VHost: p.VHost, Parameter: &p})
	return err
}
