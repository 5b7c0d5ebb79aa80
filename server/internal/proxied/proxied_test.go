package proxied

import (
	"os"
	"strings"
	"testing"

	"github.com/firemq/firemq/internal/leak"
)

func TestMain(m *testing.M) { os.Exit(leak.Main(m.Run)) }

func FuzzReadHeader(f *testing.F) {
	f.Add("PROXY TCP4 192.0.2.1 192.0.2.2 1 2\r\nAMQP")
	f.Add("\r\n\r\n\x00\r\nQUIT\n\x20\x00\x00\x00AMQP")
	f.Fuzz(func(t *testing.T, input string) {
		r := strings.NewReader(input)
		if _, err := readHeader(r); err != nil {
			return
		}
		if _, err := readHeader(strings.NewReader(input[:len(input)-r.Len()-1])); err == nil {
			t.Fatal("read beyond the header")
		}
	})
}
