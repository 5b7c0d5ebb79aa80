package server

import "github.com/firemq/firemq/mgmt/api"

// maxListedLosses bounds the work of a scrape after a bucket has been emptied.
const maxListedLosses = 1000

// offloadStatus implements mgmt.Options.Offload.
func (s *Server) offloadStatus() *api.OffloadStatus {
	dir := s.current.Load().dir
	if dir == nil {
		return nil
	}
	t := dir.Tier.Status()
	if !dir.Tier.HasBucket() && t.Segments == 0 {
		return nil
	}
	text := func(err error) string {
		if err == nil {
			return ""
		}
		return err.Error()
	}
	status := &api.OffloadStatus{
		Segments: t.Segments, Bytes: t.Bytes, CacheBytes: t.CacheBytes, CacheLimit: t.CacheLimit, WaitingReaders: t.WaitingReaders,
		ColdReadBytes: t.ReadBytes, DownloadedBytes: t.DownloadedBytes, Requests: t.Requests, FailedRequests: t.FailedRequests,
		BucketError: text(t.BucketError), Paused: text(t.Paused), ReadError: text(t.ReadError),
	}
	for _, l := range dir.Tier.Losses(maxListedLosses) {
		status.Losses = append(status.Losses, api.OffloadLoss{Segment: l.File, Object: l.Extent.Object, Cause: string(l.Cause)})
	}
	status.LostObjects = len(status.Losses)
	return status
}
