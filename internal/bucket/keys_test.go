package bucket_test

import (
	"cmp"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/firemq/firemq/internal/bucket"
	"github.com/firemq/firemq/internal/bucket/buckettest"
	"github.com/firemq/firemq/internal/must"
)

func TestStaticKeys(t *testing.T) {
	run(t, "rotation", func(t *testing.T, f *fixture) {
		c := f.open(t)
		if c.HasRole() {
			t.Fatal("a client with static keys can ask for a role")
		}
		must.Succeed(t, put(t.Context(), c))
		f.SetKeys("new-access", "new-secret", "new-token")
		wantFailure(t, put(t.Context(), c), "access key")
		c.SetKeys("new-access", "new-secret", "new-token")
		must.Succeed(t, put(t.Context(), c))
	})
}

func TestRoles(t *testing.T) {
	const identity = "hunter2"
	file := filepath.Join(t.TempDir(), "token")
	must.Succeed(t, os.WriteFile(file, []byte(identity), 0o600))
	const asJSON = `{"Code": "Success", "AccessKeyId": %q, "SecretAccessKey": %q, "Token": %q, "Expiration": %q}`
	const asXML = `<AssumeRoleWithWebIdentityResponse xmlns="https://sts.amazonaws.com/doc/2011-06-15/">
		<AssumeRoleWithWebIdentityResult><Credentials><AccessKeyId>%s</AccessKeyId><SecretAccessKey>%s</SecretAccessKey>
		<SessionToken>%s</SessionToken><Expiration>%s</Expiration></Credentials></AssumeRoleWithWebIdentityResult>
		</AssumeRoleWithWebIdentityResponse>`
	for name, source := range map[string]struct {
		format string
		env    map[string]string
	}{
		"instance": {asJSON, nil},
		"IRSA":     {asXML, map[string]string{"AWS_WEB_IDENTITY_TOKEN_FILE": file, "AWS_ROLE_ARN": "arn:aws:iam::1:role/mq"}},
		"Pod Identity": {asJSON, map[string]string{
			"AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE": file, "AWS_CONTAINER_CREDENTIALS_FULL_URI": "http://" + roleHost + "/v1/credentials",
		}},
	} {
		run(t, name, func(t *testing.T, f *fixture) {
			for name, value := range source.env {
				t.Setenv(name, value)
			}
			var issued atomic.Int64
			var hung atomic.Bool
			f.config = bucket.Config{URL: f.config.URL, Endpoint: f.Endpoint, Region: buckettest.Region, Credentials: "role"}
			f.handler = func(w http.ResponseWriter, r *http.Request) {
				switch {
				case r.Host != roleHost:
					f.ServeHTTP(w, r)
				case hung.Load():
					<-t.Context().Done()
				case r.URL.Path == "/latest/api/token":
					fmt.Fprint(w, identity)
				case cmp.Or(r.FormValue("WebIdentityToken"), r.Header.Get("Authorization"), r.Header.Get("X-Aws-Ec2-Metadata-Token")) != identity:
					w.WriteHeader(http.StatusUnauthorized)
				case r.URL.Path == "/latest/meta-data/iam/security-credentials/":
					fmt.Fprint(w, "mq")
				default:
					token := fmt.Sprint("token-", issued.Add(1))
					f.SetKeys(buckettest.AccessKey, buckettest.SecretKey, token)
					fmt.Fprintf(w, source.format, buckettest.AccessKey, buckettest.SecretKey, token, time.Now().Add(time.Hour).Format(time.RFC3339))
				}
			}
			c := f.open(t)
			putAfter := func(delay time.Duration, want int64) {
				t.Helper()
				time.Sleep(delay) // on the fake clock
				must.Succeed(t, put(t.Context(), c))
				if issued.Load() != want {
					t.Fatalf("%d credentials were issued, want %d", issued.Load(), want)
				}
			}
			putAfter(0, 1)
			putAfter(40*time.Minute, 1)
			putAfter(10*time.Minute, 2)
			f.SetKeys(buckettest.AccessKey, buckettest.SecretKey, "revoked")
			putAfter(0, 3)

			hung.Store(true)
			putAfter(50*time.Minute, 3)
			time.Sleep(10 * time.Minute) // until the credentials expire
			for _, call := range operations {
				wantFailure(t, call(t.Context(), c), "cannot get the role's credentials")
			}
			hung.Store(false)
			putAfter(0, 4)
		})
	}
}
