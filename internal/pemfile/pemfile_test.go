package pemfile

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/firemq/firemq/internal/seeded"
	"github.com/firemq/firemq/internal/testca"
)

// sample returns a certificate whose serial number is n. Ed25519 keeps its length constant.
func sample(n int64) string {
	id, err := testca.Generate(nil, "", testca.Ed25519(), testca.Hosts(), testca.Serial(n))
	if err != nil {
		panic(err)
	}
	return string(id.CertPEM)
}

func serials(text string) (list []int64, err error) {
	f, err := Parse("f", text)
	if err != nil {
		return nil, err
	}
	for _, b := range f.Blocks {
		list = append(list, b.Certificate.SerialNumber.Int64())
	}
	return list, nil
}

func TestEditedFilesGiveTheCleanResult(t *testing.T) {
	disabled := "# " + strings.ReplaceAll(sample(9), "\n", "\n# ") + "\n"
	seeded.Check(t, func(t *rapid.T) {
		pick := func(choices ...string) string { return rapid.SampledFrom(choices).Draw(t, "edit") }
		var text string
		for n := range int64(3) {
			lines := strings.Split(strings.TrimSpace(sample(n+1)), "\n")
			text += pick("", "\uFEFF") + pick("", "# CA\n", "Bag Attributes\n    friendlyName: ca\n", disabled) + pick("", "\t")
			text += strings.Join(lines, pick("\n", "\r\n", "\r", " \n    ", "\n\n", "\n# note\n", " ")) + pick("", "\n", "\r\n")
		}
		got, err := serials(text)
		if err != nil || !slices.Equal(got, []int64{1, 2, 3}) {
			t.Fatalf("%v, %v", got, err)
		}
	})
}

func TestErrorsNameFileAndLine(t *testing.T) {
	first := sample(1)
	start := strings.Count(first, "\n") + 1
	lines := strings.SplitAfter(sample(2), "\n")
	lines = lines[:len(lines)-1]
	last := start + len(lines) - 1
	broken := map[string]int{
		strings.Replace(sample(2), "-----", "–––––", 1):                     start,
		strings.Replace(sample(2), "-----", "----", 1):                      start,
		strings.ReplaceAll(sample(2), "CERTIFICATE", "TRUSTED CERTIFICATE"): start,
		strings.Replace(sample(2), "END CERTIFICATE", "END PUBLIC KEY", 1):  last,
		strings.Replace(sample(2), "\nMI", "\n?I", 1):                       start,

		"// " + sample(2): start,
		"# " + sample(2):  last,
		"-\x00-\x00":      start,
	}
	for i := range lines {
		without := strings.Join(slices.Delete(slices.Clone(lines), i, i+1), "")
		broken[without] = start
		if i == 0 {
			broken[without] = last - 1
		}
	}
	for text, line := range broken {
		for _, after := range []string{"", first} {
			_, err := serials(first + text + after)
			if err == nil || !strings.HasPrefix(err.Error(), fmt.Sprintf("f:%d: ", line)) {
				t.Errorf("%q: %v, want an error in line %d", text, err, line)
			}
		}
	}
}

// FuzzParse checks that an error has a place, and that no BEGIN marker outside a comment is lost.
func FuzzParse(f *testing.F) {
	f.Add(sample(1) + "\uFEFF" + sample(2))
	f.Add("-----BEGIN EC PRIVATE KEY-----\nDEK-Info: x\n\nAAAA\n-----END EC PRIVATE KEY-----")
	located := regexp.MustCompile(`^f:\d+: `)
	f.Fuzz(func(t *testing.T, text string) {
		file, err := Parse("f", text)
		if err != nil && !located.MatchString(err.Error()) {
			t.Errorf("no file and line: %v", err)
		}
		if err == nil && !strings.Contains(text, "#") && len(file.Blocks) < strings.Count(text, "-----BEGIN ") {
			t.Errorf("only %d blocks", len(file.Blocks))
		}
	})
}
