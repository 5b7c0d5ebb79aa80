package rabbitconf

import (
	"io/fs"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/firemq/firemq/internal/leak"
)

func TestMain(m *testing.M) { os.Exit(leak.Main(m.Run)) }

func testLoader() *loader {
	return newLoader(Sources{
		Env: func(string) string { return "" }, Own: func(string) (string, bool) { return "", false },
		ReadFile: func(string) ([]byte, error) { return nil, fs.ErrNotExist }, TotalMemory: func() int64 { return 1 << 30 },
		ParseSize: func(s string) (int64, error) { return strconv.ParseInt(s, 10, 64) }, Hostname: "a",
	})
}

// FuzzParse checks that every error has a file and line, and that CRLF changes nothing.
func FuzzParse(f *testing.F) {
	f.Add("a.b = 'c' # d\nlisteners.tcp.1 = ::1:5\nloopback_users = none\nx = $(Y)")
	f.Add(`[{rabbit, [{tcp_listeners, [{"h", 1}]}, {a, #{b => <<"c\"">>}}]}]. % d`)
	f.Add("+S 1 -rabbit disk_free_limit {mem_relative,1.0}")
	f.Add(nodesKey + ".1 = rabbit@a\n" + nodesKey + ".2 = rabbit@b\ndefault_policies.operator.a.expires = 1d2h\nx = '''\ny\n'''")
	f.Add("export NODENAME=\"a@${B}\" # c\nif x\nC=$(d)")
	located := regexp.MustCompile(`^f:\d+: `)
	f.Fuzz(func(t *testing.T, text string) {
		l := testLoader()
		l.readScript("f", text)
		conf, errs := parseConf("f", text, strings.ToLower)
		terms, err := parseErlang("f", text)
		l.check(err)
		args, err := parseArguments("f:1", text)
		l.check(err)
		l.add(conf...)
		l.replace(slices.Concat(terms, args))
		l.translate()
		for _, err := range append(errs, l.Errors...) {
			if !located.MatchString(err.Error()) {
				t.Errorf("no file and line: %v", err)
			}
		}
		windows, _ := parseConf("f", strings.ReplaceAll(text, "\n", "\r\n"), strings.ToLower)
		if !strings.Contains(text, "\r") && !slices.Equal(conf, windows) {
			t.Errorf("LF: %q, CRLF: %q", conf, windows)
		}
	})
}
