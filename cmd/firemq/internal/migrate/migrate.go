// Package migrate implements "firemq migrate", which copies a running RabbitMQ broker into FireMQ.
//
// A migration changes nothing until its report is confirmed. It then imports the definitions, moves
// the messages of queues in passes that run in FireMQ, and copies streams over the stream protocol.
// The source removes a message only after FireMQ has confirmed it. All progress is stored in the two
// brokers, so another run resumes an interrupted one.
//
// A pass reaches only ready messages. The migration therefore repeats rounds over all queues until
// surveys of the source find no message in any state. An empty source does not prove that the messages
// have arrived, so it ends by comparing the counts of both brokers (books.go).
package migrate

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/firemq/firemq/cmd/firemq/internal/console"
	"github.com/firemq/firemq/internal/apiclient"
	"github.com/firemq/firemq/internal/ops"
	"github.com/firemq/firemq/mgmt/api"
)

// migration is the state of one Run.
type migration struct {
	o     Options
	to    Destination
	calls context.Context // of requests to FireMQ, which must outlast an interruption to stop the shovels

	source               migrationSource
	fromStream, toStream streamEndpoint

	self     string         // the FireMQ user
	document map[string]any // the definitions to import
	history  history        // to store after the import
	queues   []*migratedQueue
	report   migrationReport

	importRefusal error   // the import would lose messages
	streamStorage *string // the result of streamVolatility, once it is known
	unsynced      bool    // a forecast has shown that the destination stores messages without an fsync

	selected   *regexp.Regexp                // --queues
	overAMQP10 *regexp.Regexp                // --amqp10-queues
	planned    map[api.Object]*migratedQueue // the queues to move and the streams to copy
	passes     int                           // started
	copied     int64                         // messages of streams
	verifying  bool                          // the last round found nothing to move or to wait for
}

type migrationReport struct {
	api.ImportReport
	Queues  []*migratedQueue `json:"queues"` // those with messages
	Streams []*migratedQueue `json:"streams,omitempty"`

	Unmovable []api.Contents `json:"unmovable,omitempty"`
}

// Run plans a migration, prints its report, and carries it out once it is confirmed.
func Run(ctx context.Context, to Destination, o Options) error {
	m := &migration{
		o: o, to: to, calls: ctx, planned: map[api.Object]*migratedQueue{},
		source:     migrationSource{url: o.From, amqpURL: o.FromAMQP},
		fromStream: streamEndpoint{flag: o.FromStream},
		toStream:   streamEndpoint{flag: o.ToStream},
	}
	return m.run(ctx)
}

func (m *migration) run(ctx context.Context) error {
	selected, err := regexp.Compile(m.o.Queues)
	if err != nil {
		return usagef("--queues: %s", err)
	}
	m.selected = selected
	m.overAMQP10, err = regexp.Compile(m.o.AMQP10Queues)
	if err != nil {
		return usagef("--amqp10-queues: %s", err)
	}
	if m.o.Timeout <= 0 {
		return usagef("--timeout must be positive")
	}
	defer m.source.close()
	if err := m.source.open(ctx, m.to.Client.HTTP); err != nil {
		return err
	}
	if o := m.source.overview; m.o.AMQP10Queues != "" && !o.isFireMQ() && strings.HasPrefix(o.Version, "3.") {
		return usagef("--amqp10-queues needs RabbitMQ 4, because earlier versions store all messages as AMQP 0-9-1; remove the flag")
	}
	m.pinDestination(ctx)
	if err := m.planDefinitions(ctx); err != nil {
		return err
	}
	if err := m.checkLogins(ctx); err != nil {
		return err
	}
	if err := m.checkTopology(ctx); err != nil {
		return err
	}
	if err := m.checkListeners(ctx); err != nil {
		return err
	}
	if !m.o.DefinitionsOnly {
		if err := m.planMessages(ctx); err != nil {
			return err
		}
	}
	if err := m.checkDistinct(ctx); err != nil {
		return err
	}
	if !m.o.DefinitionsOnly {
		err = m.planRemaining(ctx) // can close the connection that checkDistinct looks for
	}
	if err != nil {
		return err
	}
	if err := m.previewMoves(ctx); err != nil {
		return err
	}
	m.checkSync()
	m.checkProtocols(ctx)
	m.checkMQTT()
	if err := m.printReport(); err != nil || m.o.DryRun {
		return err
	}
	if m.importRefusal != nil {
		return m.importRefusal
	}
	if !m.o.Yes && !m.confirmed() {
		return errors.New("nothing was changed: answer yes, or use --yes")
	}
	if !m.o.MessagesOnly {
		call := ops.ImportDefinitions.At()
		call.Document = m.document
		if !m.o.AllowDrops {
			call.Common.MaxLost = ops.Set[uint](0)
		}
		if _, err := m.call(call); err != nil {
			return fmt.Errorf("import the definitions: %w", err)
		}
		if err := m.storeHistory(); err != nil {
			return err
		}
		if err := m.o.Say("definitions copied"); err != nil || m.o.DefinitionsOnly {
			return err
		}
	}
	return m.transfer(ctx)
}

func (m *migration) call(call ops.Call) ([]byte, error) {
	return m.to.Call(m.calls, call)
}

// request calls FireMQ's API and decodes the response.
func (m *migration) request(call ops.Call, into any) error {
	p, err := m.call(call)
	if err != nil {
		return err
	}
	return api.Decode(p, into)
}

// delete succeeds also if the object is missing.
func (m *migration) delete(call ops.Call) error {
	_, err := m.call(call)
	if apiclient.IsNotFound(err) {
		return nil
	}
	return err
}

func (m *migration) warn(format string, args ...any) {
	m.report.Warnings = append(m.report.Warnings, fmt.Sprintf(format, args...))
}

func (m *migration) note(format string, args ...any) {
	m.report.Notes = append(m.report.Notes, fmt.Sprintf(format, args...))
}

// planDefinitions lets the destination judge the definitions, so the report matches its version.
func (m *migration) planDefinitions(ctx context.Context) error {
	var self struct {
		Name string
		Tags []string
	}
	if err := m.request(ops.GetCurrentUser.At(), &self); err != nil {
		return err
	}
	if !slices.Contains(self.Tags, "administrator") {
		return errors.New("the FireMQ user needs the tag administrator")
	}
	m.self = self.Name
	if err := m.source.get(ctx, ops.ExportDefinitions.At(), &m.document); err != nil {
		return err
	}
	m.keepClusterName()
	m.omit("global_parameters", "name", "internal_cluster_id")
	m.omitWhere("global_parameters", isHistory) // of a FireMQ source's own migration
	keptUser := slices.ContainsFunc(m.objects("users"), func(u map[string]any) bool { return u["name"] == self.Name })
	shovels := 0
	if !m.o.WithShovels {
		shovels = m.omit("parameters", "component", "shovel")
	}
	if m.o.MessagesOnly {
		defer func() { m.document = nil }() // the previews must not assume an import
		return m.planRules()
	}
	if err := m.addInternalExchanges(ctx); err != nil {
		return err
	}
	if err := m.planRules(); err != nil {
		return err
	}
	if err := m.previewImport(); err != nil {
		return err
	}
	m.explainUpstreams()
	if keptUser {
		m.report.Notes = append(m.report.Notes, "user '"+self.Name+"' runs the migration and keeps its FireMQ password and tags")
	}
	if shovels > 0 {
		m.warn("shovels are not copied, because they would run on both brokers (found: %d); use --with-shovels to copy them", shovels)
	}
	return nil
}

// omit removes the objects of a section that have this value, and returns their number.
func (m *migration) omit(section, key, value string) int {
	return m.omitWhere(section, func(object map[string]any) bool { return object[key] == value })
}

func (m *migration) omitWhere(section string, matches func(map[string]any) bool) int {
	all, _ := m.document[section].([]any)
	kept := slices.DeleteFunc(all, func(item any) bool {
		object, _ := item.(map[string]any)
		return matches(object)
	})
	if len(kept) < len(all) {
		m.document[section] = kept
	}
	return len(all) - len(kept)
}

func (m *migration) checkListeners(ctx context.Context) error {
	var own brokerOverview
	if err := m.request(ops.GetOverview.At(), &own); err != nil {
		return err
	}
	seen := map[string]bool{"clustering": true, "clustering/ssl": true, "http/prometheus": true}
	for _, l := range m.source.overview.Listeners {
		if !seen[l.Protocol] && own.port(l.Protocol) == 0 {
			m.warn("%s listens for %s on port %d, and this FireMQ broker has no such listener", m.source.name(), l.Protocol, l.Port)
		}
		seen[l.Protocol] = true
	}
	return m.findStreamListeners(ctx, &own)
}

func (m *migration) planMessages(ctx context.Context) error {
	if err := m.source.readPolicies(ctx, m.o.VHost); err != nil {
		return err
	}
	var all []sourceQueue
	if err := m.source.get(ctx, listIn(m.o.VHost, &ops.ListQueues, &ops.ListVHostQueues, ops.QueueQuery{DisableStats: true}), &all); err != nil {
		return err
	}
	unselected := 0
	for _, found := range all {
		q := &migratedQueue{VHost: found.VHost, Name: found.Name, durable: found.Durable}
		switch {
		case !m.selected.MatchString(q.Name):
			unselected++
		case found.Exclusive:
			m.warn("%s is not moved: it is exclusive to its connection", q)
		case found.AutoDelete:
			m.warn("%s is not moved: it is auto-delete, so an interruption would delete its messages", q)
		case found.Type == "stream":
			err := m.planStream(ctx, q)
			if err != nil {
				return err
			}
		default:
			counts, err := m.source.inspect(ctx, q)
			if err != nil {
				return fmt.Errorf("%s: %w; check --from-amqp and the user's permissions in that vhost", q, err)
			}
			q.settings, err = m.source.settingsOf(found)
			if err != nil {
				return fmt.Errorf("%s: %w; exclude it with --queues", q, err)
			}
			q.amqp10 = m.o.AMQP10Queues != "" && m.overAMQP10.MatchString(q.Name)
			resumed := counts.Consumers == 1 && m.request(ops.GetShovel.At(q.VHost, q.shovelName()), new(api.Shovel)) == nil
			if counts.Consumers > 0 && !resumed {
				m.warn("%s has consumers; its migration finishes only after they have stopped", q)
			}
			m.explainDownstream(q)
			m.queues = append(m.queues, q)
			m.planned[q.object()] = q
			q.Messages, q.left = counts.Messages, counts.Messages
			if q.Messages > 0 {
				m.report.Queues = append(m.report.Queues, q)
			}
		}
	}
	if m.o.Queues != "" && unselected == len(all) {
		m.warn("--queues matches no queue of the source")
	}
	return nil
}

func (m *migration) printReport() error {
	r := m.report
	if m.o.JSON {
		return json.NewEncoder(m.o.Out).Encode(r)
	}
	o := m.source.overview
	p := fmt.Appendf(nil, "Source: %s\n", console.Printable(o.ClusterName+", version "+o.Version))
	if !m.o.MessagesOnly {
		p = append(p, "Definitions to copy:\n"...)
	}
	for _, section := range slices.Sorted(maps.Keys(r.Objects)) {
		if n := r.Objects[section]; n > 0 {
			p = fmt.Appendf(p, "%10d  %s\n", n, section)
		}
	}
	_, total := m.totals()
	p = fmt.Appendf(p, "Messages to move: %d\n", total)
	for _, q := range r.Queues {
		p = fmt.Appendf(p, "%10d  %s\n", q.Messages, q)
	}
	if r.Streams != nil {
		p = append(p, "Streams to copy, with their approximate lengths:\n"...)
	}
	for _, q := range r.Streams {
		p = fmt.Appendf(p, "%10d  %s\n", q.Messages, q)
	}
	if len(r.Unmovable) > 0 {
		p = append(p, "Messages that cannot be moved now:\n"...)
	}
	for _, c := range r.Unmovable {
		if m.planned[c.Object] != nil {
			c.Total -= c.States[ready]
		}
		p = fmt.Appendf(p, "%10d  %s\n", c.Total, describe(c))
	}
	for _, text := range r.Warnings {
		p = fmt.Appendln(p, "warning:", console.Printable(text))
	}
	for _, text := range r.Notes {
		p = fmt.Appendln(p, "note:", console.Printable(text))
	}
	_, err := fmt.Fprintf(m.o.Out, "%s\n", bytes.TrimSpace(p))
	return err
}

func (m *migration) confirmed() bool {
	if !m.o.MessagesOnly {
		fmt.Fprintln(m.o.Err, "FireMQ's users, permissions and policies with the same names will be replaced, except those that the notes name.")
	}
	if !m.o.DefinitionsOnly {
		fmt.Fprintf(m.o.Err, "The messages of queues will be removed from %s.\n", m.source.name())
	}
	fmt.Fprint(m.o.Err, "Continue? [y/N] ")
	answer, _ := bufio.NewReader(m.o.In).ReadString('\n') // no answer declines
	return slices.Contains([]string{"y", "yes"}, strings.ToLower(strings.TrimSpace(answer)))
}
