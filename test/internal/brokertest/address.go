package brokertest

import (
	"cmp"
	"fmt"
	"net"
	"net/url"
	"regexp"
	"strings"
	"testing"

	"github.com/firemq/firemq/internal/listeners"
	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/ports"
)

// AnyPort lets the kernel choose a port on the loopback address.
const AnyPort = "127.0.0.1:0"

// FreeAddress returns a loopback address that no other test gets, even while nothing listens on it.
// The package's TestMain must call Main.
func FreeAddress(t testing.TB) string {
	t.Helper()
	return must.Get(freeAddress())(t)
}

func freeAddress() (string, error) {
	port, err := ports.Free(1)
	if err != nil {
		return "", err
	}
	return fmt.Sprint("127.0.0.1:", port[0]), nil
}

// Address returns the host:port of a URL.
func Address(t testing.TB, rawURL string) string {
	t.Helper()
	return must.Get(url.Parse(rawURL))(t).Host
}

// Port returns the port of a host:port.
func Port(address string) string { return address[strings.LastIndexByte(address, ':')+1:] }

// bannerLabels has the listeners whose line in the banner does not follow from their title.
var bannerLabels = map[string]string{
	"amqp": "AMQP 0-9-1", "fire": "FireMQ", "fires": "FireMQ, TLS",
	"http": "Management", "https": "HTTPS", "metrics": "Metrics", "metrics-tls": "Metrics, TLS",
}

// bannerEntry returns the URL or address that the banner shows for a listener, or "".
func bannerEntry(banner, flag string) string {
	label := cmp.Or(bannerLabels[flag], strings.Replace(listeners.Named(flag).Title, " over ", ", ", 1))
	match := regexp.MustCompile(`(?m)^  ` + regexp.QuoteMeta(label) + ` +(\S+:\d+\S*)$`).FindStringSubmatch(banner)
	if match == nil {
		return ""
	}
	return match[1]
}

// bannerAddress returns the host:port of a banner entry. It avoids the name localhost, which may
// resolve to an IPv6 address first.
func bannerAddress(entry string) string {
	if u, err := url.Parse(entry); err == nil && u.Host != "" {
		entry = u.Host
	}
	host, port, _ := net.SplitHostPort(entry)
	if host == "localhost" {
		return "127.0.0.1:" + port
	}
	return entry
}
