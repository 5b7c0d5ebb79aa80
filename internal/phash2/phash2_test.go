package phash2

import "testing"

func binaries(texts ...string) (h Hash) {
	for _, text := range texts {
		h.Binary([]byte(text))
	}
	h.EndList()
	return h
}

func tuple[T any](add func(*Hash, T), elements ...T) (h Hash) {
	h.Tuple(len(elements))
	for _, e := range elements {
		add(&h, e)
	}
	return h
}

// The expected values are those of erlang:phash2(Term, 4294967296) in Erlang/OTP 29.
func TestHashesMatchErlang(t *testing.T) {
	for want, got := range map[Hash]Hash{
		3468870702: binaries(),
		440873397:  binaries(""),
		3543352798: binaries("a"),
		1193022256: binaries("0123456789ab"),
		1409920804: binaries("orders.eu.created.priority", "cc"),
		950006196:  tuple((*Hash).Atom, "longstr", "true"),
		3992128550: tuple((*Hash).Int, 0, -1, 1<<27-1, 1<<27, -1<<27, -1<<27-1, 1<<53+1),
		839705468:  tuple((*Hash).Float, 1.5, 0),
	} {
		if got != want {
			t.Errorf("got %d, want %d", got, want)
		}
	}
}
