//go:build linux

package shovel_test

import "testing"

func TestInteropFederation(t *testing.T) {
	rabbit, _ := startRabbitMQ(t)
	fire := startNamed(t, "fire")
	t.Run("RabbitMQ to RabbitMQ", func(t *testing.T) { runScenarios(t, rabbit, rabbit) })
	t.Run("RabbitMQ to FireMQ", func(t *testing.T) { runScenarios(t, rabbit, fire) })
	t.Run("FireMQ to RabbitMQ", func(t *testing.T) { runScenarios(t, fire, rabbit) })
	changeUpstream(t, newSite(*rabbit), newSite(*fire))
}

func TestInteropFederationSurvivesCrashes(t *testing.T) {
	rabbit, _ := startRabbitMQ(t)
	rabbit.call("PUT", "/api/cluster-name", object{"name": "rabbit"}) // otherwise its link resolves the host name per message
	fire := startNamed(t, "fire")
	crossWithFaults(t, rabbit, fire, crash(rabbit), crash(fire))
	crossWithFaults(t, fire, rabbit, crash(fire), crash(rabbit))
}

func TestInteropAMQP10Endpoints(t *testing.T) {
	rabbit, _ := startRabbitMQ(t)
	shovelOverAMQP10(t, startFireMQ(t), rabbit)
}
