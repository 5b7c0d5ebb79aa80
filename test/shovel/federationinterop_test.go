//go:build linux

package shovel_test

import (
	"testing"
	"time"

	"github.com/firemq/firemq/test/internal/brokertest"
)

func TestInteropFederation(t *testing.T) {
	rabbit := startRabbitMQ(t)
	fire := startNamed(t, "fire")
	t.Run("RabbitMQ to RabbitMQ", func(t *testing.T) { runScenarios(t, rabbit, rabbit) })
	t.Run("RabbitMQ to FireMQ", func(t *testing.T) { runScenarios(t, rabbit, fire) })
	t.Run("FireMQ to RabbitMQ", func(t *testing.T) { runScenarios(t, fire, rabbit) })
	changeUpstream(t, newSite(*rabbit), newSite(*fire))
}

func TestInteropFederationSurvivesCrashes(t *testing.T) {
	rabbit := startRabbitMQ(t)
	rabbit.call("PUT", "/api/cluster-name", object{"name": "rabbit"}) // otherwise its link resolves the host name per message
	fire := startNamed(t, "fire")
	crossWithFaults(t, rabbit, fire, crash(rabbit), crash(fire))
	crossWithFaults(t, fire, rabbit, crash(fire), crash(rabbit))
}

func TestInteropAMQP10Endpoints(t *testing.T) {
	rabbit := startRabbitMQ(t)
	shovelOverAMQP10(t, startFireMQ(t), rabbit)
}

func TestInteropLinksSurviveOutages(t *testing.T) {
	conf := "consumer_timeout = 1000\n"
	if *outage < time.Minute { // by default, RabbitMQ resets a connection that is not read for 30 seconds
		conf += "tcp_listen_options.send_timeout = 1000\n"
	}
	rabbit := startRabbitMQWith(t, brokertest.RabbitMQOptions{Conf: conf})
	surviveOutages(t, rabbit)
}

func TestInteropLinksHarmNoSource(t *testing.T) {
	rabbit := startRabbitMQ(t)
	t.Run("prefetch", func(t *testing.T) { adaptPrefetch(t, rabbit, startFireMQ(t)) })
	t.Run("set aside", func(t *testing.T) { setAsideEverywhere(t, rabbit) })
	followDemand(t, newSite(*rabbit), newSite(*startNamed(t, "west")))
	moveUpstream(t, newSite(*rabbit), newSite(*rabbit), newSite(*startNamed(t, "north")))
}
