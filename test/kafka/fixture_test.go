package kafka

import (
	"archive/zip"
	"os"
	"path/filepath"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
)

// format5 is a killed broker's directory with all that the Kafka protocol stores. It is never rewritten.
const format5 = "../crash/testdata/format5-kafka.zip"

func TestFormat5OpensWhole(t *testing.T) {
	t.Parallel()
	defer reportFailure(t)
	if os.Getenv("FIREMQ_WRITE_FIXTURES") == "5" {
		writeFormat5(t)
	}
	archive := must(zip.OpenReader(format5))
	defer archive.Close()
	n := newNode(t)
	check(os.CopyFS(n.options.Data, archive))
	n.start(t)
	s := newScene(t, n.addr, "events")
	s.awaitEnds(int64(len(allCodecs)+2), 0)
	s.awaitConfigs("retention.bytes=50000000")
	for i, r := range s.read(0, 0, len(allCodecs))[:len(allCodecs)] {
		s.equal("codec and value", []any{r.Attrs.CompressionType(), string(r.Value)}, []any{i, compressible(i)})
	}
	s.equal("offset of a repeated batch", s.dial().produce(produceRequest(s.name, 0, sequenced(7, 0, 0, "a b"))).BaseOffset, len(allCodecs))
	s.equal("committed offsets", s.committed(s.name), "map[0:1]")
	g := s.group()
	s.equal("state and members", []any{g.State, len(g.Members)}, "[Stable 1]")
}

func writeFormat5(t *testing.T) {
	n := startFireMQ(t)
	s := newScene(t, n.addr, "events")
	s.create(1)
	for i, codec := range allCodecs {
		s.produceBatch(codec, kgo.StringRecord(compressible(i)))
	}
	c := s.dial()
	c.produce(produceRequest(s.name, 0, sequenced(7, 0, 0, "a b")))
	member := c.joinAndSync(10 * timeout)
	c.commit(member.MemberID, member.Generation, 0, "")
	check(s.alter(set("retention.bytes", "50000000")))
	check(must(s.admin.UpdatePartitions(s.ctx, 2, s.name)).Error())
	n.Kill()
	for _, unused := range []string{"journal/reserve", "journal/spare", "run/admin.sock"} {
		os.Remove(filepath.Join(n.options.Data, unused))
	}
	f := must(os.OpenFile(format5, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o644))
	archive := zip.NewWriter(f)
	check(archive.AddFS(os.DirFS(n.options.Data)))
	check(archive.Close())
	check(f.Close())
}
