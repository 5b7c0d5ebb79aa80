package apiclient

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"testing"

	"github.com/firemq/firemq/internal/adminsock"
	"github.com/firemq/firemq/internal/leak"
)

func TestMain(m *testing.M) { os.Exit(leak.Main(m.Run)) }

// echo responds with its name, the request's user and its body.
func echo(name string) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		user, _, _ := r.BasicAuth()
		body, _ := io.ReadAll(r.Body)
		fmt.Fprintf(w, "%s:%s:%s", name, user, body)
	}
}

func serve(t *testing.T, h http.HandlerFunc) *Client {
	s := httptest.NewServer(h)
	t.Cleanup(s.Close)
	return &Client{URL: s.URL, User: "app", Password: "secret", HTTP: s.Client()}
}

func TestSocketIsPreferredAndGetsNoCredentials(t *testing.T) {
	if !adminsock.Supported {
		t.Skip("this platform has no admin socket")
	}
	c := serve(t, echo("http"))
	c.Data = t.TempDir()
	want := func(r Request, text string) {
		t.Helper()
		r.Path = "/"
		got, _, err := c.Do(t.Context(), r)
		if err != nil || string(got) != text {
			t.Errorf("got %q and %v, want %q", got, err, text)
		}
	}
	want(Request{Method: "PUT", Body: []int{1}}, "http:app:[1]")

	_, _, err := (&Client{Data: c.Data}).Do(t.Context(), Request{Path: "/"})
	if u, ok := errors.AsType[*Unreachable](err); !ok || !u.Socket {
		t.Errorf("a client without a URL or a socket: %v", err)
	}

	listener, err := adminsock.Listen(c.Data)
	if err != nil {
		t.Fatal(err)
	}
	socket := &http.Server{Handler: echo("socket")}
	go socket.Serve(listener)
	defer socket.Close()
	want(Request{Method: "PUT", Body: []byte("raw")}, "socket::raw")
	want(Request{Login: true}, "socket:app:")
}

func TestGuessedURLOfAnotherServerGetsNoCredentials(t *testing.T) {
	c := serve(t, func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") != "" {
			t.Errorf("credentials were sent to %s", r.URL)
		}
		http.NotFound(w, r)
	})
	c.Guessed = true
	for range 2 {
		_, _, err := c.Do(t.Context(), Request{Method: "DELETE", Path: "/api/queues/%2F/q"})
		if !errors.Is(err, ErrOtherServer) {
			t.Errorf("got %v, want ErrOtherServer", err)
		}
	}
}

func TestDotsAreNotSentToAnotherServer(t *testing.T) {
	c := serve(t, func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/healthz" {
			t.Errorf("the server received %s %s", r.Method, r.URL)
		}
		http.NotFound(w, r)
	})
	_, _, err := c.Do(t.Context(), Request{Method: http.MethodDelete, Path: "/api/queues/v/%2E"})
	if !errors.Is(err, ErrOtherServer) {
		t.Errorf("got %v, want ErrOtherServer", err)
	}
}

func TestRefusalText(t *testing.T) {
	for body, want := range map[string]string{
		`{"error": "bad_request", "reason": "queue &#39;q&#39;\n"}`: "queue 'q'",
		`{"reason": ["no_such_user", "u"]}`:                         `["no_such_user","u"]`,
		"<html>":                                                    "Bad Request",
	} {
		c := serve(t, func(w http.ResponseWriter, _ *http.Request) { http.Error(w, body, http.StatusBadRequest) })
		_, _, err := c.Do(t.Context(), Request{Path: "/"})
		if r, ok := errors.AsType[*Refusal](err); !ok || r.Status != http.StatusBadRequest || r.Error() != want {
			t.Errorf("%s: got %v, want %s", body, err, want)
		}
	}
}
