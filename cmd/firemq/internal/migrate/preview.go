package migrate

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/firemq/firemq/internal/apiclient"
	"github.com/firemq/firemq/internal/jsonobject"
	"github.com/firemq/firemq/internal/moves"
	"github.com/firemq/firemq/internal/ops"
	"github.com/firemq/firemq/mgmt/api"
)

// The destination previews the import and each move. This file compares the results with the source.

// maxRisks bounds the effects without a certain loss that the report shows.
const maxRisks = 10

var (
	errOldDestination = errors.New("the destination cannot preview this migration, so nothing was changed; " +
		"upgrade it to the version of this command, or run its own firemq migrate")
	errNoStatistics = errors.New("waiting for the source's statistics, to compare them with the limits on FireMQ")
)

// refusal is a reason not to move a queue, which waiting does not remove.
type refusal string

func (r refusal) Error() string { return string(r) }

func refusef(format string, args ...any) error { return refusal(fmt.Sprintf(format, args...)) }

func isRefusal(err error) bool {
	_, ok := errors.AsType[refusal](err)
	return ok
}

func (m *migration) previewImport() error {
	var p api.Preview
	p.Import = &m.report.ImportReport
	warnings, notes := slices.Clone(m.report.Warnings), slices.Clone(m.report.Notes) // which the response overwrites
	call := ops.ImportDefinitions.At()
	call.Document = m.document
	call.Preview = true
	err := m.request(call, &p)
	if apiclient.IsNotFound(err) {
		return errOldDestination
	}
	if err != nil {
		return fmt.Errorf("check the definitions: %w", err)
	}
	m.report.Warnings = append(m.report.Warnings, warnings...)
	m.report.Notes = append(m.report.Notes, notes...)
	for i, e := range p.Effects {
		if e.Lost.Total+e.DeadLettered > 0 || (p.AtRisk > 0 || p.Uncounted) && i < maxRisks {
			m.warn("the definitions affect the destination: %s", e.Description)
		}
	}
	if p.Lost > 0 && !m.o.AllowDrops {
		m.importRefusal = refusef("the definitions are not copied, because the destination would lose %d messages; "+
			"change the source's policies, or add --allow-drops", p.Lost)
		m.warn("%s", m.importRefusal)
	} else if p.Uncounted && !m.o.AllowDrops {
		m.importRefusal = refusef("the definitions are not copied, because they affect a link whose backlog is unknown; " +
			"check the link, and add --allow-drops")
		m.warn("%s", m.importRefusal)
	}
	return nil
}

// previewMoves reports what a move of each queue would meet after the import.
func (m *migration) previewMoves(ctx context.Context) error {
	if len(m.queues) == 0 {
		return nil
	}
	forecasts, err := m.forecast(ctx, m.document, m.queues...)
	if err == nil {
		err = m.readRequeues()
	}
	if err != nil {
		return err
	}
	for i, q := range m.queues {
		q.forecast = forecasts[i]
		if q.Messages == 0 {
			continue
		}
		f := q.forecast
		if err := m.judge(ctx, q); isRefusal(err) {
			m.warn("%s is not moved: %s", q, err)
			continue
		}
		if cause := q.unstored(); cause != "" {
			m.warn("%s is moved because of --allow-drops: %s", q, cause)
		}
		switch {
		case f.NeedsBytes:
			m.warn("%s may not fit into its %s: the source has not reported its size", q, f.Limit)
		case f.Room < q.left && f.Rejects:
			m.warn("%s has room for %d of %d messages within its %s; the others wait on the source", q, f.Room, q.left, f.Limit)
		case f.Room < q.left:
			m.warn("%s %s: only %d of %d fit into its %s", q, describeOverflow(&f), f.Room, q.left, f.Limit)
		}
		if f.MessageTTL != moves.None {
			m.note("%s: the message-ttl of %d ms starts again at the move", q, f.MessageTTL)
		}
		if f.Expires != moves.None {
			m.note("%s is deleted once it is unused for %d ms; the command renews it while it runs", q, f.Expires)
		}
		m.noteWorkQueue(q)
		if f.Deduplicates {
			m.note("%s deduplicates messages; the move bypasses that, so all of them arrive", q)
		}
	}
	return nil
}

// noteWorkQueue describes the source's limits, which apply to a move as to any consumer.
func (m *migration) noteWorkQueue(q *migratedQueue) {
	if limits := q.settings.Limits; limits.Rate > 0 {
		m.warn("%s has a delivery-rate of %g on the source, so its move takes at least %s; remove a policy's rate there first",
			q, limits.Rate, limits.TimeFor(q.left).Truncate(time.Millisecond))
	}
	if n := q.settings.Limits.MaxUnacked; n > 0 {
		m.note("%s has a max-unacked of %d on the source, which can slow its move", q, n)
	}
	if q.settings.GroupBy != "" {
		m.note("%s has message groups; the move keeps their order, and a group that waits for a retry moves after it", q)
	}
}

// forecast asks the destination about the ready messages of queues. document is nil, or the
// definitions that it has yet to import.
func (m *migration) forecast(ctx context.Context, document map[string]any, queues ...*migratedQueue) ([]moves.Forecast, error) {
	var question moves.Question
	if document != nil {
		question.Definitions = jsonobject.Encode(document)
	}
	for _, q := range queues {
		a := moves.Arrival{VHost: q.VHost, Queue: q.Name, Messages: q.left, Bytes: moves.None, DeadLetterExchange: q.settings.DeadLetterExchange}
		if document != nil {
			a.Arguments = q.settings.arguments
		}
		question.Arrivals = append(question.Arrivals, a)
	}
	forecasts, err := m.ask(question)
	if err != nil {
		return nil, err
	}
	again := false // few queues need a size, and each size takes a request to the source
	for i, q := range queues {
		if !forecasts[i].NeedsBytes || q.left == 0 {
			continue
		}
		again = true
		question.Arrivals[i].Bytes, err = m.source.bytesOf(ctx, q)
		if err != nil {
			return nil, err
		}
	}
	if again {
		return m.ask(question)
	}
	return forecasts, nil
}

func (m *migration) ask(question moves.Question) (forecasts []moves.Forecast, _ error) {
	err := m.request(ops.CheckMoves.With(question), &forecasts)
	switch {
	case apiclient.IsNotFound(err):
		return nil, errOldDestination
	case err != nil:
		return nil, fmt.Errorf("preview the move: %w", err)
	case len(forecasts) != len(question.Arrivals):
		return nil, errors.New("preview the move: invalid response; check --url")
	}
	for _, f := range forecasts {
		m.unsynced = m.unsynced || f.Storage != nil && f.Storage.NoSync && !f.Storage.InMemory
	}
	return forecasts, nil
}

// judge returns a refusal if a move could lose messages, given q.forecast.
func (m *migration) judge(ctx context.Context, q *migratedQueue) error {
	f := q.forecast
	if f.Missing {
		return refusef("on FireMQ: queue %s not found; declare it, or run the command without --messages-only", q.Name)
	}
	if m.o.AllowDrops {
		return nil
	}
	if cause := q.unstored(); cause != "" {
		return refusef("%s, or add --allow-drops", cause)
	}
	if err := m.checkRequeues(q); err != nil {
		return err
	}
	if cause := m.earlyExpiry(ctx, q); cause != "" {
		return refusef("FireMQ could drop messages: %s, or add --allow-expiry or --allow-drops", cause)
	}
	switch {
	case f.Room >= q.left || f.Rejects:
		return nil
	case f.NeedsBytes && !m.source.overview.NoStatistics:
		return errNoStatistics
	}
	// A dead letter is not lost, but it has not reached its queue either.
	return refusef("FireMQ %s: only %d of %d fit into its %s; "+
		"change its limit, consume some messages first, or add --allow-drops", describeOverflow(&f), f.Room, q.left, f.Limit)
}

func describeOverflow(f *moves.Forecast) string {
	switch {
	case f.Lost == nil:
		return "could drop messages"
	case *f.Lost == 0:
		return "would dead-letter messages"
	}
	return fmt.Sprintf("could drop messages (up to %d)", *f.Lost)
}

// earlyExpiry returns the cause and the fix if the destination could discard a message that the source
// would keep or dead-letter.
func (m *migration) earlyExpiry(ctx context.Context, q *migratedQueue) string {
	f, src := q.forecast, q.settings
	switch {
	case m.o.AllowExpiry:
	case shorter(f.MessageTTL, src.Config.MessageTTL):
		return fmt.Sprintf("its message-ttl of %d ms is shorter than on the source; change its limit", f.MessageTTL)
	case shorter(f.Expires, src.Config.Expires):
		return fmt.Sprintf("its expires of %d ms is shorter than on the source; change its limit", f.Expires)
	case src.DeadLetterExchange != nil && !f.DeadLetters && !f.Storage.Stream: // any message can have a TTL of its own
		return "its expired messages reach no dead-letter queue; give it the source's dead-letter exchange and bind a queue"
	case f.MessageTTL == moves.None:
	case f.DeadLetters && !shorter(f.MessageTTL, f.Expires):
		return fmt.Sprintf("its expires of %d ms can delete it before the new TTL dead-letters them; let them expire on the source", f.Expires)
	case f.DeadLetters:
	case shorter(f.MessageTTL, src.ownTTL) && !m.source.expiresWithin(ctx, q, f.MessageTTL):
		return fmt.Sprintf("its message-ttl of %d ms comes from a policy, so messages from before that policy would begin to expire; "+
			"remove the key on the destination until a run with --messages-only has moved them", f.MessageTTL)
	}
	return ""
}

// shorter compares two times that can be moves.None.
func shorter(a, b int64) bool { return a != moves.None && (b == moves.None || a < b) }

// lifetime returns the ms after which the destination discards a message that has no consumer, or
// moves.None.
func (q *migratedQueue) lifetime() int64 {
	f := q.forecast
	if !f.DeadLetters && shorter(f.MessageTTL, f.Expires) {
		return f.MessageTTL
	}
	return f.Expires
}
