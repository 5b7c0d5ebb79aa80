package server

import (
	"fmt"
	"maps"
	"strings"
	"testing"
)

func TestInvalidDefaultVHostLimits(t *testing.T) {
	for _, test := range [][3]string{
		{"max-channels=1", "", "LIMIT is one of"},
		{"max-bytes", "", "use a size"},
		{"max-publish-rate=0", "", "at least 1"},
		{"", "default_limits.vhosts.a.max_publish_rate = 0", "at least 1"},
		{"", "default_limits.vhosts.a.max_bytes = 1x", "use a size"},
	} {
		_, err := Resolve(Sources{Env: environment("FIREMQ_DEFAULT_VHOST_LIMITS", test[0]), RabbitMQDir: etc(t, "rabbitmq.conf", test[1]+"\n")})
		if err == nil || !strings.Contains(err.Error(), test[2]) {
			t.Errorf("%q: %v", test, err)
		}
	}
}

func FuzzParseVHostLimits(f *testing.F) {
	f.Add("max-bytes=10GiB, max-bytes:a.=5MB,max-queues=0")
	f.Fuzz(func(t *testing.T, text string) {
		limits, err := parseVHostLimits(text)
		if err != nil {
			return
		}
		var written []byte
		for name, value := range limits {
			written = fmt.Appendf(written, "%s=%d,", name, value)
		}
		if again, err := parseVHostLimits(string(written)); err != nil || !maps.Equal(again, limits) {
			t.Errorf("%v became %v, %v", limits, again, err)
		}
	})
}
