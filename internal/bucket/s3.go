package bucket

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/minio/minio-go/v7/pkg/encrypt"
	"github.com/minio/minio-go/v7/pkg/s3utils"

	"github.com/firemq/firemq/internal/bucket/ranged"
	"github.com/firemq/firemq/internal/pemfile"
)

// maxDocument bounds an XML response. A page has 1,000 keys of up to 3 KiB after escaping.
const maxDocument = 8 << 20

// s3 is a bucket behind the S3 API. minio-go builds and signs the requests, but RoundTrip judges the
// responses. minio-go takes any XML or XHTML for an empty listing, and any 404 for a missing object.
type s3 struct {
	location
	endpoint   string
	region     string
	keys       *keys
	encryption encrypt.ServerSide
	transport  *http.Transport
	core       *minio.Core
}

// call reaches RoundTrip through the request's context. The attempt's goroutine owns it.
type call struct {
	*attempt
	action string // the permission that it needs
	page   *page  // of a listing
}

type callKey struct{}

const (
	actionPut    = "s3:PutObject"
	actionGet    = "s3:GetObject"
	actionList   = "s3:ListBucket"
	actionDelete = "s3:DeleteObject"
)

// addressings has the values of Config.Addressing. The automatic choice is path-style, except for the
// hosts of AWS, Google and Alibaba.
var addressings = map[string]minio.BucketLookupType{
	"": minio.BucketLookupAuto, "auto": minio.BucketLookupAuto, "path": minio.BucketLookupPath, "virtual": minio.BucketLookupDNS,
}

func openS3(c Config, at location) (*s3, error) {
	endpoint, err := parseEndpoint(c.Endpoint)
	if err != nil {
		return nil, err
	}
	var roots *x509.CertPool
	if c.CAFile != "" {
		roots = x509.NewCertPool()
		if err := pemfile.AddCAs(roots, c.CAFile); err != nil {
			return nil, fmt.Errorf("cannot read --bucket-ca-file: %w", err)
		}
	}
	s := &s3{location: at, endpoint: endpoint.String(), keys: newKeys(c)}
	// Without a region, minio-go would look it up, which needs another permission.
	s.region = cmp.Or(c.Region, s3utils.GetRegionFromURL(*endpoint), "us-east-1")
	// This transport uses HTTP/1.1, so a timeout closes the connection. A dial outlives its request.
	dialTimeout := cmp.Or(c.Timeout, stallTimeout) + time.Second
	s.transport = &http.Transport{
		Proxy:                 http.ProxyFromEnvironment,
		DialContext:           dialer(dialTimeout),
		TLSClientConfig:       &tls.Config{RootCAs: roots},
		TLSHandshakeTimeout:   dialTimeout,
		ExpectContinueTimeout: time.Second,
		MaxConnsPerHost:       maxRequests + ranged.MaxDownloads,
		MaxIdleConnsPerHost:   maxRequests + ranged.MaxDownloads,
		IdleConnTimeout:       15 * time.Second,
		DisableCompression:    true,
	}
	if c.KMSKey != "" {
		s.encryption, err = encrypt.NewSSEKMS(c.KMSKey, nil)
		if err != nil {
			return nil, fmt.Errorf("invalid --bucket-kms-key: %w", err)
		}
	}
	s.core, err = minio.NewCore(endpoint.Host, &minio.Options{
		Creds: credentials.New(s.keys), Secure: endpoint.Scheme == "https", Region: s.region, Transport: s, MaxRetries: 1,
		BucketLookup: addressings[c.Addressing],
	})
	if err != nil {
		return nil, fmt.Errorf("invalid --bucket-endpoint: %w", err)
	}
	// As in the AWS SDKs, so that the same firewall rules and VPC endpoints apply.
	s.core.SetS3EnableDualstack(strings.Contains(endpoint.Host, ".dualstack."))
	return s, nil
}

// begin returns the context for a call of minio-go. Without credentials, that context has ended.
func (s *s3) begin(a *attempt, action string) context.Context {
	if err := s.keys.refresh(a.ctx); err != nil {
		a.end(err)
	}
	return context.WithValue(a.ctx, callKey{}, &call{attempt: a, action: action})
}

func (s *s3) put(a *attempt, key string, body Body, content io.Reader) error {
	// The signature covers Content-MD5, which protects the content without a second hash.
	options := minio.PutObjectOptions{DisableContentSha256: true, ServerSideEncryption: s.encryption}
	sum := base64.StdEncoding.EncodeToString(body.MD5[:])
	_, err := s.core.PutObject(s.begin(a, actionPut), s.bucket, s.prefix+key, content, body.Size, sum, "", options)
	return err
}

func (s *s3) get(a *attempt, key string, offset, length int64) (io.ReadCloser, error) {
	var options minio.GetObjectOptions
	if length > 0 {
		options.Set("Range", fmt.Sprintf("bytes=%d-%d", offset, offset+length-1))
	}
	content, info, header, err := s.core.GetObject(s.begin(a, actionGet), s.bucket, s.prefix+key, options)
	if err != nil {
		return nil, err
	}
	// HTTP allows a server to ignore the range and send the whole object.
	var first, last int64
	size := info.Size
	if sent := header.Get("Content-Range"); sent != "" {
		_, err = fmt.Sscanf(sent, "bytes %d-%d/%d", &first, &last, &size)
	}
	switch {
	case err != nil || first < 0 || first > offset:
		err = transient{errors.New("the response has the wrong range; check any proxy in front of the store")}
	case size >= 0 && size < offset+length:
		err = transient{errShort}
	default:
		if _, skipErr := io.CopyN(advancing{a}, content, offset-first); skipErr != nil {
			err = endedEarly(skipErr)
		}
	}
	if err != nil {
		content.Close()
		return nil, err
	}
	return content, nil
}

func (s *s3) delete(a *attempt, key string) error {
	return s.core.RemoveObject(s.begin(a, actionDelete), s.bucket, s.prefix+key, minio.RemoveObjectOptions{})
}

func (s *s3) advice() string {
	return "check that " + s.endpoint + " is running and reachable"
}

// RoundTrip implements http.RoundTripper. It ends a failed attempt itself, because minio-go would
// rewrite the error and sleep even after its only try.
func (s *s3) RoundTrip(request *http.Request) (*http.Response, error) {
	c := request.Context().Value(callKey{}).(*call)
	if c.page != nil {
		request = s.requestPage(c.page, request)
	}
	if request == nil {
		return nil, context.Canceled
	}
	response, err := s.exchange(c, request)
	if err != nil {
		c.end(err)
		return nil, err
	}
	return response, nil
}

func (s *s3) exchange(c *call, request *http.Request) (*http.Response, error) {
	if request.ContentLength > 4*chunkSize {
		// A store that refuses an upload midway resets the connection, which can lose its reason.
		request = request.Clone(request.Context())
		request.Header.Set("Expect", "100-continue")
	}
	response, err := s.transport.RoundTrip(request)
	if err != nil {
		return nil, explainNetwork(request.URL.Host, err)
	}
	c.client.responded.Store(true)
	ok := response.StatusCode == http.StatusOK || response.StatusCode == http.StatusPartialContent
	if ok && c.action == actionGet && response.Header.Get("Last-Modified") != "" {
		return response, nil
	}
	document, err := io.ReadAll(io.TeeReader(io.LimitReader(response.Body, maxDocument), advancing{c.attempt}))
	response.Body.Close()
	if err != nil && ok {
		return nil, endedEarly(err)
	}
	response.Body = io.NopCloser(bytes.NewReader(document))
	switch {
	case ok && c.action == actionList && rootElement(document) == "ListBucketResult":
	case ok && c.action == actionPut && response.Header.Get("ETag") != "" && rootElement(document) == "":
	case c.action == actionDelete && response.StatusCode == http.StatusNoContent:
	case c.action == actionDelete && ok && len(document) == 0:
		response.StatusCode = http.StatusNoContent // minio-go accepts no other
	default:
		return nil, s.explainResponse(c.action, response, document)
	}
	return response, nil
}

func rootElement(document []byte) string {
	decoder := xml.NewDecoder(bytes.NewReader(document))
	for {
		token, err := decoder.Token()
		if err != nil {
			return ""
		}
		if start, ok := token.(xml.StartElement); ok {
			return start.Name.Local
		}
	}
}

// advancing discards bytes and counts them as progress.
type advancing struct{ *attempt }

func (a advancing) Write(p []byte) (int, error) {
	a.advance()
	return len(p), nil
}
