package migrate

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/firemq/firemq/cmd/firemq/internal/console"
	"github.com/firemq/firemq/internal/apiclient"
	wire "github.com/firemq/firemq/internal/frames/stream"
	"github.com/firemq/firemq/internal/linkdef"
	"github.com/firemq/firemq/internal/ops"
)

// streamEndpoint is a stream protocol listener. Its URL has the scheme amqp or amqps, so that linkdef
// reads its credentials and TLS parameters.
type streamEndpoint struct {
	flag string
	url  *url.URL // nil: there is no listener
}

var streamSchemes = map[string]string{"rabbitmq-stream": "amqp", "rabbitmq-stream+tls": "amqps"}

// resolve applies the flag, or else finds the broker's listener on the host of base.
func (e *streamEndpoint) resolve(flagName string, base url.URL, broker *brokerOverview) error {
	if e.flag == "" {
		port := broker.port(map[string]string{"amqp": "stream", "amqps": "stream/ssl"}[base.Scheme])
		if port != 0 {
			base.Host = net.JoinHostPort(base.Hostname(), strconv.Itoa(port))
			e.url = &base
		}
		return nil
	}
	scheme, rest, _ := strings.Cut(e.flag, ":")
	text := streamSchemes[scheme] + ":" + rest
	u, err := url.Parse(text)
	if err != nil || u.Port() == "" || u.Path != "" {
		return usagef("set %s to rabbitmq-stream://USER:PASSWORD@HOST:PORT or rabbitmq-stream+tls://..., without a vhost", flagName)
	}
	_, err = linkdef.ParseURI(text)
	if err != nil {
		return usagef("%s: %s", flagName, err)
	}
	u.User = cmp.Or(u.User, base.User)
	e.url = u
	return nil
}

// findStreamListeners logs in to FireMQ as RabbitMQ's user, which is copied with its permissions.
func (m *migration) findStreamListeners(ctx context.Context, own *brokerOverview) error {
	client, management := m.to.Client, m.to.URL
	dest := url.URL{Scheme: "amqp", Host: management.Host, User: m.source.amqp.User}
	if management.Scheme == "https" {
		dest.Scheme = "amqps"
	}
	if !client.UsesSocket(ctx) && dest.User.Username() == m.self { // that user keeps its FireMQ password
		dest.User = management.User
	}
	return cmp.Or(m.fromStream.resolve("--from-stream", *m.source.amqp, &m.source.overview), m.toStream.resolve("--to-stream", dest, own))
}

func (m *migration) planStream(ctx context.Context, q *migratedQueue) error {
	q.stream = true
	if m.fromStream.url == nil {
		how := "RabbitMQ's plugin rabbitmq_stream"
		if m.source.overview.isFireMQ() {
			how = "--stream 5552"
		}
		m.warn("%s is not copied: enable the source's stream listener (%s), or set --from-stream", q, how)
		return nil
	}
	if m.toStream.url == nil {
		m.warn("%s is not copied: start FireMQ with --stream 5552, or set --to-stream", q)
		return nil
	}
	cause, err := m.streamVolatility(q)
	switch {
	case err != nil:
		return err
	case cause != "" && !m.o.AllowDrops:
		m.warn("%s is not copied: %s, or add --allow-drops", q, cause)
		return nil
	case cause != "":
		m.warn("%s is copied because of --allow-drops: %s", q, cause)
	}
	occupied, err := m.hasOtherContent(q)
	if err != nil {
		return fmt.Errorf("%s: %w", q, err)
	}
	if occupied {
		m.warn("%s is not copied: the destination's stream already has other messages; "+
			"append to it with a shovel, or delete it if you do not need those", q)
		return nil
	}
	counts, err := m.source.inspect(ctx, q)
	if err != nil {
		return fmt.Errorf("%s: %w; check --from-amqp and the user's permissions in that vhost", q, err)
	}
	q.Messages = counts.Messages
	if m.report.Streams == nil {
		m.note("streams stay on %s; their copies get new offsets from 0 and the time of the copy, "+
			"and stored consumer offsets and publisher sequences are not copied", m.source.name())
	}
	m.report.Streams = append(m.report.Streams, q)
	m.planned[q.object()] = q
	return nil
}

// hasOtherContent reports whether FireMQ's stream has messages and no migration has written to it.
func (m *migration) hasOtherContent(q *migratedQueue) (bool, error) {
	var existing struct{ Messages int }
	err := m.request(ops.GetQueue.At(q.VHost, q.Name).Columns("messages"), &existing)
	if apiclient.IsNotFound(err) || err == nil && existing.Messages == 0 {
		return false, nil
	}
	tracking, err := m.call(ops.GetStreamTracking.At(q.VHost, q.Name))
	return !bytes.Contains(tracking, []byte(strconv.Quote(streamPublisher))), err
}

func (m *migration) copyStreams(ctx context.Context) error {
	failed := 0
	for i, q := range m.report.Streams {
		n, err := m.copyStream(ctx, q)
		m.copied += n
		if ctx.Err() != nil {
			return errInterrupted
		}
		if err == nil {
			continue
		}
		m.printProblem(q, err)
		failed++
		if isFinal(err) || i == len(m.report.Streams)-1 {
			continue
		}
		if outage := m.checkOutage(ctx, q.VHost); outage != nil {
			return outage
		}
	}
	if failed > 0 {
		return fmt.Errorf("%d of %d streams were not copied completely: fix the problems above and run the command again", failed, len(m.report.Streams))
	}
	return nil
}

// copyStream retries until the stream has made no progress for the timeout.
func (m *migration) copyStream(ctx context.Context, q *migratedQueue) (copied int64, err error) {
	s := &streamCopy{migratedQueue: q, source: &m.source, filterProperty: m.o.FilterProperty, last: -1}
	s.from, err = linkdef.ParseURI(withVHost(*m.fromStream.url, q.VHost))
	if err != nil {
		return 0, err
	}
	s.to, err = linkdef.ParseURI(withVHost(*m.toStream.url, q.VHost))
	if err != nil {
		return 0, err
	}
	if m.fromStream.flag == "" {
		s.clusterName = m.source.overview.ClusterName
	}
	q.progressed = time.Now()
	shown := q.progressed
	s.progress = func() {
		if time.Since(shown) >= logEvery {
			fmt.Fprintf(m.o.Err, "%s: copied %d messages\n", q, s.copied)
			shown = time.Now()
		}
	}
	removed := q.copy.removed
	for {
		err = nil
		if q.copy.before == nil {
			err = m.request(ops.GetQueue.At(q.VHost, q.Name), &q.copy.before)
		}
		if err == nil || apiclient.IsNotFound(err) { // an empty stream needs no copy
			err = s.attempt(ctx)
		}
		q.copy.complete = err == nil
		if err == nil || isFinal(err) || ctx.Err() != nil {
			break
		}
		m.printProblem(q, err)
		if time.Since(q.progressed) > m.o.Timeout {
			err = fmt.Errorf("no progress for %s", m.o.Timeout)
			break
		}
		time.Sleep(migrationPoll)
	}
	if q.copy.removed > removed {
		fmt.Fprintf(m.o.Err, "warning: %s: %s's retention removed messages before they were copied, so the copy has a gap\n", q, m.source.name())
	}
	return s.copied, err
}

func isFinal(err error) bool {
	for _, final := range []error{
		errOtherContent, errFilterValues, errOtherBroker,
		streamCode(wire.NoStream), streamCode(wire.AuthenticationFailure), streamCode(wire.AccessRefused),
	} {
		if errors.Is(err, final) {
			return true
		}
	}
	return false
}

func (m *migration) printProblem(q *migratedQueue, err error) {
	if err.Error() != q.problem {
		q.problem = err.Error()
		fmt.Fprintf(m.o.Err, "%s: %s\n", q, console.Printable(console.OneLine(err)))
	}
}
