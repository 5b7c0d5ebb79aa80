package broker

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/cespare/xxhash/v2"

	"github.com/firemq/firemq/broker/internal/catalog"
	"github.com/firemq/firemq/broker/internal/store"
	"github.com/firemq/firemq/internal/dedup"
)

// An exchange with x-cache-persistence=disk keeps its keys in State records; see dedup.Cache.

// cacheRecordPrefix starts such a record. MQTT requires a first line of JSON, and skips unknown kinds.
const cacheRecordPrefix = `{"kind":"dedup",`

// cacheHeader returns the first line of the records of x.
func (x *liveExchange) cacheHeader() string {
	return fmt.Sprintf("%s\"cache\":\"%016x\"}\n", cacheRecordPrefix, xxhash.Sum64String(catalog.CacheID(&x.Exchange)+x.Name))
}

// cacheWriter stores the records of x in the state queue q. Like acks, they wait for no disk credit,
// because their messages are already in the journal.
func (x *liveExchange) cacheWriter(q *Queue) dedup.Writer {
	header := []byte(x.cacheHeader())
	return func(values [][]byte, drop []uint64) (uint64, store.Position) {
		size := 0
		for i := range values {
			values[i] = slices.Concat(header, values[i])
			size += len(values[i])
		}
		ids := make([]RecordID, len(drop))
		for i, id := range drop {
			ids[i] = RecordID(id)
		}
		// An atomic batch also seals the streams, whose messages could otherwise follow their keys.
		first, pos := q.appendRecords(&store.Batch{Atomic: true}, values, ids)
		q.b.disk.credit.Settle(0, int64(size))
		return uint64(first), pos
	}
}

// addDiskCache is the rest of addExchange for an exchange that asks for stored keys.
func (t *topology) addDiskCache(v *VHost, x *liveExchange) {
	v.usedDiskCache = true
	if !x.stored {
		return
	}
	x.cache = t.b.routes.DeduplicationCache(v.name, x.Name)
	if !t.recovering() { // otherwise loadDiskCaches follows
		x.cache.Persist(x.cacheWriter(t.declareHidden(v, stateQueue)), nil, 0)
	}
}

// storeKeys writes the keys of the turn's publishes, whose records must have been appended. It returns
// the position that their confirms wait for. No queue lock is held.
func (t *turn) storeKeys() store.Position {
	pos := dedup.Store(t.claims)
	clear(t.claims)
	t.claims = kept(t.claims)
	return pos
}

// loadDiskCaches follows recovery, and precedes all routing and changes of the topology.
func (b *Broker) loadDiskCaches() error {
	for _, v := range b.topo.vhosts {
		if !v.usedDiskCache { // spares the others a read of all their records
			continue
		}
		if err := (State{b, v}).loadDiskCaches(); err != nil {
			return fmt.Errorf("cannot load the deduplication keys of vhost '%s': %w", v.name, err)
		}
	}
	return nil
}

func (s State) loadDiskCaches() error {
	q, e := s.ensureQueue()
	if e != nil {
		return e
	}
	byHeader := map[string][]dedup.Record{}
	for _, id := range s.Recovered() {
		value, err := s.Read(id)
		if err != nil {
			return err
		}
		if bytes.HasPrefix(value, []byte(cacheRecordPrefix)) {
			header := string(value[:bytes.IndexByte(value, '\n')+1])
			byHeader[header] = append(byHeader[header], dedup.Record{ID: uint64(id), Value: value[len(header):]})
		}
	}
	var unused []RecordID
	for _, x := range s.v.exchanges {
		if x.cache == nil {
			continue
		}
		for _, id := range x.cache.Persist(x.cacheWriter(q), byHeader[x.cacheHeader()], s.b.opt.Now()) {
			unused = append(unused, RecordID(id))
		}
		delete(byHeader, x.cacheHeader())
	}
	// Earlier releases and Rules.TransientExchanges delete an exchange without its records.
	for _, records := range byHeader {
		for _, r := range records {
			unused = append(unused, RecordID(r.ID))
		}
	}
	q.appendRecord(new(store.Batch), nil, unused)
	return nil
}
