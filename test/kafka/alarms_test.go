package kafka

import (
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/firemq/firemq/internal/must"
)

func TestAlarmsBlockOnlyProducers(t *testing.T) {
	t.Parallel()
	config := writeFile(t, nil)
	n := startFireMQ(t, "--config", config)
	for name, raise := range map[string]func(on bool){
		"memory": func(on bool) { n.ForceMemoryAlarm(t, on) },
		"disk": func(on bool) {
			free := map[bool]string{true: "1000TB", false: "0"}[on]
			must.Succeed(t, os.WriteFile(config, fmt.Appendf(nil, "[limits]\ndisk_free = %q\n", free), 0o600))
			process := must.Get(os.FindProcess(n.Pid()))(t)
			defer process.Release()
			must.Succeed(t, process.Signal(syscall.SIGHUP))
		},
	} {
		s := newScene(t, n.Addr("kafka"), name)
		s.create(1)
		producer := s.client()
		must.Succeed(s, producer.ProduceSync(s.ctx, kgo.StringRecord("a")).FirstErr())
		other := s.named("transaction")
		other.create(1)
		x := other.transactor("a", timeout)
		x.write(0, "a")
		raise(true)
		field := map[string]string{"memory": "mem_alarm", "disk": "disk_free_alarm"}[name]
		s.await(name+" alarm", true, func() any {
			return strings.Contains(n.API.Call(s, "GET", "/api/nodes", ""), `"`+field+`":true`)
		})
		<-time.After(1100 * time.Millisecond) // for one second, a publish counts as having been in flight
		acked := make(chan error, 1)
		producer.Produce(s.ctx, kgo.StringRecord("b"), func(_ *kgo.Record, err error) { acked <- err })

		member := s.join()
		records := s.poll(member, 1)
		s.equal("values during the "+name+" alarm", values(records), "a")
		must.Succeed(s, member.CommitRecords(s.ctx, records...))
		select {
		case err := <-acked:
			t.Fatalf("produce returned %v during the %s alarm", err, name)
		case <-time.After(300 * time.Millisecond): // a slow machine can only hide a fault
		}
		s.awaitEnds(1)
		s.wantCode("AddOffsetsToTxn during the "+name+" alarm", x.addGroup(), nil)
		s.wantCode("TxnOffsetCommit during the "+name+" alarm", x.sendOffset(1, "", -1), nil)
		s.wantCode("EndTxn during the "+name+" alarm", x.end(true), nil)
		other.awaitCommitted(0, 2, "a")

		raise(false)
		must.Succeed(s, receive(s, "the blocked record", acked))
		s.equal("values after the "+name+" alarm", values(s.poll(member, 1)), "b")
	}
}
