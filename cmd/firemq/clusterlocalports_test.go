package main

import (
	"fmt"
	"strings"
	"testing"
)

func TestLocalClusterOffsetsPorts(t *testing.T) {
	cases := map[string]string{ // the addresses of the last node, or the error
		"":                                     "[amqp:127.0.0.1:5692 cluster-listen:127.0.0.1:25692 fire:127.0.0.1:5693 http:127.0.0.1:15692]",
		"--kafka=:9092":                        "kafka:127.0.0.1:9112",
		"--mqtt 1 --dev --mqtt [::1]:1883":     "mqtt:[::1]:1903",
		"--amqp off":                           "[cluster-listen:",
		"--tls-cert c":                         "amqps:127.0.0.1:5691",
		"--stream 5552 --stream-port 5552":     "stream-port:5572",
		"--kafka 100 --kafka-advertised h:100": "kafka-advertised:h:120",
		"--kafka 100 --kafka-advertised h:200": "kafka:127.0.0.1:120]",
		"--metrics 15692":                      "--metrics and --http both need port 15692",
		"--http off":                           "cannot be off",
	}
	for _, flag := range localListeners {
		cases["--"+flag+" 7000"] = flag + ":127.0.0.1:7020"
	}
	for args, want := range cases {
		var l localCluster
		err := l.assignPorts(strings.Fields(args), func(_ string, port int) (int, error) { return port, nil })
		got := fmt.Sprint(err)
		if err == nil {
			got = fmt.Sprint(l.nodes[2].addresses)
		}
		if !strings.Contains(got, want) {
			t.Errorf("%s: got %s, want %s", args, got, want)
		}
	}
}
