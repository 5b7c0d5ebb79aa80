package broker

import (
	"github.com/firemq/firemq/broker/internal/catalog"
	"github.com/firemq/firemq/internal/dataformat"
	"github.com/firemq/firemq/internal/kafkaquota"
)

// Kafka's client quotas are stored as parameters, which each vhost mirrors in a table.

// KafkaQuotas returns the vhost's table, which only the broker may change. Its type is internal to FireMQ.
func (s State) KafkaQuotas() *kafkaquota.Table { return &s.v.kafkaQuotas }

// AlterKafkaQuota atomically changes the quotas of a valid entity. It calls edit more than once, and can
// wait for the disk. Its types are internal to FireMQ.
func (s State) AlterKafkaQuota(entity kafkaquota.Entity, edit func(*kafkaquota.Values)) error {
	var none, added kafkaquota.Values
	edit(&added)
	if added != none {
		if e := s.b.accounts.Enable(dataformat.Quotas); e != nil {
			return e
		}
	}
	s.b.topo.Lock()
	defer s.b.topo.Unlock()
	if s.b.topo.vhosts[s.v.name] != s.v {
		return errNoVHost
	}
	values := s.v.kafkaQuotas.Get(entity)
	if values == none && added != none && s.v.kafkaQuotas.Len() >= kafkaquota.MaxEntities {
		return refuse(PreconditionFailed, "a vhost can have Kafka quotas for at most %d entities; delete some, or use a default", kafkaquota.MaxEntities)
	}
	edit(&values)
	op := catalog.OpPutParameter
	if values == none {
		op = catalog.OpDeleteParameter
	}
	p := Parameter{Component: kafkaquota.Component, Name: entity.String(), Value: values.String()}
	_, err := s.b.topo.commit(&change{Op: op, VHost: s.v.name, Parameter: &p})
	return err
}

func (b *Broker) putKafkaQuota(p Parameter) error {
	q, err := kafkaquota.Parse(p.Name, p.Value)
	if err != nil {
		return err
	}
	b.topo.RLock()
	v := b.topo.vhosts[p.VHost]
	b.topo.RUnlock()
	if v == nil {
		return errNoVHost
	}
	return State{b, v}.AlterKafkaQuota(q.Entity, func(values *kafkaquota.Values) { *values = q.Values })
}

// mirrorKafkaQuota follows the change of any parameter. Only an edited definitions file can be invalid.
func (v *VHost) mirrorKafkaQuota(c *change) (err error) {
	var q kafkaquota.Quota
	switch p := c.Parameter; {
	case p.Component != kafkaquota.Component || !c.Local.changed:
		return nil
	case c.Op == catalog.OpPutParameter:
		q, err = kafkaquota.Parse(p.Name, p.Value)
	default:
		q.Entity, err = kafkaquota.ParseEntity(p.Name)
	}
	if err == nil {
		v.kafkaQuotas.Set(q)
	}
	return err
}
