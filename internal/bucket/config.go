package bucket

import (
	"errors"
	"io/fs"
	"net"
	"net/url"
	"path/filepath"
	"strings"
	"time"
	"unicode"

	"github.com/minio/minio-go/v7/pkg/s3utils"
)

// Config names a store and the credentials for it. A directory needs only URL.
type Config struct {
	URL         string // s3://BUCKET/PREFIX or file:///PATH
	Endpoint    string // http(s)://HOST:PORT, or empty for AWS
	Region      string // by default that of an AWS endpoint, or us-east-1
	CAFile      string // replaces the system's CAs for the endpoint
	Credentials string // "role", or "static", which is the default
	Addressing  string // "path", "virtual", or "auto", which is the default

	Timeout time.Duration // of an attempt that makes no progress; 0: 10 seconds

	AccessKey    string
	SecretKey    string
	SessionToken string

	KMSKey string // requests server-side encryption with this key
}

const (
	// maxPrefix leaves room for the names of objects within S3's 1,024 bytes per key.
	maxPrefix = 768

	alphanumerics = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789"
	keyFlags      = "--bucket-access-key and --bucket-secret-key"
)

// location is a parsed Config.URL. It has either a directory or a bucket.
type location struct {
	directory string
	bucket    string
	prefix    string // empty, or ends with a slash
}

// IsURL reports whether s begins with a scheme and "://". A single letter is a drive of Windows.
func IsURL(s string) bool {
	scheme, _, found := strings.Cut(s, "://")
	return found && len(scheme) > 1 && strings.Trim(scheme, alphanumerics+"+") == ""
}

// Validate checks c without I/O. Its errors quote no value, because any can be a misplaced secret.
func (c Config) Validate() error {
	at, err := parseURL(c.URL)
	if err != nil {
		return err
	}
	if c.Credentials == "static" {
		c.Credentials = ""
	}
	keys := c.AccessKey + c.SecretKey + c.SessionToken
	_, knownAddressing := addressings[c.Addressing]
	switch {
	case c.Timeout < 0:
		return errors.New("invalid --bucket-timeout; use a positive duration")
	case !knownAddressing:
		return errors.New("invalid --bucket-addressing; use auto, path or virtual")
	case at.directory != "" && c.KMSKey != "":
		return errors.New("a file:// bucket takes no KMS key; remove --bucket-kms-key, and encrypt the volume instead")
	case at.directory != "":
		return nil // the environment can have the settings of an S3 store too
	case c.Credentials != "" && c.Credentials != "role":
		return errors.New("invalid --bucket-credentials; use static or role")
	case c.Credentials == "role" && keys != "":
		return errors.New("--bucket-credentials role takes no keys or session token; remove them, or use static")
	case c.Credentials == "" && (c.AccessKey == "" || c.SecretKey == ""):
		return errors.New("an s3:// bucket needs credentials; " +
			"set FIREMQ_BUCKET_ACCESS_KEY and FIREMQ_BUCKET_SECRET_KEY, or use --bucket-credentials role")
	case strings.ContainsFunc(keys+c.KMSKey, unicode.IsControl):
		return errors.New("a key or the session token of the bucket has a line break or control character; remove it")
	case strings.Trim(c.Region, alphanumerics+"-_.") != "":
		return errors.New("invalid --bucket-region; use a name such as eu-west-1")
	}
	endpoint, err := parseEndpoint(c.Endpoint)
	if err == nil && endpoint.Scheme == "http" && c.CAFile != "" {
		return errors.New("--bucket-ca-file needs TLS; use https:// in --bucket-endpoint")
	}
	if err == nil && c.Addressing == "virtual" && net.ParseIP(endpoint.Hostname()) != nil {
		return errors.New("--bucket-addressing virtual needs a host name in --bucket-endpoint, and not an IP address")
	}
	return err
}

func parseURL(s string) (location, error) {
	invalid := func(fix string) (location, error) {
		return location{}, errors.New("invalid bucket URL: " + fix)
	}
	// A secret key can contain a slash, which makes url.Parse take it for a path.
	if strings.Contains(s, "@") && !strings.HasPrefix(s, "file:///") {
		return invalid("it must not contain credentials; use " + keyFlags)
	}
	if strings.ContainsAny(s, "?#") {
		return invalid("it must not have a query or fragment; use the --bucket-* settings")
	}
	u, err := url.Parse(s)
	if err != nil || !IsURL(s) || u.Scheme != "s3" && u.Scheme != "file" {
		return invalid("use s3://BUCKET/PREFIX or file:///PATH, and --bucket-endpoint for a server's address")
	}
	if strings.ContainsFunc(u.Path, unicode.IsControl) {
		return invalid("remove the control character from its path")
	}
	prefix := strings.TrimSuffix(strings.TrimPrefix(u.Path, "/"), "/")
	switch {
	case u.Scheme == "file" && (u.Host != "" || prefix == ""):
		return invalid("a directory needs three slashes and an absolute path, as in file:///var/backups/firemq")
	case u.Scheme == "file" && filepath.VolumeName(prefix) != "":
		return location{directory: filepath.Clean(prefix)}, nil
	case u.Scheme == "file":
		return location{directory: filepath.Clean(u.Path)}, nil
	case strings.Contains(u.Host, ":") || s3utils.CheckValidBucketName(u.Host) != nil:
		return invalid("a bucket's name has 3 to 63 letters, digits, dots and hyphens; " +
			"use --bucket-endpoint for a server's address")
	case s3utils.IsS3ExpressBucket(u.Host):
		return invalid("S3's directory buckets cannot list from a given key; use a general purpose bucket")
	case prefix == "":
		return location{bucket: u.Host}, nil
	case prefix == "." || !fs.ValidPath(prefix) || len(prefix) > maxPrefix:
		return invalid(`use a prefix of at most 768 bytes of UTF-8, without an empty, "." or ".." segment`)
	}
	return location{bucket: u.Host, prefix: prefix + "/"}, nil
}

func parseEndpoint(s string) (*url.URL, error) {
	switch {
	case s == "":
		s = "https://s3.amazonaws.com" // minio-go substitutes the region's host
	case strings.Contains(s, "@"):
		return nil, errors.New("invalid --bucket-endpoint: it must not contain credentials; use " + keyFlags)
	case !IsURL(s):
		s = "https://" + s
	}
	u, err := url.Parse(strings.TrimSuffix(s, "/"))
	isHTTP := err == nil && (u.Scheme == "http" || u.Scheme == "https")
	if !isHTTP || u.Hostname() == "" || u.Path != "" || strings.ContainsAny(s, "?#") {
		return nil, errors.New("invalid --bucket-endpoint: use https://HOST:PORT or http://HOST:PORT, without a path")
	}
	return u, nil
}
