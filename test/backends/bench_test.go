package backends_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/firemq/firemq/internal/benchstats"
	"github.com/firemq/firemq/internal/must"
)

// BenchmarkCachedPublish compares a user of the cached HTTP backend with a stored user on one
// broker. They send the same batches in turns, and the ratio is the median over all pairs of
// batches. STOMP needs no client library, whose cost would hide the broker's.
func BenchmarkCachedPublish(b *testing.B) {
	const batchSize = 2000
	for _, keys := range []int{1, 1000} {
		b.Run(fmt.Sprint("keys=", keys), func(b *testing.B) {
			s := start(b, startService(b, nil).flags(flags{"auth-backends": "internal,cache", "auth-cache-backend": "http"}))
			s.admin(b, "PUT", "/queues/%2F/q", `{"arguments":{"x-max-length":1000}}`)
			s.admin(b, "POST", "/bindings/%2F/e/amq.topic/q/q", `{"routing_key":"#"}`)
			var batch []byte
			for i := range batchSize {
				batch = fmt.Appendf(batch, "SEND\ndestination:/topic/key.%d\ncontent-length:256\n\n%256s\x00", i%keys, "")
			}
			batch = append(batch, "SEND\ndestination:/topic/key.0\nreceipt:1\n\n\x00"...)
			var clients [2]stompClient
			send := func(i int) float64 {
				began := time.Now()
				must.Get(clients[i].Write(batch))(b)
				if frame := clients[i].next(); !strings.Contains(frame, "RECEIPT") {
					b.Fatal(frame)
				}
				return float64(time.Since(began))
			}
			for i, user := range []string{"guest", "web"} {
				clients[i], _ = s.dialSTOMP(user)
				defer clients[i].Close()
				clients[i].SetDeadline(time.Time{})
				send(i)
			}
			var ratios []float64
			var total [2]float64
			for b.Loop() {
				var took [2]float64
				first := len(ratios) % 2
				took[first] = send(first)
				took[1-first] = send(1 - first)
				total[0], total[1] = total[0]+took[0], total[1]+took[1]
				ratios = append(ratios, took[1]/took[0])
			}
			b.ReportMetric(benchstats.Median(ratios), "cached/stored")
			b.ReportMetric(total[0]/float64(len(ratios)*batchSize), "stored-ns/msg")
			b.ReportMetric(total[1]/float64(len(ratios)*batchSize), "cached-ns/msg")
		})
	}
}
