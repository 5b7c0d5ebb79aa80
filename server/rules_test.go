package server

import "maps"

func init() {
	values := func(a, b string, bad ...sample) sampleSet {
		return sampleSet{good: []sample{{a, ""}, {b, ""}}, bad: bad}
	}
	counts := values("0", "500", sample{"-1", "between 0 and"})
	maps.Copy(samples, map[string]sampleSet{
		"max-vhosts": counts, "max-queues": counts, "max-exchanges": counts, "max-channels": counts, "max-consumers": counts,
		"max-tx-messages": counts, "max-mqtt-connections": counts, "max-stream-connections": counts, "mqtt-max-retained-messages": counts,
		"web-mqtt-origins": samples["ws-origins"], "web-stomp-origins": samples["ws-origins"],
		"relaxed-redeclare": boolSamples, "import-if-changed": boolSamples, "lock-operator-policies": boolSamples,
		"transient-exchanges": boolSamples, "no-expiry": boolSamples, "legacy-deduplication": boolSamples, "no-bulk-user-events": boolSamples,
		"guard-only-transfers": boolSamples, "guard-closing": boolSamples, "ignore-work-queue-arguments": boolSamples,
		"cors-origins": samples["ws-origins"], "password-pattern": patternSamples,

		"default-queue-type":    values("quorum", "stream", sample{"lazy", "expected one of"}),
		"fire-websocket":        values("strict", "off", sample{"true", "expected one of"}),
		"metrics-auth":          values("management", "all", sample{"true", "expected one of"}),
		"hsts":                  values("max-age=1", "max-age=2; preload", sample{"a\nb", "printable"}),
		"login-session-timeout": values("1m", "8h", sample{"-1s", "between"}),
		"cluster-cookie":        values("a", "b"),
		"cluster-name":          values("shop", "a b"),
		"ignore-rabbitmq-keys":  values("cluster_formation", "a.b,c"),
		"extra-listeners":       values("amqp=[::1]:1", "mqtt=1,mqtt=2", sample{"http=1", "NAME=ADDRESS"}, sample{"amqp=x", "host:port"}),
	})
}
