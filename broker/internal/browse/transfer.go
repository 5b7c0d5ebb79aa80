package browse

import (
	"cmp"
	"time"

	"github.com/firemq/firemq/broker/internal/base"
	"github.com/firemq/firemq/broker/message"
	"github.com/firemq/firemq/frames/table"
)

// Action is the operation that a Transfer applies to its messages.
type Action uint8

const (
	Copy Action = iota
	Move
	Delete
	Replay // move a dead letter back to its origin
)

// Transfer is a request to apply an action to ready or scheduled messages, as From selects them.
type Transfer struct {
	Browse // Limit counts only the messages for which the action succeeds
	Deed   Action
	To     string // the target queue of Copy and Move
	Held   bool   // Queue names an exchange, whose held messages are the source
	// Through makes Replay publish to the original exchange with the original routing keys, rather than
	// directly to the original queue.
	Through bool
	// AllowDrops continues when a destination drops or dead-letters messages to make room.
	AllowDrops bool
	// ForbidDrops overrides a broker that makes AllowDrops the default.
	ForbidDrops bool
	// Selection limits the action to the messages of a preview or a page. A cursor that continues a
	// transfer has its own.
	Selection Selection
}

// Transferred is the result of a Transfer.
type Transferred struct {
	Page
	Done   int
	Failed int         // selected messages that stay in their queue
	Reason *base.Error // the error of the first failed message
	// Dropped counts the messages that have left destinations under AllowDrops.
	Dropped int
}

// transferBatch is the most messages in a batch.
const transferBatch = 128

// Executor applies the action of a Transfer. It counts each message in the result's Done or Failed,
// unless a consumer takes the message first.
type Executor interface {
	// Add adds a message to the batch. m is valid only during the call.
	Add(m *Browsed)
	// Execute applies the action to the batch, and empties it. An error ends the transfer.
	Execute() *base.Error
	// BatchBytes returns the size at which a batch ends, which bounds the memory of its copies.
	BatchBytes() int64
	// NeedsBodies reports whether the next batch must have Browsed.Msg.
	NeedsBodies() bool
	// Stopped reports that all further messages fail. They are counted, and no request should follow.
	Stopped() bool
}

// Select passes the messages of req to x in batches, and records its progress in result.Page. The
// limits of req apply to all batches together. Errors: PreconditionFailed (a stale selection), and
// those of x.
func (b *Browser) Select(req *Transfer, result *Transferred, x Executor) *base.Error {
	selection, err := b.restrict(req)
	if err != nil {
		return err
	}
	result.Page = Page{Next: req.From, More: true, Selection: selection}
	if req.From.Stage == StageReady && req.From.place.Key >= minShifted { // BeforeSequence was given a shifted number
		result.Next = BeforeSequence(b.Numbering.shiftFrom)
	}
	err = b.runBatches(req, result, x)
	result.Next.selection = selection
	result.More = result.More && !x.Stopped()
	return err
}

// restrict limits later scans to the selection of req, which it returns.
func (b *Browser) restrict(req *Transfer) (Selection, *base.Error) {
	selection := cmp.Or(req.From.selection, req.Selection, b.selectAll())
	if selection.run != b.Numbering.run && b.Removed != nil {
		return selection, base.Errorf(base.PreconditionFailed, "a restart or failover has interrupted the restore; start it again for the remaining messages")
	}
	if selection.run != b.Numbering.run {
		return selection, base.Errorf(base.PreconditionFailed,
			"the selection is from another queue, or from before a restart or failover; select the messages again")
	}
	if b.Removed != nil {
		b.coverRemoved(selection)
		return selection, nil
	}
	b.covers = func(m *Browsed) bool {
		// A preview has promised to skip unacked messages. A sequence number names its message anyway.
		unseen := req.Sequences == nil && req.Selection.mayBeUnseen(m, b.requeues)
		return selection.covers(m, req.Deed) && !unseen
	}
	return selection, nil
}

func (b *Browser) runBatches(req *Transfer, result *Transferred, x Executor) *base.Error {
	batch := req.Browse
	for result.More && (req.withinLimits(result) || x.Stopped()) && batch.Time >= 0 {
		began := time.Now()
		batch.From = result.Next
		batch.Limit = transferBatch
		if req.Limit > 0 {
			batch.Limit = min(transferBatch, req.Limit-result.Done)
		}
		if req.Scan > 0 {
			batch.Scan = req.Scan - result.Scanned
		}
		if x.Stopped() {
			batch.Limit, batch.Scan = transferBatch, 0
		}
		b.SkipBodies = !x.NeedsBodies()
		size := 0
		page := b.scan(&batch, func(m *Browsed) bool {
			size += m.Size
			x.Add(m)
			return int64(size) < x.BatchBytes()
		})
		batch.Skip = 0
		result.Next, result.More = page.Next, page.More
		result.Scanned += page.Scanned
		result.Shown += page.Shown
		if err := x.Execute(); err != nil {
			return err
		}
		if req.Sequences != nil && result.Done+result.Failed >= len(req.Sequences) {
			result.More = false
		}
		if batch.Time > 0 {
			batch.Time -= time.Since(began)
			if batch.Time <= 0 { // 0 would mean no limit
				break
			}
		}
	}
	return nil
}

func (req *Transfer) withinLimits(result *Transferred) bool {
	return (req.Limit == 0 || result.Done < req.Limit) && (req.Scan == 0 || result.Scanned < req.Scan)
}

// Origin is the route that a message took before it was last dead-lettered. Its strings may alias
// the message.
type Origin struct {
	Cause
	Exchange   string
	Keys       [][]byte         // at least one
	Properties table.Properties // for routing the message again
}

// Origin reads the x-death header of m.Msg. A publisher can set that header, so the caller must
// check its permissions on the result. Errors: InternalError, PreconditionFailed.
func (b *Browser) Origin(m *Browsed) (Origin, *base.Error) {
	props, err := b.Properties(m.Msg)
	if err != nil {
		return Origin{}, base.Errorf(base.InternalError, "the properties of message %d cannot be read", m.Seq)
	}
	return originOf(m, props)
}

// originOf is the one rule by which messages are replayed, grouped and filtered by cause.
func originOf(m *Browsed, props table.Properties) (Origin, *base.Error) {
	deaths, _ := props.Headers.Get("x-death")
	if deaths.Kind != table.Array || len(deaths.List) == 0 || deaths.List[0].Kind != table.Nested {
		return Origin{}, base.Errorf(base.PreconditionFailed, "message %d is not a dead letter: it has no x-death", m.Seq)
	}
	latest := deaths.List[0].Table
	exchange, _ := latest.Get("exchange")
	from, _ := latest.Get("queue")
	keys, _ := latest.Get("routing-keys")
	o := Origin{Cause: Cause{from.Str, "unknown"}, Exchange: exchange.Str, Properties: props}
	if reason, _ := latest.Get("reason"); isName(reason) && reason.Str != "" {
		o.Reason = reason.Str
	}
	for _, key := range keys.List {
		if isName(key) {
			o.Keys = append(o.Keys, []byte(key.Str))
		}
	}
	if !isName(exchange) || !isName(from) || from.Str == "" || len(o.Keys) == 0 {
		return Origin{}, base.Errorf(base.PreconditionFailed, "x-death of message %d does not name its origin", m.Seq)
	}
	return o, nil
}

func isName(v table.Value) bool { return v.Kind == table.String && len(v.Str) <= message.MaxName }
