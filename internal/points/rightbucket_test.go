package points

import (
	"strings"
	"testing"

	"github.com/firemq/firemq/internal/bucket/buckettest"
	"github.com/firemq/firemq/internal/must"
)

func TestWhichBucketsAreAccepted(t *testing.T) {
	const file, other, s3 = "file:///backup", "file:///other", "s3://acme/mq"
	for name, c := range map[string]struct {
		from, to, content  string
		offloaded, lenient bool
		refusal            string
	}{
		"new prefix":               {from: file, to: other, content: "empty"},
		"emptied prefix":           {from: s3, to: s3, content: "empty"},
		"unmounted":                {from: file, to: file + "/", content: "empty", refusal: "not mounted"},
		"unmounted, lenient":       {from: file, to: file, content: "empty", lenient: true},
		"old URL":                  {from: file, to: other, content: "old", refusal: "objects from " + file},
		"old snapshot":             {from: s3, to: s3, content: "old", refusal: "outdated"},
		"new prefix with segments": {from: file, to: other, content: "empty", offloaded: true, refusal: "objects from " + file},
		"unmounted with segments":  {from: file, to: file, content: "empty", offloaded: true, refusal: "mount"},
		"old URL with segments":    {from: file, to: other, content: "old", offloaded: true, lenient: true, refusal: "outdated"},
		"complete copy":            {from: file, to: other, content: "all", offloaded: true},
		"incomplete copy":          {from: file, to: other, content: "most", offloaded: true, refusal: "does not have the offloaded"},
		"lost object":              {from: file, to: file, content: "most", offloaded: true},
	} {
		t.Run(name, func(t *testing.T) {
			play(t, func(t *testing.T, plain *node) {
				plain.writer.Stop()
				elapse(testInterval)
				stores := map[string]*buckettest.Memory{"empty": {}, "old": copyOf(plain.store), "all": plain.store}
				plain.url = c.from
				n := plain.startIndexed()
				if c.offloaded {
					n.addCold(coldName, coldText)
					n.addCold("7-2.seg", "newer")
					stores["most"] = copyOf(n.store)
					must.Succeed(t, stores["most"].Delete(t.Context(), n.keysWith(coldText)[0]))
				}
				n.writer.Stop()
				n.store, n.url, n.lenient = stores[c.content], c.to, c.lenient
				before := n.puts.Load()
				n = plain.startIndexed()
				err := n.writer.Sync(t.Context())
				if c.refusal == "" {
					must.Succeed(t, err)
					return
				}
				wantError(t, err, c.refusal)
				want(t, "uploads", n.puts.Load(), before)
				want(t, "readers know", n.tier.Status().BucketError != nil, c.offloaded)
				err = n.writer.TakeOver(t.Context(), Overrides{})
				needsFlag := err != nil && strings.Contains(err.Error(), "--discard-offloaded")
				want(t, "a take-over needs the flag", needsFlag, c.offloaded && !c.lenient)
				must.Succeed(t, n.writer.TakeOver(t.Context(), Overrides{DiscardOffloaded: true}))
				n.restart()
				n.wantCurrent()
			})
		})
	}
}
