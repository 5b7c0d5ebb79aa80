package server

import (
	"errors"
	"net"
	"net/netip"
	"regexp"
	"slices"
	"strings"

	"github.com/firemq/firemq/server/internal/proxied"
)

// Proxy describes the proxies in front of the broker.
type Proxy struct {
	Listeners  []string // that expect the PROXY protocol, such as "amqp"
	Trusted    []netip.Prefix
	PathPrefix string // such as "/mq", without a final slash
}

var proxySettings = []Setting{
	{
		Flag: "proxy-protocol", Section: "proxy", Key: "protocol", Default: "", Arg: "listeners", kind: list,
		Help:  "comma-separated listeners that expect the PROXY protocol from trusted proxies, such as amqp,https",
		apply: field(func(c *Config) *[]string { return &c.Options.Proxy.Listeners }, parseProxiedListeners),
	},
	{
		Flag: "trusted-proxies", Section: "proxy", Key: "trusted", Default: "", Arg: "addresses", kind: list,
		Help:  "comma-separated IP addresses or CIDR ranges of proxies that name the client with the PROXY protocol or X-Forwarded-For",
		apply: field(func(c *Config) *[]netip.Prefix { return &c.Options.Proxy.Trusted }, parseNetworks),
	},
	{
		Flag: "path-prefix", Section: "proxy", Key: "path_prefix", Default: "", Arg: "path", kind: text,
		Help:  "also serve the UI, API and WebSocket below this path, such as /mq",
		apply: field(func(c *Config) *string { return &c.Options.Proxy.PathPrefix }, parsePathPrefix),
	},
}

func parseProxiedListeners(s string) ([]string, error) {
	return listOf(append([]string{"http", "https"}, clientListenerNames()...)...)(s)
}

func parseNetworks(s string) (networks []netip.Prefix, _ error) {
	items, _ := parseList(s)
	for _, item := range items {
		if ip, err := netip.ParseAddr(item); err == nil {
			networks = append(networks, netip.PrefixFrom(ip.Unmap(), ip.Unmap().BitLen()))
		} else if network, err := netip.ParsePrefix(item); err == nil {
			networks = append(networks, network)
		} else {
			return nil, errors.New("expected IP addresses or CIDR ranges, such as 10.0.0.0/24")
		}
	}
	return networks, nil
}

var (
	validPrefix    = regexp.MustCompile(`^(/[\w~-][\w.~-]*)*$`)
	reservedPrefix = regexp.MustCompile(`^/(api|ui|fire|metrics|healthz)(/|$)`)
)

func parsePathPrefix(s string) (string, error) {
	if s = strings.TrimSuffix(s, "/"); !validPrefix.MatchString(s) || reservedPrefix.MatchString(s) {
		return "", errors.New("expected a path such as /mq that is outside /api, /ui, /fire, /metrics and /healthz")
	}
	return s, nil
}

// checkProxy rejects incomplete proxy settings.
func (o *Options) checkProxy() error {
	if len(o.Proxy.Listeners) > 0 && len(o.Proxy.Trusted) == 0 {
		return errors.New("the PROXY protocol requires both --proxy-protocol (or proxy_protocol) and --trusted-proxies")
	}
	return nil
}

// behindProxy adds the PROXY protocol to the listener of a flag, if it is configured there.
func (s *Server) behindProxy(flag string, l net.Listener) net.Listener {
	if !slices.Contains(s.opt.Proxy.Listeners, strings.TrimPrefix(flag, "--")) {
		return l
	}
	return proxied.Listener(l.(*net.TCPListener), s.opt.Proxy.Trusted, s.part("loop"))
}
