package findings

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/firemq/firemq/mgmt/api"
	"github.com/firemq/firemq/mgmt/internal/metrics"
)

// expiryNotice is how early an expiry is reported. A short-lived certificate is reported only in
// the last quarter of its validity, because its issuer renews it before that.
// FireMQCertificateExpiring in alerts.yml has the same thresholds.
const expiryNotice = 14 * 24 * time.Hour

// certificates reports each file once, however many listeners and links use it.
func (d *doctor) certificates() {
	if d.Certificates == nil || d.onlyUser != "" { // the findings name files and links
		return
	}
	type chain struct {
		file    string
		expires int64 // a backend keeps its old certificate when a listener reloads the same file
	}
	var distinct []metrics.Certificate
	users := map[chain][]string{}
	for _, c := range d.Certificates() {
		key := chain{c.File, c.NotAfter.Unix()}
		if users[key] == nil {
			distinct = append(distinct, c)
		}
		if user := certificateUser(&c); !slices.Contains(users[key], user) {
			users[key] = append(users[key], user)
		}
	}
	for _, c := range distinct {
		names := users[chain{c.File, c.NotAfter.Unix()}]
		cause := fmt.Sprintf("The certificate '%s' in %s is valid until %s. It is used by %s.",
			c.Subject, c.File, c.NotAfter.UTC().Format(time.RFC3339), strings.Join(names, ", "))
		d.certificate(d.Node, c.NotBefore, c.NotAfter, cause)
	}
}

// certificate reports a node's certificate if it has expired or will soon.
func (d *doctor) certificate(node string, start, end time.Time, cause string) {
	found := func(code, summary string) {
		d.find(api.Finding{
			Code: code, Kind: "node", Name: node, Summary: summary, Cause: cause,
			Action: "Replace the certificate and key files. Listeners, shovels and federation links load them automatically. An authentication backend needs a restart.",
		})
	}
	switch left := end.Sub(d.now); {
	case left <= 0:
		found("certificate-expired", "A TLS certificate has expired, so peers reject new connections.")
	case left < min(expiryNotice, end.Sub(start)/4):
		found("certificate-expiring", fmt.Sprintf("A TLS certificate expires in %s.", lasted(left)))
	}
}

func certificateUser(c *metrics.Certificate) string {
	switch c.Use {
	case metrics.UseShovel, metrics.UseUpstream:
		if c.VHost == "" {
			return fmt.Sprintf("static shovel '%s'", c.Name)
		}
		return fmt.Sprintf("%s '%s' in vhost '%s'", c.Use, c.Name, c.VHost)
	case metrics.UseAuthBackend:
		return "the " + c.Name + " authentication backend"
	}
	return "the " + c.Name + " listener"
}
