package bucket_test

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/firemq/firemq/internal/bucket"
	"github.com/firemq/firemq/internal/bucket/buckettest"
	"github.com/firemq/firemq/internal/must"
)

// Other systems discard the received bytes of a connection that is reset.
func TestUploadRefusedMidwayKeepsItsReason(t *testing.T) {
	store := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		io.CopyN(io.Discard, r.Body, 100_000)
		conn, _, err := http.NewResponseController(w).Hijack()
		if err != nil {
			t.Error(err)
			return
		}
		const document = "<Error><Code>NoSuchBucket</Code></Error>"
		fmt.Fprintf(conn, "HTTP/1.1 404 Not Found\r\nContent-Length: %d\r\nConnection: close\r\n\r\n%s", len(document), document)
		conn.Close()
	}))
	defer store.Close()
	config := buckettest.NewServer().Config("mq")
	config.Endpoint = store.URL
	client := must.Get(bucket.Open(config))(t)
	defer client.Close()
	body := bucket.Bytes(make([]byte, 8<<20))
	for uploads := int64(1); uploads <= 50; uploads++ {
		wantFailure(t, client.Put(t.Context(), "data/a", body), "the bucket does not exist")
		if requests := client.Stats().Puts; requests != uploads {
			t.Fatalf("%d refused uploads took %d requests", uploads, requests)
		}
	}
}
