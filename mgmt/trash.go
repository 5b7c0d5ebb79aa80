package mgmt

import (
	"cmp"
	"slices"
	"strconv"
	"time"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/internal/ops"
	"github.com/firemq/firemq/internal/private"
	"github.com/firemq/firemq/mgmt/api"
	"github.com/firemq/firemq/mgmt/internal/findings"
)

var (
	errNoTrashSource = badRequest("source is missing: name a queue, stream or topic, or an exchange with held")
	errNoTrashAge    = badRequest("the trash does not keep the age of a message; select the time of its removal with since and until")
)

func (r *request) trash() *broker.Trash { return r.s.opt.Broker.Trash() }

func listTrash(r *request, input input[ops.TrashListQuery]) error {
	in, err := input.decode()
	if err != nil {
		return err
	}
	f, err := trashFilterOf(ops.TrashSelection(in.TrashQuery))
	if err != nil {
		return err
	}
	entries, stats := r.readableTrash(f), r.trash().Stats()
	shown := entries[:min(len(entries), in.Count)]
	list := ops.Trash{Enabled: stats.Enabled, Keep: stats.Keep, Omitted: len(entries) - len(shown)}
	if r.seesAll() && stats.Enabled {
		list.Bytes, list.MaxBytes = &stats.Bytes, &stats.MaxBytes
	}
	for _, e := range shown {
		list.Entries = append(list.Entries, ops.TrashEntry{
			ID: e.ID, Object: objectOf(e.Object), Reason: e.Reason.String(), NoDestination: e.NoDestination, By: e.By,
			Messages: e.Messages, Bytes: e.Bytes, Evicted: e.Evicted, FirstAt: e.First, LastAt: e.Last,
			KeptUntil: e.KeptUntil, SourceDeleted: e.SourceDeleted, VHostDeleted: e.VHostDeleted,
		})
	}
	return r.ok(list)
}

// readableTrash returns the user's entries in the vhost of the path, or else in all, newest first.
func (r *request) readableTrash(f broker.TrashFilter) (entries []broker.TrashEntry) {
	if vhost, ok := r.vars["vhost"]; ok {
		return r.trashIn(vhost, f)
	}
	listed := map[string]bool{}
	for _, e := range r.trash().Entries(f) {
		switch {
		case e.VHostDeleted && r.user.HasTag(tagAdministrator):
			entries = append(entries, e)
		case !e.VHostDeleted && !listed[e.VHost]:
			listed[e.VHost] = true
			entries = append(entries, r.trashIn(e.VHost, f)...)
		}
	}
	slices.SortStableFunc(entries, func(a, b broker.TrashEntry) int { return cmp.Compare(b.ID, a.ID) })
	return entries
}

// trashIn returns nil if the user may not open the vhost.
func (r *request) trashIn(vhost string, f broker.TrashFilter) []broker.TrashEntry {
	c, e := r.connectTo(vhost)
	if e != nil {
		return nil
	}
	defer c.Close()
	return r.trash().List(c, f)
}

func browseTrash(r *request, input input[ops.TrashBrowseQuery]) error {
	in, err := input.decode()
	if err != nil {
		return err
	}
	f, err := trashFilterOf(ops.TrashSelection(in.TrashQuery))
	switch {
	case err != nil:
		return err
	case f.Name == "":
		return errNoTrashSource
	case in.OlderThan.Present || in.NewerThan.Present:
		return errNoTrashAge
	case in.State != nil:
		return badRequest("removed messages have no state; use removal_reason")
	}
	stream := false
	err = r.act(func(c *broker.Conn) error {
		stream = r.trash().IsStream(c, f)
		return nil
	})
	if err != nil {
		return err
	}
	a, g, err := r.browse(&in.BrowseQuery, stream)
	if err != nil {
		return err
	}
	a.Queue = f.Name
	browse := func(c *broker.Conn, a *broker.Browse, each func(*broker.Browsed) bool) (broker.Page, *broker.Error) {
		return r.trash().Browse(c, f, a, func(m *broker.Browsed, l broker.TrashLabel, removedAt int64) bool {
			g.removal = &api.Removal{ID: l.ID, Reason: l.Reason.String(), At: removedAt}
			return each(m)
		})
	}
	return r.browseWith(browse, &in.BrowseQuery, a, g)
}

func restoreTrash(r *request, input input[ops.TrashRestore]) error {
	in, err := input.decode()
	if err != nil {
		return err
	}
	f, err := trashFilterOf(in.TrashSelection)
	switch {
	case err != nil:
		return err
	case f.Name == "":
		return errNoTrashSource
	case in.Filter != nil && (in.Filter.OlderThan.Present || in.Filter.NewerThan.Present):
		return errNoTrashAge
	case in.State != "":
		return badRequest("messages in the trash have no state; omit it")
	case in.To != nil && *in.To == "":
		return badRequest("to is empty: name a queue, or omit it to restore to the source")
	case r.review.MaxLost != nil:
		return errMaxLostOfTransfer
	case in.Pattern:
		return r.restoreQueues(in, f)
	case in.LastID.Present:
		return badRequest("last_id needs a pattern; use id for one entry")
	}
	a := &broker.Transfer{Deed: broker.Move, To: *cmp.Or(in.To, new(""))}
	in.All = in.All || in.Filter == nil
	if err := r.prepareTransfer(a, &in.MessageSelection, in.AllowDrops); err != nil {
		return err
	}
	a.Queue = f.Name
	return r.act(func(c *broker.Conn) error {
		done, e := r.trash().Restore(c, f, a)
		return r.transferred(&done, e, ops.NotInTrash)
	})
}

func restoreVHost(r *request, input input[ops.DeletedVHost]) error {
	id, err := deletedVHostID(input)
	if err != nil {
		return err
	}
	if r.review.MaxLost != nil {
		return errMaxLostOfTransfer
	}
	done, e := r.trash().RestoreVHost(r.vars["vhost"], id, r.review)
	if r.review.Stopped { // a vhost without messages has something to restore too
		done.Objects = []broker.Object{{Kind: "vhost", VHost: r.vars["vhost"], Name: r.vars["vhost"]}}
	}
	return r.transferred(&done, e, ops.NotInTrash)
}

func restoredOf(done *broker.TrashRestored) *api.Restored {
	if len(done.Objects)+len(done.Notes) == 0 {
		return nil
	}
	restored := &api.Restored{Notes: done.Notes}
	for _, o := range done.Objects {
		restored.Objects = append(restored.Objects, objectOf(o))
	}
	return restored
}

// setMissing also sets Reason, which is how clients of earlier releases recognize an incomplete action.
func setMissing(result *api.Transferred, restored *broker.TrashRestored) {
	m := private.Of(restored).Missing()
	if m == nil || !m.Any() {
		return
	}
	result.Missing = &api.Missing{Messages: m.Messages, Objects: m.Objects, AtLeast: m.AtLeast || m.Unknown, Withheld: m.Withheld, Reason: m.String()}
	result.Reason = cmp.Or(result.Reason, result.Missing.Reason)
}

// readableEvictions returns the early evictions that the user may see.
func (r *request) readableEvictions() (list []findings.Eviction) {
	trash, listed := private.Of(r.trash()), map[string]bool{}
	all := trash.Evictions(nil)
	readable := all[:0:0]
	for _, e := range all {
		switch {
		case e.VHostDeleted && r.user.HasTag(tagAdministrator):
			readable = append(readable, e)
		case !e.VHostDeleted && !listed[e.VHost]:
			listed[e.VHost] = true
			if c, refused := r.connectTo(e.VHost); refused == nil {
				readable = append(readable, trash.Evictions(c)...)
				c.Close()
			}
		}
	}
	for _, e := range readable {
		list = append(list, findings.Eviction{Object: e.Object, ID: e.ID, At: e.At, What: e.Missing.What(), Why: e.Missing.Why()})
	}
	return list
}

func emptyTrash(r *request, input input[ops.TrashErasure]) error {
	in, err := input.decode()
	if err != nil {
		return err
	}
	f, err := trashFilterOf(in.TrashSelection)
	if err != nil {
		return err
	}
	if f == (broker.TrashFilter{}) && !in.All {
		return badRequest(`nothing is selected: name a source or another condition, or add --all ("all": true)`)
	}
	return r.act(func(c *broker.Conn) error { return r.erased(r.trash().Empty(c, f)) })
}

func emptyVHost(r *request, input input[ops.DeletedVHost]) error {
	id, err := deletedVHostID(input)
	if err != nil {
		return err
	}
	return r.erased(r.trash().EmptyVHost(r.vars["vhost"], id, r.review))
}

func emptyVHosts(r *request, input input[ops.AllDeletedVHosts]) error {
	in, err := input.decode()
	if err != nil {
		return err
	}
	if !in.All {
		return badRequest(`nothing is selected: add "all": true`)
	}
	vhosts, messages, e := private.Of(r.trash()).EmptyVHosts(r.review)
	if e != nil {
		return refusal(e)
	}
	return r.ok(ops.ErasedVHosts{VHosts: vhosts, Messages: messages})
}

func (r *request) erased(messages int, e *broker.Error) error {
	if e != nil {
		return refusal(e).ifMissing(ops.NotInTrash)
	}
	return r.ok(ops.Erased{Messages: messages})
}

func deletedVHostID(input input[ops.DeletedVHost]) (uint64, error) {
	in, err := input.decode()
	if err != nil {
		return 0, err
	}
	f, err := trashFilterOf(ops.TrashSelection{ID: in.ID})
	return f.ID, err
}

// trashFilterOf refuses empty conditions, because an unset variable in a script would select more.
func trashFilterOf(in ops.TrashSelection) (f broker.TrashFilter, err error) {
	f = broker.TrashFilter{Name: in.Source.Text(), Held: in.Held}
	if f.Name == "" && (in.Source.Present || in.Held) {
		return f, errNoTrashSource
	}
	if in.ID.Present {
		f.ID, err = strconv.ParseUint(in.ID.String(), 10, 64)
		if err != nil || f.ID == 0 {
			return f, badRequest("id must be a positive number from the list of the trash")
		}
	}
	if in.Cause.Present {
		f.Reason, err = broker.ParseTrashReason(in.Cause.String())
		if err != nil {
			return f, badRequest(err.Error())
		}
		if f.Reason == 0 {
			return f, badRequest("the reason of the removal is empty: specify it, or omit it")
		}
	}
	f.Since, err = removalTime("since", in.Since)
	if err != nil {
		return f, err
	}
	f.Until, err = removalTime("until", in.Until)
	if f.Until != 0 && f.Until < f.Since {
		return f, badRequest("until is earlier than since; swap them")
	}
	return f, err
}

// removalTime returns Unix ms, and 0 only for an absent field. It accepts no age, which would select
// other messages in each request of a restore.
func removalTime(name string, field ops.Raw[string]) (int64, error) {
	if !field.Present {
		return 0, nil
	}
	t, err := time.Parse(time.RFC3339, field.Text())
	if err != nil {
		return 0, badRequestf("%s must be an RFC 3339 time such as 2025-01-31T08:00:00Z", name)
	}
	return max(t.UnixMilli(), 1), nil
}
