// Package shell writes command lines that an operator can paste into a POSIX shell or zsh. Every
// printed command that contains a name or a path must come from Join.
//
// A line is valid UTF-8 without control characters, so it is safe to print on a terminal. It does not
// use $'...', because dash, which is Debian's sh, would read that as another name.
package shell

import (
	"fmt"
	"regexp"
	"strings"
	"unicode"
	"unicode/utf8"
)

const (
	// A command substitution drops trailing newlines, so a variable has to supply those. The command
	// does not run if this prefix is omitted, or follows a program such as sudo.
	defineNewline = `nl="$(printf '\n.')" && nl="${nl%.}" && `
	newline       = `"${nl:?}"`

	// No argument can hold a NUL, and a word without it could name another object. This expansion makes
	// the shell refuse the command.
	nulWord = `"${name_has_NUL:?use the UI or the HTTP API}"`
)

var plainWord = regexp.MustCompile(`^[\w./:@+-]+$`)

// Join returns a line that runs the program words[0] with exactly the other words as its arguments.
// If a word has a NUL, the line runs nothing and fails with an explanation.
//
// The caller must put "--" before a name that starts with a dash, and escape a name within a pattern.
func Join(words ...string) string {
	prefix := ""
	quoted := make([]string, len(words))
	for i, word := range words {
		if strings.Contains(word, "\x00") {
			quoted[i] = nulWord
			continue
		}
		stem := strings.TrimRight(word, "\n")
		if stem != word {
			prefix = defineNewline
		}
		quoted[i] = quote(stem) + strings.Repeat(newline, len(word)-len(stem))
	}
	return prefix + strings.Join(quoted, " ")
}

// quote needs a word without a NUL or a trailing newline.
func quote(word string) string {
	switch {
	case plainWord.MatchString(word):
		return word
	case utf8.ValidString(word) && !strings.ContainsFunc(word, needsEscape):
		return "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
	}
	return `"$(printf '` + printfFormat(word) + `')"`
}

// needsEscape reports whether r controls a terminal, reorders or breaks the line, or does not survive
// copying. Browsers copy a no-break space as a space.
func needsEscape(r rune) bool {
	return r == '\u00a0' || unicode.In(r, unicode.Cc, unicode.Bidi_Control, unicode.Zl, unicode.Zp)
}

// printfFormat returns a format that prints word and needs no further escapes within single quotes.
func printfFormat(word string) string {
	// The history expansion of an interactive shell misreads quotes that are nested in double quotes.
	const special = `%\'"!`
	var format strings.Builder
	for i := 0; i < len(word); {
		r, size := utf8.DecodeRuneInString(word[i:])
		invalid := r == utf8.RuneError && size == 1
		option := r == '-' && i == 0
		switch {
		case r == '\t':
			format.WriteString(`\t`)
		case r == '\n':
			format.WriteString(`\n`)
		case invalid, option, needsEscape(r), strings.ContainsRune(special, r):
			for _, b := range []byte(word[i : i+size]) {
				fmt.Fprintf(&format, `\%03o`, b)
			}
		default:
			format.WriteRune(r)
		}
		i += size
	}
	return format.String()
}
