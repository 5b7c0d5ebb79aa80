package bucket

import (
	"bytes"
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"encoding/xml"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"
	"unicode"
)

var errShort = fmt.Errorf("%w: it is shorter than expected", ErrCorrupt)

const (
	wrongToken  = "the session token is expired or invalid; set new credentials, including --bucket-session-token"
	virtualOnly = "the store requires virtual-hosted addresses; use --bucket-addressing virtual"
	throttled   = "the store is throttling requests or is unavailable; " +
		"if this continues, check its health or increase --bucket-interval"
)

// s3Errors has the cause and fix for the error codes that need no further detail.
var s3Errors = map[string]struct {
	text      string
	transient bool
	keys      bool // new credentials can help
}{
	"InvalidAccessKeyId":         {text: "the store does not know the access key; check --bucket-access-key", keys: true},
	"SignatureDoesNotMatch":      {text: "the secret key does not match the access key; check --bucket-secret-key", keys: true},
	"ExpiredToken":               {text: wrongToken, keys: true},
	"InvalidToken":               {text: wrongToken, keys: true},
	"InvalidTokenId":             {text: wrongToken, keys: true},
	"TokenRefreshRequired":       {text: wrongToken, keys: true},
	"NoSuchBucket":               {text: "the bucket does not exist; create it, or check the bucket URL and --bucket-endpoint"},
	"PathStyleDomainForbidden":   {text: virtualOnly},
	"SecondLevelDomainForbidden": {text: virtualOnly},
	"BadDigest":                  {text: "the uploaded content does not match its MD5; check the network and the disk", transient: true},
	"IncompleteBody":             {text: "the upload was interrupted; check the network", transient: true},
	"RequestTimeout":             {text: "the upload was too slow for the store; check the network and the disk", transient: true},
	"OperationAborted":           {text: "another request for the object is in progress; try again", transient: true},

	"KMS.ThrottlingException": {text: throttled, transient: true},
}

// explainResponse gives the cause and fix for a response that is not the action's success.
func (s *s3) explainResponse(action string, response *http.Response, document []byte) error {
	// The other fields, and the error pages of proxies, can repeat the request with its token.
	var reply struct{ Code, Message, Region string }
	if rootElement(document) == "Error" {
		_ = xml.Unmarshal(document, &reply) // the fields before a syntax error still help
	}
	status := response.StatusCode
	region := cmp.Or(response.Header.Get("X-Amz-Bucket-Region"), strings.TrimSpace(reply.Region), s.region)
	detail := fmt.Sprintf("HTTP %d", status)
	if reply.Code != "" {
		detail += " " + s.redact(response.Request, reply.Code+": "+reply.Message)
	}
	explain := func(format string, args ...any) error {
		return fmt.Errorf("%w (%s)", fmt.Errorf(format, args...), detail)
	}
	known, isKnown := s3Errors[reply.Code]
	switch {
	case known.keys && s.keys.role != nil:
		s.keys.role.Expire()
		return transient{explain("the store refuses the role's credentials; check the role and this host's clock")}
	case known.transient:
		return transient{explain("%s", known.text)}
	case isKnown:
		return explain("%s", known.text)
	case reply.Code == "NoSuchKey" && (action == actionGet || action == actionDelete):
		return ErrNotFound
	case reply.Code == "InvalidObjectState" && action == actionGet:
		return explain("%w; restore it, copy it to the standard storage class, and exclude the prefix from lifecycle rules", ErrNotFound)
	case reply.Code == "InvalidRange":
		return transient{errShort}
	case reply.Code == "RequestTimeTooSkewed":
		return explain("this host's clock differs from the store's%s; synchronize it with NTP", clockSkew(response))
	case region != s.region && (status/100 == 3 || status == http.StatusBadRequest):
		return explain("the bucket is in region %[1]s, not %[2]s; use --bucket-region %[1]s", oneLine(region), s.region)
	case reply.Code == "AuthorizationHeaderMalformed" || reply.Code == "IllegalLocationConstraintException":
		return explain("the store refuses the region %s or the access key; check --bucket-region", s.region)
	case status/100 == 3:
		return explain("the endpoint redirects requests; check --bucket-region, and the scheme and host of --bucket-endpoint")
	case strings.HasPrefix(reply.Code, "KMS.") || strings.Contains(reply.Message, "KMS") || strings.Contains(reply.Message, "kms:"):
		return explain("the store cannot use the encryption key; check --bucket-kms-key, and allow kms:GenerateDataKey and kms:Decrypt")
	case reply.Code == "AccessDenied":
		if action == actionGet {
			action += " and " + actionList // without which S3 hides that an object is missing
		}
		return explain("permission denied; allow %s on the bucket %s for these credentials", action, s.bucket)
	case status == http.StatusServiceUnavailable || status == http.StatusTooManyRequests:
		return transient{withRetryAfter(explain(throttled), response.Header)}
	case status >= 500 && status != http.StatusNotImplemented || status == http.StatusRequestTimeout || reply.Code == "InternalError":
		return transient{explain("the store failed; if this continues, check its health and free space")}
	case status == http.StatusRequestEntityTooLarge:
		return explain("the object is too large; increase the request size limit of the store or its proxy")
	case reply.Code != "":
		return explain("the store refuses the request; check --bucket-endpoint and the bucket's configuration")
	case status == http.StatusBadRequest && response.TLS == nil && bytes.Contains(document, []byte("HTTPS")):
		return explain("%s expects TLS; use https:// in --bucket-endpoint", s.endpoint)
	}
	return explain("the response of %s is not from an S3 API; check the host and port of --bucket-endpoint", s.endpoint)
}

func clockSkew(response *http.Response) string {
	date, err := http.ParseTime(response.Header.Get("Date"))
	if err != nil {
		return ""
	}
	return fmt.Sprint(" by ", time.Since(date).Abs().Round(time.Minute))
}

// explainNetwork gives the cause and fix for a request without a response.
func explainNetwork(host string, err error) error {
	cause := oneLine(err.Error())
	switch {
	case errors.As(err, new(x509.HostnameError)):
		return fmt.Errorf("the certificate of %s is for another host; use that name in --bucket-endpoint (%s)", host, cause)
	case errors.As(err, new(x509.CertificateInvalidError)):
		return fmt.Errorf("the certificate of %s is invalid; renew it, or check this host's clock (%s)", host, cause)
	case errors.As(err, new(*tls.CertificateVerificationError)):
		return fmt.Errorf("the certificate of %s is not trusted; set --bucket-ca-file to its CA (%s)", host, cause)
	case errors.As(err, new(tls.RecordHeaderError)):
		return fmt.Errorf("%s does not use TLS; use http:// in --bucket-endpoint, or check the port", host)
	case strings.Contains(cause, "malformed HTTP"): // net/http has no type for it
		return transient{fmt.Errorf("the response of %s is not from an S3 API; check the scheme and port of --bucket-endpoint", host)}
	}
	return transient{fmt.Errorf("cannot reach %s; check --bucket-endpoint, the store and the network (%s)", host, cause)}
}

func invalidListing(cause string) error {
	return transient{fmt.Errorf("the listing is invalid; check that the store supports ListObjectsV2 (%s)", oneLine(cause))}
}

// redact removes credentials from a store's text. The request can have older keys than s.
func (s *s3) redact(request *http.Request, text string) string {
	_, scope, _ := strings.Cut(request.Header.Get("Authorization"), "Credential=")
	access, _, _ := strings.Cut(scope, "/")
	_, signature, _ := strings.Cut(scope, "Signature=")
	token := request.Header.Get("X-Amz-Security-Token")
	for _, secret := range []string{token, s.keys.current.Load().SecretAccessKey, signature, access} {
		if secret != "" {
			text = strings.ReplaceAll(text, secret, "***")
		}
	}
	return oneLine(text)
}

// oneLine makes a remote text safe for a log or terminal.
func oneLine(text string) string {
	words := strings.FieldsFunc(text, func(r rune) bool { return r == ' ' || !unicode.IsPrint(r) })
	return fmt.Sprintf("%.400s", strings.Join(words, " "))
}
