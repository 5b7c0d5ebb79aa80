package conformance

import (
	"regexp"
	"strings"
	"testing"

	"github.com/firemq/firemq/internal/testca"
	"github.com/firemq/firemq/test/internal/brokertest"
)

const rubyDriver = "sdk/ruby/conformance/driver.rb"

// rubyCommand runs a script with the checkout's SDK and the library under .cache/prefix.
func rubyCommand(t testing.TB, prefix, script string) []string {
	library := brokertest.Need(t, ".cache", prefix, "lib", "libfiremq.so")
	return []string{"env", "FIREMQ_LIBRARY=" + library, "ruby", "-w", "-Isdk/ruby/lib", script}
}

func TestInteropRuby(t *testing.T) {
	t.Parallel()
	suite(t, `exec "`+strings.Join(rubyCommand(t, "c", rubyDriver), `" "`)+`"`, "wss")
}

func TestInteropRubyFailover(t *testing.T) {
	t.Parallel()
	checkHostListFailover(t, rubyCommand(t, "c", rubyDriver)...)
}

func TestInteropRubyReadme(t *testing.T) {
	t.Parallel()
	if out := runBindingReadme(t, "ruby", map[string]string{"ruby": "hello.rb"}); !strings.HasSuffix(out, "\nhello\n") {
		t.Errorf("the program must print hello:\n%s", out)
	}
}

func TestInteropRubyAPI(t *testing.T) {
	t.Parallel()
	command := rubyCommand(t, "c", "sdk/ruby/test/firemq_test.rb")
	id := testca.SelfSigned(t, "guest", testca.Ed25519(), testca.Hosts("localhost")) // broker, client and CA
	cert, key := id.CertFile, id.KeyFile
	broker := brokertest.Start(t, brokertest.Options{Flags: []string{
		"--fires", "127.0.0.1:0", "--amqps", "off", "--tls-cert", cert, "--tls-key", key, "--tls-client-ca", cert,
	}})
	blocked := brokertest.Start(t, brokertest.Options{})
	blocked.ForceMemoryAlarm(t, true)
	out := mustSucceed(t, bindingCommand(t, []string{
		"FIREMQ_URL=" + broker.FireURL,
		"FIREMQ_BLOCKED_URL=" + blocked.FireURL,
		"FIREMQ_TLS_URL=" + regexp.MustCompile(`fires://\S+`).FindString(broker.Banner),
		"FIREMQ_CERT=" + cert,
		"FIREMQ_KEY=" + key,
	}, command...))
	if !regexp.MustCompile(`[1-9]\d* assertions, 0 failures, 0 errors, 0 skips`).MatchString(out) {
		t.Error(out)
	}
}
