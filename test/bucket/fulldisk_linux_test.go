package bucket_test

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/bucket/buckettest"
	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/test/internal/brokertest"
)

// The store fails from the start, so the broker also has to create its index on the full disk.
func TestTieredFullDiskAsRoot(t *testing.T) {
	if !brokertest.Isolate(t) {
		return
	}
	const diskMiB, early, count = 200, 900, 3600 // 56 and 225 MiB
	events := series{"events", 64 << 10}
	for name, c := range map[string]struct{ foreign, crash bool }{
		"disk alarm":            {},
		"last byte":             {foreign: true},
		"last byte and a crash": {foreign: true, crash: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			server, store := listen(t)
			server.SetFault(buckettest.Unavailable)
			disk := brokertest.NewDisk(t, diskMiB)
			o := tieredOptions(t, store, "--bucket-interval=1h", "--disk-free-limit=10MB")
			o.Data = filepath.Join(disk.Dir, "data")
			b := brokertest.Start(t, o)
			logOnFailure(t, b)
			// Only the lack of space makes this stream offload.
			b.API.Call(t, "PUT", events.path(), `{"durable": true, "arguments": {
				"x-queue-type": "stream", "x-stream-max-segment-size-bytes": 4000000, "x-local-retention-bytes": 1000000000}}`)
			events.fill(t, b, 0, early)
			must.Eventually(t, "a sweep has seen a closed segment, and has created the reserve", func() bool {
				info, err := os.Stat(filepath.Join(o.Data, "streams", "reserve"))
				return err == nil && info.Size() == 1<<20
			})
			if c.foreign {
				takeLastByte(t, disk)
			}
			if c.crash {
				b.Crash(t)
			}

			conn := must.Get(amqp.Dial(b.AMQPURL))(t)
			t.Cleanup(func() {
				if t.Failed() {
					b.Kill() // a blocked connection cannot close
				}
				conn.Close()
			})
			blocked := conn.NotifyBlocked(make(chan amqp.Blocking, 2*count))
			ch := must.Get(conn.Channel())(t)
			published := make(chan error, 1)
			go func() { published <- events.publish(t.Context(), ch, early, count) }()
			must.Receive(t, blocked)
			if c.foreign {
				takeLastByte(t, disk) // the journal may have released its reserve
			}
			server.SetFault(buckettest.Healthy)
			must.Succeed(t, must.Receive(t, published))
			b.Kill()
			disk.CutPower(t)
			b.Start(t)
			events.want(t, overAMQP(t, b, events.name, origin{}), 0, count)
		})
	}
}

func takeLastByte(t *testing.T, disk *brokertest.Disk) {
	f := must.Get(os.CreateTemp(disk.Dir, "filler"))(t)
	defer f.Close()
	for _, size := range []int{1 << 20, 1 << 10} {
		var err error
		for block := make([]byte, size); err == nil; {
			_, err = f.Write(block)
		}
		if !errors.Is(err, syscall.ENOSPC) {
			t.Fatal(err)
		}
		must.Succeed(t, f.Sync()) // ext4 then releases what it had reserved for the writes
	}
}
