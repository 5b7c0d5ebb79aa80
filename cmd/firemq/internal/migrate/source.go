package migrate

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/broker/policy"
	"github.com/firemq/firemq/internal/apiclient"
	"github.com/firemq/firemq/internal/linkdef"
	"github.com/firemq/firemq/internal/ops"
	"github.com/firemq/firemq/mgmt/api"
)

// While messages move, --timeout applies to each request, within these bounds.
const (
	requestTimeout    = 2 * time.Minute
	minRequestTimeout = 10 * time.Second
)

var errNotFound = errors.New("404 Not Found")

// migrationSource reads the broker that is being migrated. It acknowledges no message.
type migrationSource struct {
	url, amqpURL string // the flags

	http       *http.Client
	base, amqp *url.URL
	overview   brokerOverview
	link       *sourceLink // nil, or open in linkVHost
	linkVHost  string
	linkName   string // unique to the link

	policies     map[policyScope][]*policy.Policy
	hasInventory bool // a survey has used it

	lag     time.Duration // for how long a message can be missing from surveys
	timeout time.Duration // of a request; 0 for requestTimeout
}

type brokerOverview struct {
	ClusterName  string `json:"cluster_name"`
	Version      string `json:"product_version"`
	Runtime      string `json:"erlang_full_version"`
	NoStatistics bool   `json:"disable_stats"`
	Listeners    []struct {
		Protocol string
		Port     int
	}
}

// isFireMQ cannot use the product name, which is a setting.
func (o *brokerOverview) isFireMQ() bool { return strings.HasPrefix(o.Runtime, "Go ") }

// port returns 0 if no listener has the protocol.
func (o *brokerOverview) port(protocol string) int {
	for _, l := range o.Listeners {
		if l.Protocol == protocol {
			return l.Port
		}
	}
	return 0
}

func (s *migrationSource) open(ctx context.Context, client *http.Client) (err error) {
	s.base, err = url.Parse(s.url)
	if err != nil || s.base.User == nil || s.base.Host == "" || s.base.Scheme != "http" && s.base.Scheme != "https" {
		return usagef("set --from to http://USER:PASSWORD@HOST:15672 or https://..., with special characters percent-encoded")
	}
	if s.amqpURL != "" {
		if uri, err := linkdef.ParseURI(s.amqpURL); err != nil {
			return usagef("--from-amqp: %s", err)
		} else if uri.Local || uri.VHost != "/" {
			return usagef("--from-amqp needs a host and no vhost; select a vhost with --vhost")
		}
	}
	s.http = client
	if err := s.get(ctx, ops.GetOverview.At(), &s.overview); err != nil {
		return err
	}
	scheme, port := "amqp", cmp.Or(s.overview.port("amqp"), 5672)
	if s.base.Scheme == "https" { // the password must not fall back to plain text
		scheme, port = "amqps", cmp.Or(s.overview.port("amqp/ssl"), 5671)
	}
	s.amqp = &url.URL{Scheme: scheme, Host: net.JoinHostPort(s.base.Hostname(), strconv.Itoa(port))}
	if s.amqpURL != "" {
		s.amqp, _ = url.Parse(s.amqpURL) // validated above
	}
	s.amqp.User = cmp.Or(s.amqp.User, s.base.User)
	return nil
}

// name is the source in a sentence, where "FireMQ" alone is the destination.
func (s *migrationSource) name() string {
	switch {
	case s.overview.isFireMQ():
		return "the source FireMQ"
	case s.overview.Runtime == "": // it has not responded yet
		return "the source"
	}
	return "RabbitMQ"
}

// apiURL omits the password.
func (s *migrationSource) apiURL() string {
	return s.base.Scheme + "://" + s.base.Host + strings.TrimSuffix(s.base.EscapedPath(), "/")
}

func (s *migrationSource) get(ctx context.Context, call ops.Call, into any) error {
	ctx, cancel := context.WithTimeout(ctx, cmp.Or(s.timeout, requestTimeout))
	defer cancel()
	password, _ := s.base.User.Password()
	client := apiclient.Client{URL: s.apiURL(), User: s.base.User.Username(), Password: password, HTTP: s.http}
	request := apiclient.NewRequest(call)
	address := client.URL + request.Path
	body, _, err := client.Do(ctx, request)
	if _, ok := errors.AsType[*apiclient.Unreachable](err); ok {
		return fmt.Errorf("cannot reach %s at %s: %w; check --from and the management plugin", s.name(), client.URL, err)
	}
	if r, ok := errors.AsType[*apiclient.Refusal](err); ok {
		status := errNotFound
		if r.Status != http.StatusNotFound {
			status = fmt.Errorf("%d %s", r.Status, http.StatusText(r.Status))
		}
		return fmt.Errorf("GET %s: %w; --from needs %s's management URL and an administrator", address, status, s.name())
	}
	if err == nil {
		err = api.Decode(body, into)
	}
	if err != nil {
		return fmt.Errorf("GET %s: invalid response: %w", address, err)
	}
	return nil
}

// vhostPath is a vhost as the path of an AMQP URI.
func vhostPath(vhost string) string {
	return "/" + strings.ReplaceAll(url.PathEscape(vhost), "@", "%40")
}

// uri includes the password.
func (s *migrationSource) uri(vhost string) string { return withVHost(*s.amqp, vhost) }

func withVHost(u url.URL, vhost string) string {
	u.Path, u.RawPath = "/"+vhost, vhostPath(vhost)
	return u.String()
}

// inspect counts over AMQP, because RabbitMQ's management statistics lag by seconds.
func (s *migrationSource) inspect(ctx context.Context, q *migratedQueue) (counts amqp.Queue, err error) {
	if s.link == nil || s.linkVHost != q.VHost {
		err = s.connect(ctx, q.VHost)
	}
	if err == nil {
		counts, err = s.link.QueueDeclarePassive(q.Name, false, false, false, false, nil)
	}
	if err != nil {
		s.close()
		err = fmt.Errorf("cannot query %s at %s: %w", s.name(), s.amqp.Host, err)
	}
	return counts, err
}

// recount follows an inspect that found no messages. A quorum queue also reports none while it
// recovers or is overloaded, but it answers basic.get only from its current state.
func (s *migrationSource) recount(ctx context.Context, q *migratedQueue) (amqp.Queue, error) {
	d, found, err := s.link.Get(q.Name, false)
	if found || err != nil {
		s.close() // requeues the message
	}
	if found {
		return amqp.Queue{Messages: int(d.MessageCount) + 1}, nil
	}
	// A queue with a single active consumer refuses basic.get.
	if e, ok := errors.AsType[*amqp.Error](err); err != nil && !(ok && e.Code == amqp.ResourceLocked) {
		return amqp.Queue{}, err
	}
	return s.inspect(ctx, q)
}

func (s *migrationSource) connect(ctx context.Context, vhost string) error {
	s.close()
	uri, err := linkdef.ParseURI(s.uri(vhost))
	if err != nil {
		return err
	}
	s.linkName = "firemq migrate " + rand.Text()
	s.link, err = dialSource(ctx, uri, s.linkName, cmp.Or(s.timeout, requestTimeout))
	if err != nil {
		return err
	}
	s.linkVHost = vhost
	// Behind a port mapping, the listener's own port can belong to another broker.
	if name := s.link.Conn.Properties["cluster_name"]; s.amqpURL == "" && name != s.overview.ClusterName {
		return fmt.Errorf("that port belongs to another broker, %q", name)
	}
	return nil
}

func (s *migrationSource) close() {
	if s.link != nil {
		s.link.close()
		s.link = nil
	}
}
