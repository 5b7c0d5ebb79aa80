//go:build unix

package shell

import (
	"bytes"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"unicode"
	"unicode/utf8"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/seeded"
)

func TestJoin(t *testing.T) {
	for word, want := range map[string]string{
		"orders.eu-1":      `firemq orders.eu-1`,
		"/var/lib/firemq":  `firemq /var/lib/firemq`,
		"":                 `firemq ''`,
		"it's $a":          `firemq 'it'\''s $a'`,
		`^tmp\.`:           `firemq '^tmp\.'`,
		"注文\u3000👩\u200d🚒": "firemq '注文\u3000👩\u200d🚒'",
		"a\tb":             `firemq "$(printf 'a\tb')"`,
		"-\x1b[0m":         `firemq "$(printf '\055\033[0m')"`,
		"a\n":              `nl="$(printf '\n.')" && nl="${nl%.}" && firemq a"${nl:?}"`,
	} {
		if got := Join("firemq", word); got != want {
			t.Errorf("%q: %s, want %s", word, got, want)
		}
	}
}

// eachShell runs a subtest for each installed shell. Its run function feeds a script to the shell, in
// a directory where patterns have something to match.
func eachShell(t *testing.T, test func(t *testing.T, run func(script string) (stdout, stderr string))) {
	// An interactive shell also expands "!". Without line editing, it reads a pipe as it is.
	shells := []string{"sh", "bash", "bash --norc --noediting -i", "dash", "zsh -f", "zsh -f -o banghist -i +Z", "mksh", "busybox sh"}
	for _, shell := range shells {
		for _, locale := range []string{"C", "C.UTF-8"} {
			t.Run(shell+" "+locale, func(t *testing.T) {
				args := strings.Fields(shell)
				if _, err := exec.LookPath(args[0]); err != nil {
					t.Skip(err)
				}
				dir := t.TempDir()
				must.Succeed(t, os.WriteFile(filepath.Join(dir, "a"), nil, 0o600))
				test(t, func(script string) (string, string) {
					var stdout, stderr bytes.Buffer
					cmd := exec.Command(args[0], args[1:]...)
					cmd.Dir = dir
					cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "HOME=" + dir, "LC_ALL=" + locale}
					cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true} // an interactive shell must not take the terminal
					cmd.Stdin = strings.NewReader(script + "\n")
					cmd.Stdout = &stdout
					cmd.Stderr = &stderr
					_ = cmd.Run() // the tests judge the output
					return stdout.String(), stderr.String()
				})
			})
		}
	}
}

var pieces = []string{
	"\t", "\n", "\n\n", "\r", "\x1b[2J", "\x01", "\x7f", "\u0085", "\u009b", "\u202e", "\u2066", "\u200f", "\u2028", "\u00a0",
	"'", `"`, "`", `\`, `\n`, `\c`, "!", "!!", "!a", "^", "$", "$HOME", "$(echo a)", "${nl}", "%", "%s", "*", "?", "[a]", "{a,b}",
	"~", "#", "=a", "-", "--", "-n", ".", "..", " ", ";", "&", "|", "<", ">", "(", ")", "a", "7", "é", "語", "\ufffd",
	"\xff", "\x81", "\x88", "\xc3", "\xe2\x80",
}

func randomWord(random *rand.Rand) string {
	var word []byte
	for range random.IntN(7) {
		if random.IntN(5) == 0 {
			word = append(word, byte(1+random.IntN(255)))
		} else {
			word = append(word, pieces[random.IntN(len(pieces))]...)
		}
	}
	return string(word)
}

func TestShellsReadTheWordsBack(t *testing.T) {
	random := seeded.Rand(t)
	words := append([]string{""}, pieces...)
	count := 1000
	if testing.Short() {
		count = 60
	}
	for range count {
		words = append(words, randomWord(random))
	}
	var lines []string
	for _, word := range words {
		line := Join("printf", `%s\0`, word, word)
		raw := func(r rune) bool { return unicode.IsControl(r) || unicode.Is(unicode.Bidi_Control, r) }
		if !utf8.ValidString(line) || strings.ContainsFunc(line, raw) {
			t.Errorf("%q is not safe on a terminal", line)
		}
		lines = append(lines, line)
	}
	eachShell(t, func(t *testing.T, run func(string) (string, string)) {
		rest, stderr := run(strings.Join(lines, "\n"))
		for i, word := range words {
			var found bool
			rest, found = strings.CutPrefix(rest, word+"\x00"+word+"\x00")
			if !found {
				t.Fatalf("%s gave %.60q, want %q twice\n%.500s", lines[i], rest, word, stderr)
			}
		}
	})
}

// A command that cannot name its object must not act on a similar name.
func TestIncompleteCommandsDoNotRun(t *testing.T) {
	withNewline := Join("echo", "a\n")
	eachShell(t, func(t *testing.T, run func(string) (string, string)) {
		for line, cause := range map[string]string{
			Join("echo", "a\x00b"):                         "name_has_NUL: use the UI or the HTTP API",
			strings.TrimPrefix(withNewline, defineNewline): "nl: parameter",
			"env -i " + os.DevNull + " " + withNewline:     os.DevNull,
		} {
			stdout, stderr := run(line)
			if stdout != "" || !strings.Contains(stderr, cause) {
				t.Errorf("%s printed %q and %q, want only the error %q", line, stdout, stderr, cause)
			}
		}
	})
}
