package linkdef

import (
	"os"
	"strings"
	"testing"

	"github.com/firemq/firemq/internal/leak"
)

func TestMain(m *testing.M) { os.Exit(leak.Main(m.Run)) }

const minimal = `{"src-uri": "amqp://", "dest-uri": ["amqp:///v"], "src-queue": "q",`

// definitions maps additional keys to a part of the error, or to "".
var definitions = map[string]string{
	`"prefetch-count": 5, "src-queue-args": []`:                   "",
	`"dest-exchange": "", "src-delete-after": 0`:                  "",
	`"src-queue": null`:                                           "src-queue or src-exchange",
	`"src-queue": null, "src_queue": "q"`:                         "did you mean src-queue?",
	`"src-exchange": "x"`:                                         "cannot be combined",
	`"dest-uri": []`:                                              "dest-uri",
	`"dest-uri": "amqp://u:hunter2%@h"`:                           "percent-encoded",
	`"dest-uri": "amqp://u:1/hunter2@h"`:                          "percent-encoded",
	`"dest-uri": "amqp://u:?hunter2@h"`:                           "percent-encoded",
	`"dest-uri": "amqps://h?password=hunter2"`:                    "",
	`"dest-protocol": "amqp10"`:                                   "needs a host",
	`"src-protocol": "amqp10", "src-uri": "amqp://h"`:             "use src-address",
	`"dest-protocol": "amqp10", "dest-uri": "amqp://h?sasl=anon"`: "dest-address must be",
	`"dest-keep-routing": true`:                                   "requires dest-queue",
	`"ack-mode": "later"`:                                         "on-confirm",
	`"src-delete-after": -2`:                                      "between 0",
	`"src-prefetch-count": 65536`:                                 "65535",
	`"dest-discard-unroutable": true`:                             "",
	`"dest-discard-unroutable": true, "dest-queue": "b"`:          "requires an exchange",
	`"src-prefetch-count": 2.0, "reconnect-delay": 1e1`:           "",
	`"src-prefetch-count": 2.5`:                                   "must be an integer",
	`"src-delete-after": 1e30`:                                    "must be an integer",
	`"dest-queeu": "q"`:                                           "dest-queeu",
	`"dest-publish-properties": {"colour": "red"}`:                "colour",
}

func TestParse(t *testing.T) {
	for keys, want := range definitions {
		_, err := ParseShovel([]byte(minimal + keys + "}"))
		wantError(t, keys, err, want)
	}
}

func FuzzParse(f *testing.F) {
	for keys := range definitions {
		f.Add(minimal + keys + "}")
	}
	f.Fuzz(func(t *testing.T, text string) {
		c, err := ParseShovel([]byte(text))
		if err != nil {
			return
		}
		if len(c.Source.URIs) == 0 || len(c.Dest.URIs) == 0 || c.Prefetch < 1 || c.ConsumerArgs.Validate() != nil {
			t.Fatalf("unusable configuration: %+v", c)
		}
		for _, u := range c.URIs() {
			if strings.Contains(u.String(), "@") {
				t.Fatalf("%s shows credentials", u)
			}
		}
	})
}
