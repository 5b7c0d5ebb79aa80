package server

import "maps"

func init() {
	values := func(a, b string, bad ...sample) sampleSet {
		return sampleSet{good: []sample{{a, ""}, {b, ""}}, bad: bad}
	}
	maps.Copy(samples, map[string]sampleSet{
		"lock-operator-policies": boolSamples,
		"cors-origins":           samples["ws-origins"],

		"fire-websocket": values("strict", "off", sample{"true", "expected one of"}),
		"metrics-auth":   values("management", "all", sample{"true", "expected one of"}),
		"hsts":           values("max-age=1", "max-age=2; preload", sample{"a\nb", "printable"}),
	})
}
