package forecast

import (
	"strings"
	"testing"
)

func TestImport(t *testing.T) {
	long := strings.Repeat("x", maxSampledLength)
	for _, c := range []struct {
		queues, bodies string
		want           string // + for a safe message, - for another, and ? for one that needs room
	}{
		{"a has=x max=1 dlx=missing", "p q", "-"},
		{"a has=x max=1 dlx=b; b", "p q", "++"},
		{"a has=x max=1 dlx=b; b max=1", "p q r", "+-"},
		{"a has=x max=1 dlx=b; b max=0 dlx=c; c", "p q", "++"},
		{"a has=x max=1 dlx=b,c; b; c ttl=0", "p", "-"},
		{"a has=x max=1 dlx=b; b stream=100000000", "p", "-"},
		{"a has=xy max=2 dlx=b:xp; b", "p p", "+-"},  // the route of the displaced message decides
		{"a has=x max=1 dlx=b:xq; b", "p q", "+-"},   // even if the import has added it
		{"a has=x max=2 dlx=b:x; b", "p q r", "?+-"}, // a publisher could take the room of the first
		{"a has=wxyz max-length-bytes=4 dlx=b; b max=3", "ppp", "+"},
		{"a has=wxyz max-length-bytes=4 dlx=b; b max=3", "pppp", "-"},
		{"a has=x size=9 max=1 dlx=b; b max-length-bytes=8", "p", "-"},
		{"a has=x max=1 overflow=reject-publish-dlx dlx=b; b max=1", "p q", "+-"},
		{"a has=x max=1 overflow=reject-publish-dlx dlx=b:x; b", "p", "-"},
		{"a has=" + long + "x max-length-bytes=4097 dlx=b:x; b", long, "+"},
		{"a has=" + long + "y max-length-bytes=4097 dlx=b:x; b", long + "x", "-"}, // beyond the copied head
	} {
		to := []Source{topology(c.queues)["a"]}
		var messages []Imported
		for body := range strings.FieldsSeq(c.bodies) {
			messages = append(messages, Imported{newMessage("", body), to})
		}
		got := ""
		for _, v := range new(Import).Next(1, messages) {
			switch {
			case v.Unsafe != nil:
				got += "-"
			case v.NoTarget != nil:
				got += "?"
			default:
				got += "+"
			}
		}
		if got != c.want {
			t.Errorf("%.80s with %.20s: got %s, want %s", c.queues, c.bodies, got, c.want)
		}
		for _, m := range messages {
			m.Msg.Release()
		}
	}
}

func TestImportReadsNothingAfterQuit(t *testing.T) {
	quit := make(chan struct{})
	close(quit)
	a, m := topology("a has=x max=1 dlx=b; b")["a"], newMessage("", "p")
	defer m.Release()
	verdicts := (&Import{Quit: quit}).Next(1, []Imported{{m, []Source{a}}})
	if verdicts[0].Unsafe == nil || len(a.deaths) > 0 {
		t.Errorf("got %v after the dead letters %q", verdicts, a.deaths)
	}
}
