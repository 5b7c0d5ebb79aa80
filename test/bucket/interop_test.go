package bucket_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/firemq/firemq/internal/bucket"
	"github.com/firemq/firemq/internal/bucket/buckettest"
	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/test/internal/brokertest"
)

func TestInteropMinIO(t *testing.T) {
	t.Parallel()
	program := brokertest.Need(t, ".cache", "s3", "bin", "minio")
	s := startExternal(t, func(s *external) *exec.Cmd {
		cmd := exec.Command(program, "server", s.dir, "--address", s.address, "--quiet")
		cmd.Env = []string{
			"MINIO_ROOT_USER=" + s.AccessKey, "MINIO_ROOT_PASSWORD=" + s.SecretKey, "MINIO_SITE_REGION=" + s.Region,
			"MINIO_UPDATE=off", "MINIO_BROWSER=off", "MINIO_CALLHOME_ENABLE=off",
		}
		return cmd
	})
	// rclone accepts any region.
	s.wantRefusal(t, "use --bucket-region "+s.Region, func(c *bucket.Config) { c.Region = "sa-east-1" })
	t.Run("offloading", func(t *testing.T) { testEveryReader(t, s.prefix("offloading")) })
	s.test(t)
}

func TestInteropRclone(t *testing.T) {
	t.Parallel()
	program := brokertest.Need(t, ".cache", "s3", "bin", "rclone")
	startExternal(t, func(s *external) *exec.Cmd {
		keys := s.AccessKey + "," + s.SecretKey
		return exec.Command(program, "serve", "s3", s.dir, "--addr", s.address, "--auth-key", keys, "--config", os.DevNull)
	}).test(t)
}

func TestInteropSeaweedFS(t *testing.T) {
	t.Parallel()
	program := brokertest.Need(t, ".cache", "seaweedfs", "bin", "weed")
	portOf := func(address string) string { return address[strings.LastIndex(address, ":")+1:] }
	flags := []string{
		"server", "-s3", "-ip=127.0.0.1", "-master.telemetry=false", "-s3.port.iceberg=0", "-volume.max=100", "-master.volumeSizeLimitMB=100",
	}
	for _, name := range []string{"master.port", "master.port.grpc", "volume.port", "volume.port.grpc", "filer.port", "filer.port.grpc", "s3.port.grpc"} {
		flags = append(flags, "-"+name+"="+portOf(brokertest.FreeAddress(t)))
	}
	s := startExternal(t, func(s *external) *exec.Cmd {
		cmd := exec.Command(program, append(flags, "-dir="+s.dir, "-s3.port="+portOf(s.address))...)
		cmd.Dir = s.dir
		cmd.Env = []string{"AWS_ACCESS_KEY_ID=" + s.AccessKey, "AWS_SECRET_ACCESS_KEY=" + s.SecretKey, "TMPDIR=" + s.dir}
		return cmd
	})
	s.createsBuckets = true
	t.Run("offloading", func(t *testing.T) { testEveryReader(t, s.prefix("offloading")) })
	s.test(t)
}

// external is an S3 server in another process.
type external struct {
	bucket.Config
	dir, address string
	command      func(*external) *exec.Cmd
	process      *brokertest.Process

	createsBuckets bool // at their first upload
}

func startExternal(t *testing.T, command func(*external) *exec.Cmd) *external {
	s := &external{dir: t.TempDir(), address: brokertest.FreeAddress(t), command: command}
	s.Config = buckettest.NewServer().Config("")
	s.Endpoint = "http://" + s.address
	must.Succeed(t, os.Mkdir(filepath.Join(s.dir, buckettest.Bucket), 0o700))
	s.start(t)
	return s
}

func (s *external) start(t *testing.T) {
	cmd := s.command(s)
	cmd.Env = append(cmd.Env, "HOME="+t.TempDir())
	s.process = brokertest.Spawn(t, cmd)
	client := open(t, s.Config)
	const startTimeout = 2 * time.Minute // SeaweedFS first elects a leader, which takes about 20 seconds
	must.Succeed(t, must.Poll(100*time.Millisecond, startTimeout, func() error {
		return client.Put(t.Context(), "ready", bucket.Bytes([]byte("yes"))) // SeaweedFS creates the bucket for it
	}))
}

func (s *external) prefix(name string) bucket.Config {
	c := s.Config
	c.URL += name
	return c
}

func (s *external) test(t *testing.T) {
	t.Run("objects", s.testObjects)
	t.Run("paging", s.testPaging)
	t.Run("wrong settings", s.testWrongSettings)
	t.Run("restore", s.testRestore)
	t.Run("key rotation", s.testKeyRotation) // last, because the server ends with it
}

func (s *external) testObjects(t *testing.T) {
	ctx, client, content := t.Context(), open(t, s.prefix("objects")), numbered(1234567)
	must.Succeed(t, client.Put(ctx, "data/a", bucket.Bytes(content)))
	must.Succeed(t, client.Get(ctx, "data/a", 3, 20, func(r io.Reader) error {
		if got := must.Get(io.ReadAll(r))(t); !bytes.Equal(got, content[3:23]) {
			t.Errorf("got the range %q", got)
		}
		return nil
	}))
	must.Succeed(t, client.Delete(ctx, "data/a"))
	must.Succeed(t, client.Delete(ctx, "data/a"))
	if err := client.Get(ctx, "data/a", 0, 1, nil); !errors.Is(err, bucket.ErrNotFound) {
		t.Errorf("a deleted object gives %v", err)
	}
}

func (s *external) testPaging(t *testing.T) {
	client := open(t, s.prefix("many keys+é"))
	var keys []string
	for i := range 1020 {
		keys = append(keys, fmt.Sprintf("data/%04d", i))
	}
	var uploads sync.WaitGroup
	for _, key := range slices.Backward(keys) { // so that an order by age differs
		uploads.Go(func() {
			if err := client.Put(t.Context(), key, bucket.Bytes([]byte(key))); err != nil {
				t.Error(err)
			}
		})
	}
	uploads.Wait()
	for after, want := range map[string][]string{"": keys, keys[9]: keys[10:], "data/1000-absent": keys[1001:], keys[1019]: nil} {
		var got []string
		must.Succeed(t, client.List(t.Context(), "data/", after, func(o bucket.Object) error {
			got = append(got, o.Key)
			return nil
		}))
		if !slices.Equal(got, want) {
			t.Errorf("listed %d keys after %q, want %d", len(got), after, len(want))
		}
	}
}

func (s *external) testWrongSettings(t *testing.T) {
	s.wantRefusal(t, "check --bucket-access-key", func(c *bucket.Config) { c.AccessKey = "wrong-access-key" })
	s.wantRefusal(t, "check --bucket-secret-key", func(c *bucket.Config) { c.SecretKey = "wrong-secret-key" })
	if !s.createsBuckets {
		s.wantRefusal(t, "the bucket does not exist", func(c *bucket.Config) { c.URL = "s3://absent/mq" })
	}
	s.wantRefusal(t, "use http://", func(c *bucket.Config) { c.Endpoint = "https://" + s.address })
}

// wantRefusal checks the error of a command, of a large upload and of a broker, which must still start.
func (s *external) wantRefusal(t *testing.T, want string, change func(*bucket.Config)) {
	t.Helper()
	c := s.prefix("refused")
	change(&c)
	b := brokertest.Start(t, backedUp(t, c, "100ms"))
	defer b.Kill()
	b.AwaitLog(t, "cannot write a restore point.*\n")
	for source, text := range map[string]string{
		"command": brokertest.Run(t, "", buckettest.Env(c), "bucket", "list", c.URL).Stderr,
		"upload":  fmt.Sprint(open(t, c).Put(t.Context(), "data/a", bucket.Bytes(make([]byte, 8<<20)))),
		"status":  status(t, b).Error,
		"log":     b.Output(),
	} {
		if !strings.Contains(text, want) {
			t.Errorf("the %s lacks %q: %s", source, want, text)
		}
		wantNoKeys(t, c, text)
	}
}

func wantNoKeys(t *testing.T, c bucket.Config, text string) {
	t.Helper()
	if strings.Contains(text, c.AccessKey) || strings.Contains(text, c.SecretKey) {
		t.Errorf("a key is in this output: %s", text)
	}
}

func (s *external) testRestore(t *testing.T) {
	store := s.prefix("mq/prod")
	options := backedUp(t, store, "100ms")
	options.Listeners = []string{"kafka"}
	b := brokertest.Start(t, options)
	p := newPublisher(t, b)
	must.Succeed(t, p.publish(100))
	early := syncPoint(t, b).NewestPoint
	const acknowledged = 30
	for range acknowledged {
		delivery, _, err := p.channel.Get("jobs", false)
		must.Succeed(t, err)
		must.Succeed(t, delivery.Ack(false))
	}
	must.Succeed(t, p.channel.TxCommit())
	leaveTransactionOpen(t, b)
	saved := p.killUnderLoad(t, b)

	wantMessages(t, drill(t, store, "--at", early.Format(time.RFC3339Nano)), 0, 100, 100)
	restored := drill(t, store)
	wantMessages(t, restored, acknowledged, saved, p.count()+batch)
	wantRecords(t, restored, kgo.ReadUncommitted(), "committed", "open", "last")
	wantRecords(t, restored, kgo.ReadCommitted(), "committed", "last")
	firemq(t, store, "bucket", "verify", store.URL)
}

func kafkaClient(t *testing.T, b *brokertest.Broker, options ...kgo.Opt) *kgo.Client {
	options = append(options, kgo.SeedBrokers(b.Addr("kafka")), kgo.DefaultProduceTopic("orders"), kgo.AllowAutoTopicCreation())
	client := must.Get(kgo.NewClient(options...))(t)
	t.Cleanup(client.Close)
	return client
}

func leaveTransactionOpen(t *testing.T, b *brokertest.Broker) {
	ctx, cancel := context.WithTimeout(t.Context(), must.Timeout)
	defer cancel()
	// The timeout outlasts the test, so only the recovery can abort the transaction.
	producer := kafkaClient(t, b, kgo.TransactionalID("shop"), kgo.TransactionTimeout(15*time.Minute))
	must.Succeed(t, producer.BeginTransaction())
	must.Succeed(t, producer.ProduceSync(ctx, kgo.StringRecord("committed")).FirstErr())
	must.Succeed(t, producer.EndTransaction(ctx, kgo.TryCommit))
	must.Succeed(t, producer.BeginTransaction())
	must.Succeed(t, producer.ProduceSync(ctx, kgo.StringRecord("open")).FirstErr())
	must.Succeed(t, kafkaClient(t, b).ProduceSync(ctx, kgo.StringRecord("last")).FirstErr())
}

func wantRecords(t *testing.T, b *brokertest.Broker, level kgo.IsolationLevel, want ...string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), must.Timeout)
	defer cancel()
	consumer := kafkaClient(t, b, kgo.ConsumeTopics("orders"), kgo.FetchIsolationLevel(level))
	var got []string
	for len(got) < len(want) && ctx.Err() == nil {
		consumer.PollFetches(ctx).EachRecord(func(r *kgo.Record) { got = append(got, string(r.Value)) })
	}
	if !slices.Equal(got, want) {
		t.Errorf("got the records %q, want %q", got, want)
	}
}

func (s *external) testKeyRotation(t *testing.T) {
	old := s.prefix("rotation")
	file := filepath.Join(t.TempDir(), "firemq.toml")
	configure := func() {
		text := fmt.Appendf(nil, "[bucket]\nurl = %q\nendpoint = %q\nregion = %q\naccess_key = %q\nsecret_key = %q\ninterval = '100ms'\n",
			old.URL, s.Endpoint, s.Region, s.AccessKey, s.SecretKey)
		must.Succeed(t, os.WriteFile(file, text, 0o600))
	}
	configure()
	b := brokertest.Start(t, brokertest.Options{Data: t.TempDir(), Flags: []string{"--config", file, "--log-level", "debug"}})
	syncPoint(t, b)

	s.process.Kill()
	s.AccessKey, s.SecretKey = "second-access-key", "second-secret-key"
	s.start(t)
	must.Succeed(t, newPublisher(t, b).publish(100))
	must.Eventually(t, "the old key is refused", func() bool { return strings.Contains(status(t, b).Error, "--bucket-access-key") })
	configure()
	must.Succeed(t, b.Signal(syscall.SIGHUP))
	must.Eventually(t, "uploads resume", func() bool { return status(t, b).Error == "" })
	syncPoint(t, b)
	b.Stop(t)
	wantMessages(t, drill(t, s.prefix("rotation")), 0, 100, 100)
	wantNoKeys(t, old, b.Output())
	wantNoKeys(t, s.Config, b.Output())
}
