package loop

import (
	"bytes"
	"testing"
)

func TestSmallReadsShareABuffer(t *testing.T) {
	k := keeper{allowed: readLittle}
	var sent, passed []byte
	for i := range 10_000 {
		read := bytes.Repeat([]byte{byte(i)}, 1+i%9)
		sent = append(sent, read...)
		k.add(read)
	}
	memory := 0
	for _, read := range k.reads {
		memory += cap(read.B)
	}
	if memory > 2*k.size {
		t.Errorf("%d bytes of input take %d bytes", k.size, memory)
	}
	for b, read := k.take(); read != nil; b, read = k.take() {
		passed = append(passed, b...)
		read.Release()
	}
	if !bytes.Equal(passed, sent) {
		t.Error("the input has changed")
	}
}
