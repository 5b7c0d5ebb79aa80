package metrics

import "github.com/firemq/firemq/mgmt/api"

// writeOffload writes the totals of tiered storage. o may be nil.
func writeOffload(e *exposition, o *api.OffloadStatus) {
	if o == nil {
		return
	}
	const p = "firemq_offload_"
	e.one(p+"segments", "gauge", "Stream segments that are only in the bucket", int64(o.Segments))
	e.one(p+"cache_bytes", "gauge", "Memory that holds downloaded parts of offloaded segments", o.CacheBytes)
	e.one(p+"cache_limit_bytes", "gauge", "Limit of the memory for downloaded parts of offloaded segments", o.CacheLimit)
	e.one(p+"waiting_readers", "gauge", "Consumers and searches that wait for a download", int64(o.WaitingReaders))
	e.one(p+"read_bytes_total", "counter", "Bytes read from offloaded segments, including those from the cache", o.ColdReadBytes)
	e.one(p+"downloaded_bytes_total", "counter", "Bytes downloaded for readers of offloaded segments", o.DownloadedBytes)
	e.one(p+"requests_total", "counter", "Downloads for readers of offloaded segments", o.Requests)
	e.one(p+"request_failures_total", "counter", "Downloads that failed after all their retries", o.FailedRequests)
	e.one(p+"bucket_wrong", "gauge", "1 if the bucket with the offloaded segments is not configured", bit(o.BucketError != ""))
	e.one(p+"paused", "gauge", "1 if segments that are due cannot be offloaded", bit(o.Paused != ""))
	e.one(p+"reads_failing", "gauge", "1 if the last download for a reader failed", bit(o.ReadError != ""))
	e.one(p+"lost_objects", "gauge", "Missing or damaged objects of offloaded segments, up to 1000", int64(o.LostObjects))
}

var tierFamilies = []queueFamily{
	{"", "firemq_stream_local_bytes", "gauge", "Bytes of stream segments on disk",
		func(q *queueRow) int64 { return q.stream.Bytes - q.stream.OffloadedBytes }},
	{"", "firemq_stream_offloaded_bytes", "gauge", "Bytes of stream segments that are only in the bucket",
		func(q *queueRow) int64 { return q.stream.OffloadedBytes }},
}

// writeTiers writes where the streams among the queues in e are stored.
func writeTiers(e *exposition, g *Registry) {
	for _, f := range tierFamilies {
		e.family(f.name, f.kind, f.help)
		var total int64
		for i := range e.queues {
			switch q := &e.queues[i]; {
			case q.stream == nil:
			case g.Objects:
				e.int(f.name, e.labels.of(i), f.value(q))
			default:
				total += f.value(q)
			}
		}
		if !g.Objects {
			e.int(f.name, nil, total)
		}
	}
}
