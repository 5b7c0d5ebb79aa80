package definitions

import (
	"bytes"
	"reflect"
	"testing"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/broker/internal/catalog"
	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/must"
)

// Earlier releases refuse a directory with the value disk.
func TestDiskCacheIsStoredAsMemory(t *testing.T) {
	for _, kind := range []string{"x-message-deduplication", "x-delayed-message"} {
		x := catalog.NewExchange(broker.Exchange{Name: "x", Type: kind, Durable: true, Args: table.Table{
			{Name: "x-cache-persistence", Value: table.StringValue("disk")},
			{Name: "x-delayed-type", Value: table.StringValue("x-message-deduplication")},
		}})
		var file bytes.Buffer
		must.Succeed(t, Encode(&file, &broker.Snapshot{Exchanges: []broker.ExchangeDef{{VHost: "/", Exchange: *x}}}))
		change := catalog.Change[int]{Op: catalog.OpDeclareExchange, Exchange: x}
		record := must.Get(catalog.Decode[int](must.Get(change.Encode())(t)))(t)
		for _, stored := range [][]byte{file.Bytes(), record.Args} {
			if !bytes.Contains(stored, []byte("memory")) {
				t.Errorf("%s is stored as %q", kind, stored)
			}
		}
		for _, got := range []broker.Exchange{must.Get(Decode(file.Bytes()))(t).Exchanges[0].Exchange, *record.Exchange} {
			if !reflect.DeepEqual(got, *x) {
				t.Errorf("decoded %+v, want %+v", got, *x)
			}
		}
	}
}
