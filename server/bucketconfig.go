package server

import (
	"cmp"
	"errors"
	"fmt"
	"net/url"
	"path/filepath"
	"strings"
	"time"

	"github.com/firemq/firemq/internal/bucket"
	"github.com/firemq/firemq/internal/bytesize"
)

// BucketOptions configure continuous backup. Without a URL it is off, and the other fields are unused.
type BucketOptions struct {
	URL         string // s3://BUCKET/PREFIX or file:///PATH
	Endpoint    string // of an S3-compatible store; "": Amazon S3
	Region      string
	CAFile      string
	Credentials string // "static" or "role"; "": static
	Addressing  string // "auto", "path" or "virtual"; "": auto
	// Reload applies new values of the three keys.
	AccessKey, SecretKey, SessionToken string
	KMSKey                             string

	Interval time.Duration // between restore points; 0: 10 seconds
	Keep     time.Duration // how far back a restore can go; 0: 24 hours
	Cache    int64         // bytes of memory for reading offloaded streams; 0: 64 MiB

	Timeout   time.Duration // of a request that makes no progress; 0: 10 seconds
	RetryTime time.Duration // for which archives and cleanups repeat a request; 0: 5 minutes

	LenientOwnership bool // apply the rules of release 0.3.0 to a prefix that several brokers use
	TrustUploads     bool // offload a segment without downloading its objects
}

// Store returns the settings of the object store's client.
func (o BucketOptions) Store() bucket.Config {
	return bucket.Config{
		URL: o.URL, Endpoint: o.Endpoint, Region: o.Region, CAFile: o.CAFile, Credentials: o.Credentials,
		AccessKey: o.AccessKey, SecretKey: o.SecretKey, SessionToken: o.SessionToken, KMSKey: o.KMSKey,
		Addressing: o.Addressing, Timeout: o.Timeout,
	}
}

func (o BucketOptions) retryTime() time.Duration { return cmp.Or(o.RetryTime, bucket.DefaultRetryTime) }

const (
	minBucketInterval = 100 * time.Millisecond
	maxBucketInterval = time.Hour
	minBucketKeep     = time.Hour
	maxBucketKeep     = 10 * 365 * 24 * time.Hour
	minBucketCache    = 1 << 20
)

var bucketSettings = []Setting{
	{
		Flag: "bucket", Section: "bucket", Key: "url", Default: "", Arg: "url", kind: text,
		Help:  "back up continuously to s3://BUCKET/PREFIX or file:///PATH; leave empty to disable",
		apply: field(func(c *Config) *string { return &c.Options.Bucket.URL }, parseText),
	},
	{
		Flag: "bucket-interval", Section: "bucket", Key: "interval", Default: "10s", Arg: "duration", kind: duration,
		Help:  "time between restore points, from 100ms to 1h",
		apply: field(func(c *Config) *time.Duration { return &c.Options.Bucket.Interval }, durationWithin(minBucketInterval, maxBucketInterval)),
	},
	{
		Flag: "bucket-keep", Section: "bucket", Key: "keep", Default: "24h", Arg: "duration", kind: duration,
		Help:  "keep restore points for this much of the broker's running time, at least 1h",
		apply: field(func(c *Config) *time.Duration { return &c.Options.Bucket.Keep }, durationWithin(minBucketKeep, maxBucketKeep)),
	},
	{
		Flag: "bucket-cache", Section: "bucket", Key: "cache", Default: "64MiB", Arg: "size", kind: size,
		Help:  "memory for reading offloaded stream segments, from 1MiB to a sixteenth of the memory limit",
		apply: field(func(c *Config) *int64 { return &c.Options.Bucket.Cache }, parseBucketCache),
	},
	{
		Flag: "bucket-offload-check", Section: "bucket", Key: "offload_check", Default: "content", Arg: "mode", kind: text,
		Help:  "what is verified before a segment leaves the disk: content, which downloads it, or size",
		apply: field(func(c *Config) *bool { return &c.Options.Bucket.TrustUploads }, enumOf(map[string]bool{"content": false, "size": true})),
	},
	{
		Flag: "bucket-ownership", Section: "bucket", Key: "ownership", Default: "strict", Arg: "mode", kind: text,
		Help:  "strict, or lenient, which checks no take-over and protects no guest",
		apply: field(func(c *Config) *bool { return &c.Options.Bucket.LenientOwnership }, enumOf(map[string]bool{"strict": false, "lenient": true})),
	},
	{
		Flag: "bucket-endpoint", Section: "bucket", Key: "endpoint", Default: "", Arg: "url", kind: text,
		Help:  "URL of an S3-compatible store, such as https://minio:9000; leave empty for Amazon S3",
		apply: field(func(c *Config) *string { return &c.Options.Bucket.Endpoint }, parseText),
	},
	{
		Flag: "bucket-region", Section: "bucket", Key: "region", Default: "", Arg: "name", kind: text,
		Help:  "region of the bucket, such as eu-west-1; by default that of an AWS endpoint, or us-east-1",
		apply: field(func(c *Config) *string { return &c.Options.Bucket.Region }, parseText),
	},
	{
		Flag: "bucket-addressing", Section: "bucket", Key: "addressing", Default: "auto", Arg: "style", kind: text,
		Help:  "path for ENDPOINT/BUCKET, virtual for BUCKET.ENDPOINT, or auto, which is virtual only for AWS, Google and Alibaba",
		apply: field(func(c *Config) *string { return &c.Options.Bucket.Addressing }, choiceOf("auto", "path", "virtual")),
	},
	{
		Flag: "bucket-timeout", Section: "bucket", Key: "timeout", Default: "10s", Arg: "duration", kind: duration,
		Help:  "time without progress after which a request is repeated, from 1s to 10m",
		apply: field(func(c *Config) *time.Duration { return &c.Options.Bucket.Timeout }, durationWithin(time.Second, 10*time.Minute)),
	},
	{
		Flag: "bucket-retry-time", Section: "bucket", Key: "retry_time", Default: "5m", Arg: "duration", kind: duration,
		Help:  "how long a restore, verification, archive or cleanup repeats a failed request, from 1s to 24h",
		apply: field(func(c *Config) *time.Duration { return &c.Options.Bucket.RetryTime }, durationWithin(time.Second, 24*time.Hour)),
	},
	{
		Flag: "bucket-ca-file", Section: "bucket", Key: "ca_file", Default: "", Arg: "file", kind: text,
		Help:  "PEM file with the CA certificates of the endpoint, in place of the system's",
		apply: field(func(c *Config) *string { return &c.Options.Bucket.CAFile }, parseText),
	},
	{
		Flag: "bucket-credentials", Section: "bucket", Key: "credentials", Default: "static", Arg: "source", kind: text,
		Help:  "static for the access key and secret key, or role for IRSA, EKS Pod Identity or the instance role",
		apply: field(func(c *Config) *string { return &c.Options.Bucket.Credentials }, choiceOf("static", "role")),
	},
	{
		Flag: "bucket-access-key", Section: "bucket", Key: "access_key", Default: "", Arg: "key", kind: text, Secret: true, Live: true,
		Help:  "access key ID",
		apply: field(func(c *Config) *string { return &c.Options.Bucket.AccessKey }, parseText),
	},
	{
		Flag: "bucket-secret-key", Section: "bucket", Key: "secret_key", Default: "", Arg: "key", kind: text, Secret: true, Live: true,
		Help:  "secret access key",
		apply: field(func(c *Config) *string { return &c.Options.Bucket.SecretKey }, parseText),
	},
	{
		Flag: "bucket-session-token", Section: "bucket", Key: "session_token", Default: "", Arg: "token", kind: text, Secret: true, Live: true,
		Help:  "session token of temporary keys",
		apply: field(func(c *Config) *string { return &c.Options.Bucket.SessionToken }, parseText),
	},
	{
		Flag: "bucket-kms-key", Section: "bucket", Key: "kms_key", Default: "", Arg: "id", kind: text,
		Help:  "KMS key for server-side encryption; leave empty for the bucket's default encryption",
		apply: field(func(c *Config) *string { return &c.Options.Bucket.KMSKey }, parseText),
	},
}

func parseBucketCache(s string) (int64, error) {
	n, err := bytesize.Parse(s)
	if err == nil && n < minBucketCache {
		err = fmt.Errorf("must be at least %s", bytesize.Format(minBucketCache))
	}
	return n, err
}

// checkBucket rejects invalid settings of continuous backup. It makes no request.
func (o *Options) checkBucket() error {
	b := o.Bucket
	switch {
	case b.URL == "":
		return nil // the endpoint and the keys may be exported for firemq restore
	case o.Ephemeral:
		return errors.New("continuous backup needs a data directory: remove --bucket, or --ephemeral and --dev")
	case b.Interval != 0 && (b.Interval < minBucketInterval || b.Interval > maxBucketInterval):
		return fmt.Errorf("--bucket-interval must be between %s and %s", minBucketInterval, maxBucketInterval)
	case b.Keep != 0 && (b.Keep < minBucketKeep || b.Keep > maxBucketKeep):
		return fmt.Errorf("--bucket-keep must be between %s and %s", minBucketKeep, maxBucketKeep)
	case b.Cache != 0 && b.Cache < minBucketCache:
		return errors.New("--bucket-cache must be at least 1MiB")
	}
	err := b.Store().Validate()
	if err != nil {
		return err
	}
	if dir := b.directory(); dir != "" && overlapsData(dir, o.Data) {
		return fmt.Errorf("the bucket %s and the data directory %s must not contain each other: "+
			"set --bucket to a separate directory, preferably on another disk", dir, o.Data)
	}
	return nil
}

// directory returns the path of a file:// bucket, and otherwise "".
func (o BucketOptions) directory() string {
	u, err := url.Parse(o.URL)
	if err != nil || u.Scheme != "file" {
		return ""
	}
	if drive := strings.TrimPrefix(u.Path, "/"); filepath.VolumeName(drive) != "" {
		return filepath.Clean(drive) // file:///C:/backup
	}
	return filepath.Clean(u.Path)
}

// overlapsData checks both directions, because cleanup removes files below the bucket's directory.
// It follows no link in that directory's path: a hung mount must not delay the start.
func overlapsData(dir, data string) bool {
	contains := func(parent, child string) bool {
		path, err := filepath.Rel(parent, child)
		return err == nil && filepath.IsLocal(path)
	}
	// After an error a path is empty, and matches nothing.
	data, _ = filepath.Abs(data)
	target, _ := filepath.EvalSymlinks(data)
	return contains(data, dir) || contains(dir, data) || contains(target, dir) || contains(dir, target)
}

func (c *Config) warnOfBucket() {
	b := c.Options.Bucket
	if b.directory() != "" && c.Options.Cluster.enabled() {
		c.Warnings = append(c.Warnings, c.place(c.at("bucket"))+": every node must mount the same shared directory "+
			"at this path, or the backup fails after a change of the leader")
	}
	for _, s := range bucketSettings {
		i := c.at(s.Flag)
		// Other commands read the remaining settings from the same environment.
		shared := s.kind == text || s.Key == "timeout" || s.Key == "retry_time"
		forBroker := c.values[i].source == byFlag || !shared
		if b.URL == "" && forBroker && c.values[i].text != s.Default {
			c.Warnings = append(c.Warnings, c.place(i)+": continuous backup is off: also set --bucket")
		}
	}
}
