package usage

// Disk divides the files of the journal and the streams.
type Disk struct {
	VHosts      int64 // the sum of their Size.Disk
	Trash       int64
	Reclaimable int64 // removed messages that compaction has yet to free
	Journal     int64 // the rest of the journal, mostly the unused part of its newest segment
}

// Total returns the size of the files.
func (d Disk) Total() int64 { return d.VHosts + d.Trash + d.Reclaimable + d.Journal }

// Files are the sizes that the storage reports.
type Files struct {
	Journal, Live, Reclaimable int64 // the last two are parts of the first
	TrashedMessages            int64 // counted for each queue
	TrashedStreams             int64
}

// AttributeDisk fits the Disk of the objects to the journal's live bytes, and sets the sums.
//
// On entry, Object.Disk has the bytes that are known to be on disk. Their sum is too high if queues
// share records, and the excess is then taken from those that may. It is too low if unacknowledged
// transient messages were paged, and the rest then goes to the objects that store more.
func (r *Report) AttributeDisk(f Files) {
	trash := &Object{Shared: true, Size: Size{Disk: f.TrashedMessages, Stored: Bytes{f.TrashedMessages}}}
	inJournal := []*Object{trash}
	for i := range r.VHosts {
		for j := range r.VHosts[i].Objects {
			o := &r.VHosts[i].Objects[j]
			o.Freeable = o.Disk
			if o.Kind != Stream {
				inJournal = append(inJournal, o)
			}
		}
	}
	rest := f.Journal - fit(inJournal, min(f.Live, f.Journal))
	r.Disk = Disk{Trash: trash.Disk + f.TrashedStreams, Reclaimable: min(f.Reclaimable, rest)}
	r.Disk.Journal = rest - r.Disk.Reclaimable
	for i := range r.VHosts {
		v := &r.VHosts[i]
		v.Disk = 0
		for j := range v.Objects {
			v.Disk += v.Objects[j].Disk
		}
		r.Disk.VHosts += v.Disk
	}
}

// fit returns the new sum of the objects' Disk, which is at most live.
func fit(objects []*Object, live int64) (sum int64) {
	var own, shared, unknown int64
	for _, o := range objects {
		unknown += o.Stored.Total() - o.Disk
		if o.Shared {
			shared += o.Disk
		} else {
			own += o.Disk
		}
	}
	excess := own + shared - live
	for _, o := range objects {
		switch {
		case excess <= 0:
			o.Disk += scale(o.Stored.Total()-o.Disk, -excess, unknown)
		case o.Shared:
			o.Freeable = max(o.Disk-excess, 0)
			o.Disk = scale(o.Disk, live-own, shared)
		default:
			o.Disk = scale(o.Disk, live, own)
		}
		o.Freeable = min(o.Freeable, o.Disk)
		sum += o.Disk
	}
	return sum
}

// scale returns n times part over whole, between 0 and n.
func scale(n, part, whole int64) int64 {
	if part >= whole {
		return n
	}
	if part <= 0 {
		return 0
	}
	return int64(float64(n) * float64(part) / float64(whole))
}
