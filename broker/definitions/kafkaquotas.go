package definitions

import (
	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/internal/jsonobject"
	"github.com/firemq/firemq/internal/kafkaquota"
)

func (m *importer) readKafkaQuota(vhost, name string, value any) {
	p := broker.Parameter{VHost: vhost, Component: kafkaquota.Component, Name: name, Value: string(jsonobject.Encode(value))}
	if _, err := kafkaquota.Parse(p.Name, p.Value); err != nil {
		m.fault("vhost '%s': %s", vhost, err)
		return
	}
	m.kafkaQuotas = append(m.kafkaQuotas, p)
}
