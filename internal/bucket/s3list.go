package bucket

import (
	"context"
	"net/http"
	"strings"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/s3utils"
	"github.com/minio/minio-go/v7/pkg/signer"
)

// page confines a listing of minio-go to one page. Its iterator can only start at the first page, and
// its call for a single page takes no context.
type page struct {
	token string // "" for the first page
	next  string
	stop  context.CancelFunc // ends the iterator
}

const tokenParameter = "continuation-token"

func (s *s3) list(a *attempt, dir, after, token string, found func(Object)) (next string, err error) {
	options := minio.ListObjectsOptions{Prefix: s.prefix + dir, FetchOwner: new(false)}
	// S3Proxy refuses a start key together with a token.
	if token == "" && strings.HasPrefix(after, dir) && after != dir {
		// After an existing key, rclone 1.73 omits older objects instead of smaller keys. This key is
		// just below after, and is unlikely to exist.
		options.StartAfter = s.prefix + min(after, strings.ToValidUTF8(after[:len(after)-1], "")+"!")
	}
	ctx, stop := context.WithCancel(s.begin(a, actionList))
	defer stop()
	p := &page{token: token, stop: stop}
	ctx.Value(callKey{}).(*call).page = p
	for entry := range s.core.ListObjectsIter(ctx, s.bucket, options) {
		if p.next != "" {
			break
		}
		if entry.Err != nil {
			return "", invalidListing(entry.Err.Error())
		}
		name, inside := strings.CutPrefix(entry.Key, options.Prefix)
		if !inside {
			return "", invalidListing("a key is outside the prefix")
		}
		if name != "" && !strings.Contains(name, "/") {
			archived := entry.StorageClass == "GLACIER" || entry.StorageClass == "DEEP_ARCHIVE"
			found(Object{Key: dir + name, Size: entry.Size, Archived: archived})
		}
	}
	// The iterator ends without an error when its context ends.
	return p.next, a.ctx.Err()
}

// requestPage returns the request to send in place of the iterator's, or nil after the page.
func (s *s3) requestPage(p *page, request *http.Request) *http.Request {
	query := request.URL.Query()
	if next := query.Get(tokenParameter); next != "" {
		p.next = next
		p.stop()
		return nil
	}
	if p.token == "" {
		return request
	}
	query.Set(tokenParameter, p.token)
	request = request.Clone(request.Context())
	request.URL.RawQuery = s3utils.QueryEncode(query)
	keys := s.keys.current.Load()
	request.Header.Del("X-Amz-Security-Token") // the keys may have changed since the first signature
	return signer.SignV4(*request, keys.AccessKeyID, keys.SecretAccessKey, keys.SessionToken, s.region)
}
