package definitions

import (
	"bytes"
	"encoding/json"
	"fmt"
	"testing"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/broker/internal/catalog"
	"github.com/firemq/firemq/broker/internal/inventory"
	"github.com/firemq/firemq/internal/must"
)

// confusing resembles the keys that are searched for without a parser.
const confusing = "x\n  \"deleted\": [\n" + `,"definitions":{"op":"queue.declare","ID":2,]}}`

func savedTrash(t *testing.T, queues int) []byte {
	vhost := &catalog.Declarations{VHost: confusing, Meta: &catalog.VHostMeta{Description: confusing}}
	for i := range queues {
		vhost.Queues = append(vhost.Queues, catalog.QueueDef{VHost: confusing, Name: fmt.Sprint(confusing, i), ID: uint64(i + 2)})
	}
	queue := &catalog.Declarations{VHost: "/", Queues: []catalog.QueueDef{{VHost: "/", Name: confusing, ID: 1}}}
	return savedDocument(t, broker.Snapshot{VHosts: []string{"/"}, Deleted: []catalog.Deleted{
		{Deletion: catalog.Deletion{ID: 1, Kind: inventory.Queue, Name: confusing, Kept: []uint64{1}}, VHost: "/", Defs: queue},
		{Deletion: catalog.Deletion{ID: 2, Kind: inventory.VHost, Name: confusing, Kept: []uint64{3}}, VHost: confusing, Defs: vhost},
	}})
}

func savedDocument(t *testing.T, s broker.Snapshot) []byte {
	var out bytes.Buffer
	must.Succeed(t, Encode(&out, &s))
	return out.Bytes()
}

func TestDeletedObjectsSurviveEachDecoding(t *testing.T) {
	saved := savedTrash(t, 5)
	var indented bytes.Buffer
	must.Succeed(t, json.Indent(&indented, saved, "", " "))
	for _, input := range [][]byte{saved, indented.Bytes()} {
		s := must.Get(catalog.DecodeSaved(input, Decode))(t)
		if s.Unverified || !bytes.Equal(savedDocument(t, s), saved) {
			t.Fatalf("the next save is\n%s\nwant\n%s", savedDocument(t, s), saved)
		}
		vhost := &s.Deleted[1]
		if kept := must.Get(vhost.Defs.QueuesWith(vhost.Kept))(t); len(kept) != 1 || kept[0].Name != confusing+"1" {
			t.Errorf("the kept queues are %+v", kept)
		}
		vhost.Defs = must.Get(vhost.Defs.Decoded())(t)
		if !bytes.Equal(savedDocument(t, s), saved) {
			t.Errorf("the save after decoding is\n%s\nwant\n%s", savedDocument(t, s), saved)
		}
	}
}

func TestStartAndSaveSkipTheDefinitionsOfDeletedVHosts(t *testing.T) {
	const queues = 5000
	saved := savedTrash(t, queues)
	allocations := testing.AllocsPerRun(1, func() {
		s := must.Get(catalog.DecodeSaved(saved, Decode))(t)
		must.Get(s.Deleted[1].Defs.QueuesWith([]uint64{queues}))(t)
		savedDocument(t, s)
	})
	if allocations > queues/10 {
		t.Errorf("%v allocations for a deleted vhost with %d queues", allocations, queues)
	}
}
