package amqp10

import (
	"bytes"
	"encoding/hex"
	"os"
	"strings"
	"testing"

	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/leak"
)

func TestMain(m *testing.M) { os.Exit(leak.Main(m.Run)) }

func unhex(s string) []byte {
	b, err := hex.DecodeString(strings.ReplaceAll(s, " ", ""))
	if err != nil {
		panic(err)
	}
	return b
}

// encodings has every format code, with the table value that it converts to.
var encodings = map[string]string{
	"40": "void undefined", "41": "bool true", "42": "bool false", "56 01": "bool true", "56 00": "bool false",
	"50 ff": "unsignedbyte 255", "60 ffff": "unsignedshort 65535",
	"43": "unsignedint 0", "52 ff": "unsignedint 255", "70 ffffffff": "unsignedint 4294967295",
	"44": "long 0", "53 ff": "long 255", "80 0000000100000000": "long 4294967296",
	"51 ff": "byte -1", "61 fffe": "short -2", "54 fd": "signedint -3", "71 fffffffc": "signedint -4",
	"55 fb": "long -5", "81 fffffffffffffffa": "long -6",
	"72 3fc00000": "float 1.5", "82 3ff8000000000000": "double 1.5",
	"74 61626364": "binary abcd", "84 6162636461626364": "binary abcdabcd", "94" + strings.Repeat("61", 16): "binary aaaaaaaaaaaaaaaa",
	"73 000000fc": "longstr ü", "83 00000000000007d1": "timestamp 2",
	"98 000102030405060708090a0b0c0d0e0f": "longstr urn:uuid:00010203-0405-0607-0809-0a0b0c0d0e0f",
	"a0 01 ff":                            "binary \xff", "b0 00000001 61": "longstr a", "a1 01 61": "longstr a", "b1 00000001 61": "longstr a",
	"a3 01 61": "longstr a", "b3 00000001 61": "longstr a",
	"45": "array []", "c0 03 02 41 43": "array [true,0]", "d0 00000005 00000001 45": "array [[]]",
	"c1 05 02 a10161 41": "table {a=true}", "d1 00000004 00000000": "table {}",
	"e0 04 02 50 01 02": "array [1,2]", "f0 00000007 00000001 a3 0161": "array [a]", "e0 02 02 41": "array [true,true]",
	"e0 06 01 005301 50 07": "array [7]", "00 a30178 00 44 5001": "unsignedbyte 1",
}

func TestEncodings(t *testing.T) {
	for text, want := range encodings {
		b := unhex(text)
		v, rest, err := Check(append(b, 0xff))
		if f := v.Field(); err != nil || len(rest) != 1 || f.Kind.String()+" "+f.String() != want {
			t.Errorf("%s: got %s %s, rest %x, %v; want %s", text, f.Kind, f, rest, err, want)
		}
		for n := range b {
			if _, _, err := Check(b[:n]); err == nil {
				t.Errorf("%s: accepted the first %d bytes", text, n)
			}
		}
	}
}

func nested(depth int) (v any) {
	for range depth {
		v = List{v}
	}
	return v
}

func TestInvalidValues(t *testing.T) {
	for text, want := range map[string]error{
		"ff": errTruncated, "b0 ffffffff 00": errTruncated, "d0 00000005 ffffffff 40": errTruncated,
		"c0 00": errCount, "c0 03 01 40 40": errCount, "c1 02 01 40": errCount,
		"f0 00000005 ffffffff 40": errEmpty, strings.Repeat("00", 1<<20): errDepth,
		hex.EncodeToString(Append(nil, nested(MaxDepth+1))): errDepth,
		hex.EncodeToString(Append(nil, nested(MaxDepth))):   nil,
	} {
		if _, _, err := Check(unhex(text)); err != want {
			t.Errorf("%.40s: got %v, want %v", text, err, want)
		}
	}
}

func TestCompoundsSwitchToTheWideEncoding(t *testing.T) {
	for n := 230; n < 270; n++ {
		s := strings.Repeat("x", n)
		v, _, err := Check(Append(nil, List{Array{Map{"k", s}, Map{}}, Array{s}}))
		if got := v.Field().String(); err != nil || got != "[[{k="+s+"},{}],["+s+"]]" {
			t.Errorf("length %d: got %s, %v", n, got, err)
		}
	}
}

func FuzzValue(f *testing.F) {
	for text := range encodings {
		f.Add(unhex(text))
	}
	f.Add(Append(nil, nested(MaxDepth)))
	f.Fuzz(func(t *testing.T, b []byte) {
		cut, _ := Cut(b)
		v, _, err := Check(b)
		if err != nil {
			return
		}
		field := v.Field()
		if err := (table.Table{{Value: field}}).Validate(); err != nil || !bytes.Equal(cut, v) {
			t.Fatalf("Cut returns %x and Check %x; conversion: %v", cut, v, err)
		}
		if _, _, err := Check(AppendField(nil, &field)); err != nil {
			t.Fatalf("converted back: %v", err)
		}
	})
}
