package fire

import (
	"context"
	"errors"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/firemq/firemq/internal/tier"
)

func TestParseHostList(t *testing.T) {
	c, err := ParseURL("fires://u:p,q@a:1,[::1],c/x,y")
	must(t, err)
	if c.Addr != "a:1" || !slices.Equal(c.Fallbacks, []string{"[::1]:5674", "c:5674"}) || c.Password != "p,q" || c.VHost != "x,y" {
		t.Errorf("%+v", c)
	}
	for _, hosts := range []string{"a,", ",a", "a,b:0", "a,fire://b"} {
		if _, err := ParseURL("fire://u:secret@" + hosts); err == nil || strings.Contains(err.Error(), "secret") {
			t.Errorf("%s: %v", hosts, err)
		}
	}
}

func FuzzHostList(f *testing.F) {
	f.Add("ws://u:p,q@a:1,[::1]/fire?vhost=a,b")
	f.Fuzz(func(t *testing.T, url string) {
		if c, err := ParseURL(url); err == nil && strings.Contains(c.Addr+strings.Join(c.Fallbacks, ""), ",") {
			t.Errorf("a list was not split: %+v", c)
		}
	})
}

// brokenNode accepts TCP connections and then closes them or stays silent.
func brokenNode(t *testing.T, closes bool) string {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	t.Cleanup(func() { l.Close() })
	if closes {
		go func() {
			for c, err := l.Accept(); err == nil; c, err = l.Accept() {
				c.Close()
			}
		}()
	}
	return l.Addr().String()
}

func workingNode(t *testing.T) (addr string, stop func()) {
	url, stop := startServer(t)
	c, err := ParseURL(url)
	must(t, err)
	return c.Addr, stop
}

func TestFailover(t *testing.T) {
	tier.System(t)
	t.Parallel()
	first, stop := workingNode(t)
	second, _ := workingNode(t)
	hosts := []string{brokenNode(t, true), brokenNode(t, false), first, brokenNode(t, false), second}
	cfg, err := ParseURL("fire://" + strings.Join(hosts, ","))
	must(t, err)
	var dialed []string
	cfg.DialContext = func(ctx context.Context, network, addr string) (net.Conn, error) {
		dialed = append(dialed, addr)
		return new(net.Dialer).DialContext(ctx, network, addr)
	}
	reconnected := make(chan struct{})
	cfg.OnReconnect = func() { close(reconnected) }
	c, err := cfg.Dial(t.Context())
	must(t, err)
	defer c.Close()
	stop()
	select {
	case <-reconnected:
	case <-time.After(time.Minute):
		t.Fatal("no reconnection")
	}
	if !slices.Equal(dialed, hosts) {
		t.Errorf("dialed %v, want %v", dialed, hosts)
	}
}

func TestFailoverErrors(t *testing.T) {
	a, b := brokenNode(t, true), brokenNode(t, true)
	_, err := Dial(t.Context(), "fire://"+a+","+b)
	if err == nil || !strings.Contains(err.Error(), a) || !strings.Contains(err.Error(), b) {
		t.Errorf("the error must name every address: %v", err)
	}
	working, _ := workingNode(t)
	_, err = Dial(t.Context(), "fire://guest:wrong@"+working+","+b)
	if e, ok := errors.AsType[*ServerError](err); !ok || e.Code != 403 || strings.Contains(err.Error(), b) {
		t.Errorf("a wrong password must end the attempt: %v", err)
	}
}
