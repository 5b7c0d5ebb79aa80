package mqttstomp

import (
	"archive/zip"
	"os"
	"path/filepath"
	"testing"

	amqp10 "github.com/Azure/go-amqp"

	"github.com/firemq/firemq/internal/must"
	fire "github.com/firemq/firemq/sdk/go"
)

// format4 is a killed broker's directory with everything that the format added. It is never rewritten.
const format4 = "../crash/testdata/format4-protocols.zip"

func TestFormat4OpensWhole(t *testing.T) {
	t.Parallel()
	if os.Getenv("FIREMQ_WRITE_FIXTURES") == "4" {
		writeFormat4(t)
	}
	archive, err := zip.OpenReader(format4)
	must.Succeed(t, err)
	defer archive.Close()
	data := t.TempDir()
	must.Succeed(t, os.CopyFS(data, archive))
	b := fireMQIn(t, data)
	verifyState(t, b)
	b.session(t, "").fill("/amq/queue/from", "moved").send("SUBSCRIBE|id:s|destination:/queue/to", "").expect("moved")
	m, err := b.receiver10(t, "/queues/typed").Receive(t.Context(), nil)
	must.Succeed(t, err)
	equal(t, m.Value, any(uint16(7)))
	sub, err := b.native(t).Subscribe(t.Context(), "log", fire.SubscribeOptions{ConsumerName: "reader"})
	must.Succeed(t, err)
	d, err := sub.Next(t.Context())
	must.Succeed(t, err)
	equal(t, string(d.Body), "unread")
}

func writeFormat4(t *testing.T) {
	b := fireMQ(t, "--mqtt-max-session-expiry", "0")
	storeState(t, b)
	b.session(t, "").fill("/queue/log|x-queue-type:stream", "read", "unread")
	must.Succeed(t, b.native(t).CommitOffset(t.Context(), "log", "reader", 0))
	for _, queue := range []string{"typed", "from", "to"} {
		b.api(t, "PUT", "/api/queues/%2F/"+queue, `{"durable":true}`)
	}
	b.send10(t, "/queues/typed", &amqp10.Message{Value: uint16(7)})
	b.api(t, "PUT", "/api/parameters/shovel/%2F/s", `{"value":{"src-uri":"amqp://","src-queue":"from","dest-uri":"amqp://","dest-queue":"to"}}`)
	b.process.Kill()
	for _, unused := range []string{"journal/reserve", "journal/spare", "run/admin.sock"} {
		os.Remove(filepath.Join(b.process.Options.Data, unused))
	}
	f, err := os.OpenFile(format4, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o644)
	must.Succeed(t, err)
	archive := zip.NewWriter(f)
	must.Succeed(t, archive.AddFS(os.DirFS(b.process.Options.Data)))
	must.Succeed(t, archive.Close())
	must.Succeed(t, f.Close())
}
