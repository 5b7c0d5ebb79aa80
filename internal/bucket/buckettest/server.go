package buckettest

import (
	"bytes"
	"crypto/hmac"
	"crypto/md5"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/url"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/firemq/firemq/internal/bucket"
)

// The bucket of a Server, and its initial keys.
const (
	Bucket    = "backups"
	Region    = "eu-west-1"
	AccessKey = "test-access-key"
	SecretKey = "test-secret-key"
)

// The speed of a typical S3 request, for SetSpeed.
const (
	TypicalLatency = 30 * time.Millisecond
	TypicalRate    = 80 << 20
)

// Fault is a way in which a Server fails.
type Fault int

// The last three faults affect only downloads.
const (
	Healthy      Fault = iota
	Hang               // a request waits for the next SetFault, and can then still take effect
	Unavailable        // 503 SlowDown
	LostResponse       // a request takes effect, and its connection closes
	ShortGet           // the connection closes after half of the bytes
	CorruptGet         // one bit is wrong
	IgnoredRange       // the response has the whole object
)

// Server is the part of S3 that package bucket uses, with one bucket in memory. It checks
// signatures, so that tests can rotate keys.
type Server struct {
	Memory   Memory // its keys include the prefix
	Endpoint string // http://HOST:PORT

	server http.Server

	mu      sync.Mutex
	current behaviour
	left    int // requests until the fault ends, or negative
	stats   bucket.Stats
	created map[string]time.Time
}

// behaviour is fixed for a request when it arrives.
type behaviour struct {
	access, secret, token string
	fault                 Fault
	faultEnded            chan struct{}
	latency               time.Duration
	rate                  int
}

// Listen starts a server on a TCP address, such as "127.0.0.1:0".
func Listen(address string) (*Server, error) {
	listener, err := net.Listen("tcp", address)
	if err != nil {
		return nil, err
	}
	s := NewServer()
	s.Endpoint = "http://" + listener.Addr().String()
	s.server.Handler = s
	go s.server.Serve(listener)
	return s, nil
}

// NewServer returns a server without a listener, for use as an http.Handler.
func NewServer() *Server {
	return &Server{
		current: behaviour{access: AccessKey, secret: SecretKey, faultEnded: make(chan struct{})},
		created: map[string]time.Time{},
	}
}

// Close closes the listener and all connections.
func (s *Server) Close() {
	s.server.Close()
	s.SetFault(Healthy)
}

// Config returns the settings of a client with the initial keys.
func (s *Server) Config(prefix string) bucket.Config {
	return bucket.Config{
		URL: "s3://" + Bucket + "/" + prefix, Endpoint: s.Endpoint, Region: Region, AccessKey: AccessKey, SecretKey: SecretKey,
	}
}

// Env returns the variables with which a firemq process reaches the store of c, without a proxy.
// They omit the URL.
func Env(c bucket.Config) []string {
	return []string{
		"FIREMQ_BUCKET_ENDPOINT=" + c.Endpoint, "FIREMQ_BUCKET_REGION=" + c.Region, "NO_PROXY=*",
		"FIREMQ_BUCKET_ACCESS_KEY=" + c.AccessKey, "FIREMQ_BUCKET_SECRET_KEY=" + c.SecretKey,
	}
}

// ClearEnv removes the variables that name a proxy or a source of AWS credentials.
func ClearEnv() {
	for _, variable := range os.Environ() {
		name, _, _ := strings.Cut(variable, "=")
		if strings.HasPrefix(name, "AWS_") || strings.HasSuffix(strings.ToUpper(name), "_PROXY") {
			os.Unsetenv(name)
		}
	}
}

// SetFault applies a fault to all further requests.
func (s *Server) SetFault(fault Fault) { s.FailNext(-1, fault) }

// FailNext applies a fault to the next n requests.
func (s *Server) FailNext(n int, fault Fault) {
	s.mu.Lock()
	defer s.mu.Unlock()
	close(s.current.faultEnded)
	s.current.faultEnded = make(chan struct{})
	s.current.fault = fault
	s.left = n
}

// SetSpeed sets the time to the first byte, and the bytes per second of each request. A server with
// a rate does not verify Content-MD5, because a benchmark shares its cores with the broker.
func (s *Server) SetSpeed(latency time.Duration, rate int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.current.latency, s.current.rate = latency, rate
}

// SetKeys replaces the only valid credentials.
func (s *Server) SetKeys(access, secret, token string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.current.access, s.current.secret, s.current.token = access, secret, token
}

// Stats counts requests on arrival. Failures is the number that arrived during a fault.
func (s *Server) Stats() bucket.Stats {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.stats
}

// Created returns the time at which each upload completed, by key.
func (s *Server) Created() map[string]time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	return maps.Clone(s.created)
}

// ServeHTTP implements http.Handler.
func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	name, key, _ := strings.Cut(strings.TrimPrefix(r.URL.Path, "/"), "/")
	if strings.HasPrefix(r.Host, Bucket+".") { // a virtual-hosted address
		name, key = Bucket, strings.TrimPrefix(r.URL.Path, "/")
	}
	serve, counter := s.get, &s.stats.Gets
	switch {
	case r.Method == http.MethodPut:
		serve, counter = s.put, &s.stats.Puts
	case r.Method == http.MethodDelete:
		serve, counter = s.delete, &s.stats.Deletes
	case key == "":
		serve, counter = s.list, &s.stats.Lists
	}
	x := &exchange{behaviour: s.admit(counter), w: w, r: r, key: key}
	if x.fault == Hang {
		<-x.faultEnded
	}
	time.Sleep(x.latency) // simulates the store
	status, code := x.authenticate()
	switch {
	case x.fault == Unavailable:
		x.fail(http.StatusServiceUnavailable, "SlowDown")
	case code != "":
		x.fail(status, code)
	case name != Bucket:
		x.fail(http.StatusNotFound, "NoSuchBucket")
	default:
		serve(x)
	}
}

func (s *Server) admit(counter *int64) behaviour {
	s.mu.Lock()
	defer s.mu.Unlock()
	*counter++
	if s.left == 0 {
		s.current.fault = Healthy
	}
	if s.current.fault != Healthy {
		s.left--
		s.stats.Failures++
	}
	return s.current
}

func (s *Server) put(x *exchange) {
	if x.r.ContentLength < 0 {
		x.fail(http.StatusLengthRequired, "MissingContentLength")
		return
	}
	content := make([]byte, x.r.ContentLength)
	err := x.pace(content, func(p []byte) (int, error) { return io.ReadFull(x.r.Body, p) })
	if err != nil {
		x.fail(http.StatusBadRequest, "IncompleteBody")
		return
	}
	if x.rate == 0 {
		sum := md5.Sum(content)
		if base64.StdEncoding.EncodeToString(sum[:]) != x.r.Header.Get("Content-MD5") {
			x.fail(http.StatusBadRequest, "BadDigest")
			return
		}
	}
	s.Memory.Set(x.key, content)
	s.mu.Lock()
	s.stats.Uploaded += int64(len(content))
	s.created[x.key] = time.Now()
	s.mu.Unlock()
	x.w.Header().Set("ETag", `"opaque"`)
	x.respond(http.StatusOK, nil)
}

func (s *Server) get(x *exchange) {
	s.Memory.mu.Lock()
	content, found := s.Memory.objects.Get(x.key)
	s.Memory.mu.Unlock()
	var first, last int
	_, noRange := fmt.Sscanf(x.r.Header.Get("Range"), "bytes=%d-%d", &first, &last)
	status := http.StatusPartialContent
	switch {
	case !found:
		x.fail(http.StatusNotFound, "NoSuchKey")
		return
	case noRange != nil || x.fault == IgnoredRange:
		status = http.StatusOK
	case first >= len(content):
		x.fail(http.StatusRequestedRangeNotSatisfiable, "InvalidRange")
		return
	default:
		last = min(last, len(content)-1)
		x.w.Header().Set("Content-Range", fmt.Sprintf("bytes %d-%d/%d", first, last, len(content)))
		content = content[first : last+1]
	}
	x.w.Header().Set("Last-Modified", time.Now().UTC().Format(http.TimeFormat))
	x.w.Header().Set("Content-Length", fmt.Sprint(len(content)))
	switch {
	case x.fault == ShortGet:
		content = content[:len(content)/2]
	case x.fault == CorruptGet && len(content) > 0:
		content = bytes.Clone(content)
		content[len(content)/2] ^= 1
	}
	s.mu.Lock()
	s.stats.Downloaded += int64(len(content))
	s.mu.Unlock()
	x.respond(status, content)
}

func (s *Server) list(x *exchange) {
	const pageSize = 1000
	query := x.r.URL.Query()
	token, _ := url.QueryUnescape(query.Get("continuation-token"))
	after := max(token, query.Get("start-after"))
	objects := s.Memory.page(query.Get("prefix"), after, pageSize+1)
	page := fmt.Appendf(nil, "<ListBucketResult><EncodingType>url</EncodingType><IsTruncated>%t</IsTruncated>", len(objects) > pageSize)
	if len(objects) > pageSize {
		objects = objects[:pageSize]
		page = fmt.Appendf(page, "<NextContinuationToken>%s</NextContinuationToken>", url.QueryEscape(objects[pageSize-1].Key))
	}
	for _, o := range objects {
		page = fmt.Appendf(page, "<Contents><Key>%s</Key><Size>%d</Size></Contents>", url.QueryEscape(o.Key), o.Size)
	}
	x.respond(http.StatusOK, append(page, "</ListBucketResult>"...))
}

func (s *Server) delete(x *exchange) {
	s.Memory.mu.Lock()
	s.Memory.objects.Delete(x.key)
	s.Memory.mu.Unlock()
	x.respond(http.StatusNoContent, nil)
}

type exchange struct {
	behaviour
	w   http.ResponseWriter
	r   *http.Request
	key string
}

var authorization = regexp.MustCompile(`Credential=([^/]+)/(\d+/([^/]+)/s3/aws4_request), ?SignedHeaders=(.+), ?Signature=(.+)`)

// authenticate checks Signature Version 4. It expects the path and query in canonical form.
func (x *exchange) authenticate() (status int, code string) {
	match := authorization.FindStringSubmatch(x.r.Header.Get("Authorization"))
	if match == nil {
		return http.StatusForbidden, "AccessDenied"
	}
	access, scope, region, signed, signature := match[1], match[2], match[3], match[4], match[5]
	header := x.r.Header.Clone()
	header.Set("Host", x.r.Host)
	lines := []string{x.r.Method, x.r.URL.EscapedPath(), x.r.URL.RawQuery}
	for name := range strings.SplitSeq(signed, ";") {
		lines = append(lines, name+":"+header.Get(name))
	}
	lines = append(lines, "", signed, header.Get("X-Amz-Content-Sha256"))
	text := fmt.Sprintf("AWS4-HMAC-SHA256\n%s\n%s\n%x", header.Get("X-Amz-Date"), scope, sha256.Sum256([]byte(strings.Join(lines, "\n"))))
	sum := []byte("AWS4" + x.secret)
	for _, part := range append(strings.Split(scope, "/"), text) {
		mac := hmac.New(sha256.New, sum)
		mac.Write([]byte(part))
		sum = mac.Sum(nil)
	}
	date, _ := time.Parse("20060102T150405Z", header.Get("X-Amz-Date"))
	switch {
	case region != Region:
		x.w.Header().Set("X-Amz-Bucket-Region", Region)
		return http.StatusBadRequest, "AuthorizationHeaderMalformed"
	case access != x.access:
		return http.StatusForbidden, "InvalidAccessKeyId"
	case signature != fmt.Sprintf("%x", sum):
		return http.StatusForbidden, "SignatureDoesNotMatch"
	case header.Get("X-Amz-Security-Token") != x.token:
		return http.StatusBadRequest, "ExpiredToken"
	case time.Since(date).Abs() > 15*time.Minute:
		return http.StatusForbidden, "RequestTimeTooSkewed"
	}
	return http.StatusOK, ""
}

func (x *exchange) fail(status int, code string) {
	x.respond(status, fmt.Appendf(nil, "<Error><Code>%s</Code><Message>%s</Message></Error>", code, http.StatusText(status)))
}

func (x *exchange) respond(status int, body []byte) {
	if x.fault != LostResponse {
		x.w.WriteHeader(status)
		x.pace(body, x.w.Write)
	} else if conn, _, err := http.NewResponseController(x.w).Hijack(); err == nil {
		conn.Close()
	}
}

// pace reads or writes content at the simulated rate.
func (x *exchange) pace(content []byte, move func([]byte) (int, error)) error {
	due := time.Now()
	for chunk := range slices.Chunk(content, max(x.rate/100, 16<<10)) {
		if _, err := move(chunk); err != nil {
			return err
		}
		if x.rate > 0 {
			due = due.Add(time.Duration(len(chunk)) * time.Second / time.Duration(x.rate))
			time.Sleep(time.Until(due)) // simulates the network
		}
	}
	return nil
}
