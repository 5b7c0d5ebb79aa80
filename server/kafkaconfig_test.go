package server

import "maps"

func init() {
	names := sampleSet{good: []sample{{"a", ""}, {"b", ""}}}
	addresses := sampleSet{
		good: []sample{{"mq.example:9092", ""}, {"mq.example", ""}, {"[::1]:9093", ""}},
		bad:  []sample{{"0.0.0.0:9092", "a host that clients can reach"}, {"mq:65536", "between 0 and 65535"}},
	}
	maps.Copy(samples, map[string]sampleSet{
		"kafka": listenerSamples, "kafka-tls": listenerSamples,
		"kafka-advertised": addresses, "kafka-tls-advertised": addresses,
		"kafka-vhost": names, "kafka-anonymous-user": names, "kafka-anonymous-pass": names,
		"kafka-anonymous": boolSamples, "kafka-certificate-login": boolSamples, "kafka-auto-create": boolSamples,
		"kafka-permission-prefixes": boolSamples,
		"kafka-super-stream-keys":   boolSamples,
		"auth-fire-scram": {
			good: []sample{{"ordinary", ""}, {"all", ""}},
			bad:  []sample{{"true", "ordinary"}},
		},
		"kafka-certificate-without-user": boolSamples,
		"kafka-principal-mapping-rules": {
			good: []sample{{"DEFAULT", ""}, {"RULE:^CN=(.*)$/$1/L,DEFAULT", ""}},
			bad:  []sample{{"RULE:a/b", "rule 1"}},
		},
		"kafka-max-versions": {
			good: []sample{{"0.2.0", ""}, {"0.3.0", ""}, {"0.4.0", ""}, {"0.5.0", ""}},
			bad:  []sample{{"4.1", "0.2.0"}},
		},
		"kafka-acl-requests": {
			good: []sample{{"on", ""}, {"off", ""}},
			bad:  []sample{{"maybe", "auto"}},
		},
		"kafka-partitions": {
			good: []sample{{"3", ""}, {"1024", ""}},
			bad:  []sample{{"0", "between 1 and 1024"}, {"1025", "between 1 and 1024"}},
		},
	})
	for _, s := range kafkaSettings {
		if s.kind == duration {
			samples[s.Flag] = sampleSet{good: []sample{{"7s", ""}, {"10m", ""}}, bad: []sample{{"0", "between 100ms and"}}}
		}
	}
	samples["kafka-coordinator-memory"] = sampleSet{good: []sample{{"1MiB", ""}, {"1GiB", ""}}, bad: []sample{{"1", "between 1MiB and"}}}
	companions["kafka-tls"] = companions["amqps"]
}
