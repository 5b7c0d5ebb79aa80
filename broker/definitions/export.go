package definitions

import (
	"strings"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/broker/auth"
	"github.com/firemq/firemq/mgmt/api"
)

// Export returns the broker's definitions without exclusive queues and built-in objects.
func Export(b *broker.Broker, version, cluster string) api.Definitions {
	users, level := b.Users(), b.Compatibility().Version()
	globals := b.Globals()
	delete(globals, broker.KafkaClusterIDParameter) // an import must not give two clusters one ID
	return api.Definitions{
		RabbitVersion: level, RabbitMQVersion: level, ProductName: "FireMQ", ProductVersion: version,
		Format: "cluster", OriginalCluster: cluster, Explanation: "Definitions of cluster '" + cluster + "'",
		Users:            convert(users.Users(), userWithSCRAM),
		Permissions:      convert(users.Permissions(), func(p auth.Permission) api.Permission { return api.Permission(p) }),
		TopicPermissions: convert(users.TopicPermissions(), func(p auth.TopicPermission) api.TopicPermission { return api.TopicPermission(p) }),
		VHosts: convert(b.VHosts(), func(name string) api.VHostDefinition {
			m := exportedMeta(b, name)
			return api.VHostDefinition{
				Name: name, Description: m.Description, Tags: orEmpty(m.Tags), Tracing: m.Tracing,
				Limits: limitsOf(b.VHostLimits(name)), Metadata: MetadataOf(m),
			}
		}),
		GlobalParameters: Globals(globals), VHostParts: exportParts(b, b.VHosts(), true),
	}
}

// ExportVHost returns one vhost's definitions. Its queues, exchanges and bindings name no vhost.
func ExportVHost(b *broker.Broker, version, name string) api.VHostDefinitions {
	m, level := exportedMeta(b, name), b.Compatibility().Version()
	return api.VHostDefinitions{
		RabbitVersion: level, RabbitMQVersion: level, ProductName: "FireMQ", ProductVersion: version,
		Format: "single_virtual_host", OriginalVHost: name, Limits: limitsOf(b.VHostLimits(name)),
		Explanation: "Definitions of virtual host '" + name + "'", Description: m.Description,
		Metadata: MetadataOf(m), VHostParts: exportParts(b, []string{name}, false),
	}
}

// exportedMeta names the effective default queue type, because an import takes the type literally.
func exportedMeta(b *broker.Broker, vhost string) broker.VHostMeta {
	m := b.VHostMeta(vhost)
	if m.DefaultQueueType == "" {
		m.DefaultQueueType = b.DefaultQueueType()
	}
	return m
}

func exportParts(b *broker.Broker, vhosts []string, named bool) (d api.VHostParts) {
	policies := b.Policies()
	for i, p := range policies {
		if !b.Extensions() { // the importing broker may have them on
			policies[i].Policy = p.WithoutExtensions()
		}
	}
	d.Policies, d.Parameters = Policies(policies, vhosts, false), Parameters(policies, b.VHostLimits, vhosts, "")
	d.Parameters = AppendParameters(d.Parameters, b.Parameters(), vhosts, "")
	for _, vhost := range vhosts {
		label := ""
		if named {
			label = vhost
		}
		exclusive := make(map[string]bool)
		for _, q := range b.Queues(vhost) {
			v := q.View()
			if exclusive[v.Name] = v.Exclusive; !v.Exclusive {
				d.Queues = append(d.Queues, api.QueueDefinition{
					Name: v.Name, VHost: label, Type: v.Type.String(), Durable: v.Durable, AutoDelete: v.AutoDelete, Arguments: arguments(v.Args),
				})
			}
		}
		for _, x := range b.Exchanges(vhost) {
			if x.Name != "" && !strings.HasPrefix(x.Name, "amq.") {
				d.Exchanges = append(d.Exchanges, exchangeOf(label, x.Exchange))
			}
		}
		for _, r := range b.Bindings(vhost, broker.BindingFilter{}) {
			if r.VHost = label; r.Source != "" && (r.ToExchange || !exclusive[r.Dest]) {
				d.Bindings = append(d.Bindings, bindingOf(&r))
			}
		}
		for _, t := range b.TopicDefs(vhost) {
			t.VHost, t.ID = label, 0
			d.KafkaTopics = append(d.KafkaTopics, topicOf(&t))
		}
		d.KafkaACLs = append(d.KafkaACLs, exportACLs(b, vhost, label)...)
	}
	d.Queues, d.Exchanges, d.Bindings = orEmpty(d.Queues), orEmpty(d.Exchanges), orEmpty(d.Bindings)
	return d
}
