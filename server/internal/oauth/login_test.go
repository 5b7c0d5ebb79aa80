package oauth

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
)

func TestTokenRequests(t *testing.T) {
	provider := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		self := "http://" + r.Host
		_, basic, _ := r.BasicAuth()
		switch {
		case r.URL.Path == "/missing":
			http.NotFound(w, r)
		case r.Method == http.MethodGet:
			w.Write(toJSON(object{
				"authorization_endpoint": self, "token_endpoint": self, "end_session_endpoint": "javascript:alert(1)",
				"token_endpoint_auth_methods_supported": []string{r.URL.Path[1:]},
			}))
		case r.FormValue("refresh_token") == "expired":
			w.WriteHeader(http.StatusBadRequest)
			w.Write(toJSON(object{"error": "invalid_grant", "error_description": "token: expired"}))
		default:
			seen := fmt.Sprintf("body=%s basic=%s origin=%s", r.FormValue("client_secret"), basic, r.Header.Get("Origin"))
			w.Write(toJSON(object{"access_token": seen, "expires_in": "60"}))
		}
	}))
	defer provider.Close()
	for _, c := range []struct{ method, secret, grant, want string }{
		{"client_secret_post", "s", "valid", `{"access_token":"body=s basic= origin=","expires_in":60}`},
		{"client_secret_basic", "s", "valid", `{"access_token":"body= basic=s origin=","expires_in":60}`},
		{"none", "", "valid", `{"access_token":"body= basic= origin=https://ui.example","expires_in":60}`},
		{"none", "", "expired", "invalid_grant token: ..."},
	} {
		l := &Login{ClientSecret: c.secret}
		for _, path := range []string{"/missing", "/" + c.method} {
			l.Providers = append(l.Providers, &Provider{DiscoveryURL: provider.URL + path, Client: NewClient(nil)})
		}
		out, err := l.Redeem(t.Context(), url.Values{"refresh_token": {c.grant}}, "https://ui.example")
		if got := fmt.Sprint(string(toJSON(out)), err); !strings.Contains(got, c.want) {
			t.Errorf("%+v: %s", c, got)
		}
	}
}

func TestRefreshRepeatsTheScopes(t *testing.T) {
	for _, c := range []struct{ accepted, configured string }{{"openid api", ""}, {"", ""}, {"own", "own"}} {
		provider := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			switch {
			case r.Method == http.MethodGet:
				w.Write(toJSON(object{"authorization_endpoint": "http://" + r.Host, "token_endpoint": "http://" + r.Host}))
			case r.FormValue("scope") != c.accepted:
				w.WriteHeader(http.StatusBadRequest)
				w.Write(toJSON(object{"error": "invalid_scope"}))
			default:
				w.Write(toJSON(object{"access_token": "new"}))
			}
		}))
		defer provider.Close()
		l := &Login{Scopes: "openid api", Providers: []*Provider{{DiscoveryURL: provider.URL, Client: NewClient(nil)}}}
		if c.configured != "" {
			l.TokenParams = url.Values{"scope": {c.configured}}
		}
		_, err := l.Redeem(t.Context(), url.Values{"refresh_token": {"old"}}, "")
		if err != nil {
			t.Errorf("%+v: %v", c, err)
		}
	}
}
