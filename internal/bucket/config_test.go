package bucket

import (
	"io/fs"
	"strings"
	"testing"
)

func TestValidate(t *testing.T) {
	const url = "s3://acme/mq"
	for c, want := range map[Config]string{
		{URL: "file:///var/a@b", AccessKey: "exported"}:                    "",
		{URL: "s3://acme", Credentials: "role"}:                            "",
		{URL: url + "/", AccessKey: "a", SecretKey: "b", Endpoint: "h:90"}: "",

		{URL: "/var/backups"}:              "use s3://",
		{URL: "https://host/acme"}:         "--bucket-endpoint",
		{URL: "s3://host:9000/acme"}:       "--bucket-endpoint",
		{URL: "s3://key:hunter2@acme"}:     "credentials",
		{URL: "s3://key:1/hunter2%@acme"}:  "credentials",
		{URL: "file://key:hunter2@/a"}:     "credentials",
		{URL: url + "?secret=hunter2"}:     "query",
		{URL: url + "/../a"}:               "segment",
		{URL: url + "//a"}:                 "segment",
		{URL: url + "%00"}:                 "control",
		{URL: "s3:///mq"}:                  "name",
		{URL: "s3://acme--usw2-az1--x-s3"}: "general purpose",
		{URL: "file://backups/a"}:          "three slashes",
		{URL: "file:///a", KMSKey: "k"}:    "takes no",

		{URL: url, SecretKey: "hunter2"}:                                   "needs credentials",
		{URL: url, AccessKey: "a", SecretKey: "hunter2\n"}:                 "line break",
		{URL: url, Credentials: "hunter2"}:                                 "static or role",
		{URL: url, Credentials: "role", SecretKey: "hunter2"}:              "takes no keys",
		{URL: url, Credentials: "role", Region: "a/b"}:                     "--bucket-region",
		{URL: url, Credentials: "role", Endpoint: "http://a:hunter2@h"}:    "credentials",
		{URL: url, Credentials: "role", Endpoint: "http://h/hunter2"}:      "without a path",
		{URL: url, Credentials: "role", Endpoint: "http://h", CAFile: "a"}: "needs TLS",
	} {
		got := ""
		if err := c.Validate(); err != nil {
			got = err.Error()
		}
		if (got == "") != (want == "") || !strings.Contains(got, want) || strings.Contains(got, "hunter2") {
			t.Errorf("%+v: got %q, want %q", c, got, want)
		}
	}
}

func TestIsURL(t *testing.T) {
	for s, want := range map[string]bool{"s3://a": true, "gs://a": true, "a.tar": false, "./a://b": false, "C://a": false} {
		if IsURL(s) != want {
			t.Errorf("IsURL(%q) is not %t", s, want)
		}
	}
}

func FuzzURL(f *testing.F) {
	for _, s := range []string{"s3://acme/a%20b/", "file:///a/../b", "s3://a:hunter2@acme", "http://[::1]:9000/"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, s string) {
		if u, err := parseEndpoint(s); err == nil && (u.User != nil || u.RequestURI() != "/") {
			t.Errorf("accepted the endpoint %v", u)
		}
		at, err := parseURL(s)
		switch {
		case err != nil:
			if strings.Contains(err.Error(), "hunter2") {
				t.Errorf("the error quotes the URL: %v", err)
			}
		case !IsURL(s), (at.bucket == "") == (at.directory == ""), !fs.ValidPath(at.prefix + "key"):
			t.Errorf("accepted %+v", at)
		}
	})
}
